//! Writes and reads `AdmissionReview` objects.

use base64::{Engine as _, engine::general_purpose::STANDARD};
use serde_json::{Value, json};

use super::{Answer, Request, Webhook, items, text};
use crate::{
    body, convert,
    defaults::edit::{each, fill, set, take},
    failure::{Failure, Reason, Result},
    patch::{self, PatchType},
    resource::Resource,
};

const JSON: &str = "application/json";
/// The most characters that are kept of a webhook's message or warning.
const MAX_MESSAGE_CHARS: usize = 4096;

impl Request<'_> {
    /// Returns the review for a webhook that wants this version. The sender adds `request.uid`.
    pub(super) fn review(&self, webhook: Webhook<'_>, wanted: &Resource, object: &Value) -> Value {
        let kind = |of: &Resource| match self.subresource {
            "scale" => json!({"group": "autoscaling", "version": "v1", "kind": "Scale"}),
            _ => json!({"group": of.group(), "version": of.version(), "kind": of.kind.as_str()}),
        };
        let resource = |of: &Resource| json!({"group": of.group(), "version": of.version(), "resource": of.plural});
        let (operation, subresource) = (self.operation(object), Some(self.subresource).filter(|part| !part.is_empty()));
        let mut request = json!({
            "kind": kind(wanted), "resource": resource(wanted), "name": self.name, "operation": operation.to_ascii_uppercase(),
            "requestKind": kind(self.resource), "requestResource": resource(self.resource), "userInfo": self.user,
            "object": self.shown(wanted, object), "oldObject": self.shown(wanted, self.old), "dryRun": self.dry_run,
            "options": {"apiVersion": "meta.k8s.io/v1", "kind": format!("{operation}Options")},
        });
        let namespace = self.namespace.as_ref().map(|(name, _)| name);
        fill(&mut request, json!({"namespace": namespace, "subResource": subresource, "requestSubResource": subresource}));
        fill(&mut request["options"], self.options.clone());
        set(&mut request["options"], "dryRun", json!(self.dry_run.then_some(["All"])));
        let version = items(&webhook.spec["admissionReviewVersions"]).map(text).find(|one| matches!(*one, "v1" | "v1beta1"));
        let version = format!("admission.k8s.io/{}", version.unwrap_or("v1"));
        json!({"apiVersion": version, "kind": "AdmissionReview", "request": request})
    }

    fn shown(&self, wanted: &Resource, object: &Value) -> Value {
        let mut object = object.clone();
        each(&mut object, "metadata", |metadata| set(metadata, "resourceVersion", json!(self.version)));
        if object.is_null() || self.subresource == "scale" { object } else { convert::from_preferred(wanted, object) }
    }

    /// Applies a webhook's patch, which refers to the object as the webhook has seen it.
    pub(super) fn patched(&self, wanted: &Resource, object: &Value, operations: &Value) -> Result<Value> {
        if object.is_null() {
            return Err(Failure::bad_request("a deletion has no object to change"));
        }
        let shown = self.shown(wanted, object);
        let mut patched = patch::apply(wanted, PatchType::Json, &shown, operations)?;
        let identity = ["/apiVersion", "/kind", "/metadata/name", "/metadata/namespace"];
        if let Some(pointer) = identity.into_iter().find(|pointer| patched.pointer(pointer) != shown.pointer(pointer)) {
            return Err(Failure::bad_request(format!("it changes {pointer}")));
        }
        take(&mut patched["metadata"], "resourceVersion");
        set(&mut patched["metadata"], "resourceVersion", object["metadata"]["resourceVersion"].clone());
        if self.subresource == "scale" { Ok(patched) } else { convert::to_preferred(wanted, patched) }
    }
}

/// Reads the body with which a webhook has answered a review.
pub fn answer(review: &Value, is_mutating: bool, body: &[u8]) -> Answer {
    let invalid = |why: &str| format!("received invalid webhook response: {why}");
    let mut body = body::decode(JSON, body).map_err(|failure| invalid(&failure.message))?;
    let mut response = take(&mut body, "response");
    let (patch, is_strict) = (take(&mut response, "patch"), review["apiVersion"] == "admission.k8s.io/v1");
    let has_patch = !patch.is_null() && patch != "";
    let flaws = [
        (!response.is_object(), "webhook response was absent"),
        (is_strict && response["uid"] != review["request"]["uid"], "expected response.uid to be that of the request"),
        (is_strict && ["apiVersion", "kind"].iter().any(|key| body[key] != review[key]), "expected an AdmissionReview of v1"),
        (is_strict && has_patch && !is_mutating, "validating webhook may not return response.patch"),
        (is_strict && has_patch && response["patchType"] != "JSONPatch", "response.patch needs the patchType JSONPatch"),
    ];
    if let Some((_, why)) = flaws.into_iter().find(|(is_found, _)| *is_found) {
        return Err(invalid(why));
    }
    if has_patch && is_mutating {
        let decoded = STANDARD.decode(text(&patch)).ok().and_then(|bytes| serde_json::from_slice::<Value>(&bytes).ok());
        let operations = decoded.filter(|operations| operations.is_array() || operations.is_null());
        response["patch"] = operations.ok_or_else(|| invalid("response.patch is not a JSON patch in base64"))?;
    }
    Ok(response)
}

/// Returns a webhook's text in a form that is safe for a terminal.
pub(super) fn printable(message: &Value) -> String {
    text(message).chars().take(MAX_MESSAGE_CHARS).map(|c| if c.is_control() && c != '\n' { ' ' } else { c }).collect()
}

/// Returns the failure for the `status` of a denial.
pub(super) fn denial(webhook: Webhook<'_>, status: &Value) -> Failure {
    use Reason::{BadRequest, Conflict, InternalError, Invalid, Refused, ServiceUnavailable, TooManyRequests};
    // Clients would take 404 for a completed deletion, and 401 for a problem with their own credentials.
    let mut reasons = [Refused, Conflict, Invalid, TooManyRequests, InternalError, ServiceUnavailable].into_iter();
    let reason = reasons.find(|reason| status["code"] == reason.code()).unwrap_or(BadRequest);
    let why = ["message", "reason"].into_iter().map(|key| printable(&status[key])).find(|why| !why.is_empty());
    let why = why.map_or_else(|| " without explanation".to_owned(), |why| format!(": {why}"));
    Failure::new(reason, format!("admission webhook {:?} denied the request{why}", webhook.name()))
}
