//! Creates, replaces, patches, deletes and evicts objects. Responses come from the cache, so a watch can resume from their versions.

use std::time::Duration;

use axum::extract::Request;
use axum::http::{HeaderMap, HeaderName, Method, StatusCode, header};
use axum::response::Response;
use kubeobject::write::{Change, Validation, Write};
use kubeobject::{Failure, Kind, Reason, Result, body, patch::PatchType, path::Target};
use serde_json::{Value, json};
use service::kubernetes::manifests::{Deletion, needs_redaction, redact};

use crate::cache::{Cache, Found, Source, set_version};
use crate::present::Presenter;
use crate::read::{Lookup, Page, look_up};
use crate::{Call, reply};

/// How long a client may take to send a body. Kubernetes allows the same for a whole request.
const BODY_TIMEOUT: Duration = Duration::from_secs(60);
/// The maximum length of a field manager's name, in characters.
const MAX_MANAGER_CHARS: usize = 128;

pub fn header_text(headers: &HeaderMap, name: HeaderName) -> &str {
    headers.get(name).and_then(|value| value.to_str().ok()).unwrap_or_default()
}

/// Reads and decodes a request's body. An empty one is null.
pub async fn read_body(request: Request) -> Result<Value> {
    let (parts, content) = request.into_parts();
    let read = tokio::time::timeout(BODY_TIMEOUT, axum::body::to_bytes(content, body::MAX_BYTES)).await;
    let bytes = read.map_err(|_| Failure::bad_request("the body did not arrive in time"))?.map_err(|_| {
        Failure::new(Reason::RequestEntityTooLarge, format!("the body is incomplete or longer than {} bytes", body::MAX_BYTES))
    })?;
    let content_type = header_text(&parts.headers, header::CONTENT_TYPE).to_ascii_lowercase();
    if bytes.is_empty() {
        Ok(Value::Null)
    } else if content_type.contains("yaml") {
        // Without optimisation, the deepest YAML needs over half of a thread's stack, which is more than a handler has left.
        let decoded = base::supervise::Scope::blocking(move || body::decode(&content_type, &bytes)).await;
        decoded.map_err(|message| Failure::new(Reason::InternalError, message))?
    } else {
        body::decode(&content_type, &bytes)
    }
}

pub async fn read_change(request: Request) -> Result<Change> {
    let method = request.method().clone();
    if method == Method::PATCH {
        let patch_type = PatchType::of_content_type(header_text(request.headers(), header::CONTENT_TYPE))?;
        return Ok(Change::Patch(patch_type, read_body(request).await?));
    }
    let object = read_body(request).await?;
    Ok(if method == Method::POST { Change::Create(object) } else { Change::Replace(object) })
}

pub fn is_dry_run(call: &Call) -> Result<bool> {
    cluster::audit::mark_dry_run(call.parameter("dryRun") == Some("All"));
    match call.parameter("dryRun") {
        None => Ok(false),
        Some("All") => Ok(true),
        Some(_) => Err(Failure::new(Reason::Invalid, "dryRun must be All")),
    }
}

async fn read_write(call: &Call, request: Request) -> Result<Write> {
    let validation = match call.parameter("fieldValidation") {
        Some("Ignore") => Validation::Ignore,
        None | Some("Warn") => Validation::Warn,
        Some("Strict") => Validation::Strict,
        Some(_) => return Err(Failure::new(Reason::Invalid, "fieldValidation must be Ignore, Warn or Strict")),
    };
    let agent = header_text(request.headers(), header::USER_AGENT).to_owned();
    let change = read_change(request).await?;
    let (is_apply, force) = (matches!(change, Change::Patch(PatchType::Apply, _)), call.flag("force"));
    if force && !is_apply {
        return Err(Failure::new(Reason::Invalid, "force may be set only for server-side apply"));
    }
    let manager = match call.parameter("fieldManager") {
        Some(name) => name.to_owned(),
        None if is_apply => String::new(),
        None if agent.is_empty() => "unknown".to_owned(),
        None => agent.chars().take_while(|c| *c != '/' && !c.is_control()).take(MAX_MANAGER_CHARS).collect(),
    };
    let Target { resource, namespace, name, subresource, definition, .. } = call.target.clone();
    let is_status = subresource.as_deref() == Some("status");
    Ok(Write { resource, namespace, name, change, manager, force, validation, definition, is_status })
}

/// Turns a JSON patch's test of the `resourceVersion` into a precondition, because stored documents lack that field. Returns
/// whether the patch had such a test.
fn test_to_precondition(change: &mut Change) -> bool {
    let Change::Patch(PatchType::Json, Value::Array(operations)) = change else { return false };
    let Some(first) = operations.iter_mut().find(|one| one["path"] == "/metadata/resourceVersion") else { return false };
    let is_test = first["op"] == "test" && first["value"].as_str().is_some_and(|text| text.parse::<u64>().is_ok());
    if is_test {
        first["op"] = "add".into();
    }
    is_test
}

/// Creates, replaces or patches an object, or adds ephemeral containers to a pod.
pub async fn store(cache: &Cache, presenter: &Presenter, request: Request) -> Result<Response> {
    let call = &presenter.call;
    let (dry_run, mut write) = (is_dry_run(call)?, read_write(call, request).await?);
    let tests_version = test_to_precondition(&mut write.change);
    let outcome = match call.target.subresource.as_deref() {
        Some("ephemeralcontainers") => Box::pin(call.services.manifests.add_ephemeral(&call.actor, write, dry_run)).await,
        _ => call.services.manifests.write(&call.actor, write, dry_run).await,
    };
    // A failed test has the status 422, after which kopf waits for the newer object.
    let outcome = outcome.map_err(|failure| match failure.reason {
        Reason::Conflict if tests_version => Failure::new(Reason::Invalid, failure.message),
        _ => failure,
    })?;
    let mut object = outcome.document;
    let status = if outcome.created { StatusCode::CREATED } else { StatusCode::OK };
    // Controllers write many Events, and the cache would derive all those of the namespace for each.
    if call.target.resource.kind == Kind::Event {
        return Ok(reply::with_warnings(reply::json(status, &presenter.single(object)), &outcome.warnings));
    }
    let Lookup { found, version } = look_up(cache, call, object["metadata"]["name"].as_str().unwrap_or_default()).await?;
    match found {
        Ok(found) if dry_run => complete_dry_run(call, &found, &mut object),
        // With the version of a rival's later write, the holder's next renewal would overwrite that write.
        Ok(found) if call.target.resource.kind == Kind::Lease && found.entry.object()["spec"] != object["spec"] => {}
        Ok(found) => object = presenter.permitted(&found)?,
        Err(_) if dry_run => {}
        Err(_) => set_version(&mut object, version),
    }
    if needs_redaction(&call.actor) {
        redact(call.target.resource.kind, &mut object);
    }
    Ok(reply::with_warnings(reply::json(status, &presenter.single(object)), &outcome.warnings))
}

/// Adds the status, the version and the other derived fields, so that `kubectl diff` shows only what the request changes.
fn complete_dry_run(call: &Call, found: &Found, object: &mut Value) {
    let (namespaces, served) = (call.namespaces(), found.entry.object());
    if let Some(manifest) = namespaces.view(&found.source.actor, call.target.resource.kind).manifest(&found.entry.name) {
        add_derived(object, &served, &manifest.document);
    }
    if let Some((fields, status)) = object.as_object_mut().zip(served.get("status")) {
        fields.insert("status".to_owned(), status.clone());
    }
    set_version(object, found.entry.version);
}

/// Copies what is served but not stored, unless the request sets it.
fn add_derived(object: &mut Value, served: &Value, stored: &Value) {
    if object.is_null() {
        object.clone_from(served);
    } else if let Some((fields, served)) = object.as_object_mut().zip(served.as_object()) {
        for (key, value) in served.iter().filter(|(key, value)| stored[key.as_str()] != **value) {
            if fields.contains_key(key) || stored.get(key).is_none() {
                add_derived(fields.entry(key.as_str()).or_insert(Value::Null), value, &stored[key.as_str()]);
            }
        }
    }
}

/// The `DeleteOptions` of a request, from its body and its query.
struct Deleter<'a> {
    call: &'a Call,
    options: Value,
    dry_run: bool,
    is_eviction: bool,
}

impl<'a> Deleter<'a> {
    fn new(call: &'a Call, body: Value) -> Result<Self> {
        let mut options = if body.is_null() { json!({}) } else { body };
        let fields = options.as_object_mut().ok_or_else(|| Failure::bad_request("the delete options must be an object"))?;
        for key in ["propagationPolicy", "gracePeriodSeconds", "orphanDependents"] {
            if let Some(text) = call.parameter(key) {
                fields.entry(key).or_insert_with(|| text.to_ascii_lowercase().parse::<Value>().unwrap_or_else(|_| json!(text)));
            }
        }
        let in_body = match &options["dryRun"] {
            Value::Null => false,
            Value::Array(stages) if stages.iter().all(|stage| stage == "All") => !stages.is_empty(),
            _ => return Err(Failure::new(Reason::Invalid, "dryRun must be a list that contains only All")),
        };
        cluster::audit::mark_dry_run(in_body);
        Ok(Self { call, options, dry_run: is_dry_run(call)? || in_body, is_eviction: false })
    }

    /// Refreshes the cached pods before a workload is deleted, so that they stay visible until they have stopped.
    async fn load_pods(&self, cache: &Cache) -> Result<()> {
        if self.dry_run || self.call.target.resource.kind.pod_template().is_none() {
            return Ok(());
        }
        let mut call = Call::clone(self.call);
        call.target.resource = Kind::Pod.preferred();
        cache.current(&call, &Source::all(&call)).await.map(drop)
    }

    async fn delete(&self, name: &str) -> Result<Option<Value>> {
        let (kind, options) = (self.call.target.resource.kind, self.options.clone());
        let deletion = Deletion { kind, name: name.to_owned(), options, is_eviction: self.is_eviction };
        self.call.services.manifests.delete(&self.call.actor, deletion, self.dry_run).await
    }
}

pub async fn delete(cache: &Cache, presenter: &Presenter, name: &str, body: Value) -> Result<Response> {
    let (call, resource) = (&presenter.call, presenter.call.target.resource);
    let deleter = Deleter::new(call, body)?;
    let before = look_up(cache, call, name).await?;
    deleter.load_pods(cache).await?;
    let marked = match deleter.delete(name).await {
        // Only the cache has the pod of a deleted workload.
        Err(failure) if failure.reason == Reason::NotFound && resource.kind == Kind::Pod && before.found.is_ok() => None,
        other => other?,
    };
    let after = look_up(cache, call, name).await?;
    let is_forced = !deleter.dry_run && deleter.options["gracePeriodSeconds"] == 0;
    if is_forced && let Ok(found) = &after.found {
        cache.lock(resource.kind).await.forget_terminating(found.source.project, name);
    }
    let uid = before.found.as_ref().map(|found| found.entry.uid.to_string()).unwrap_or_default();
    // Generated clients expect the object for these kinds, and a status for the others.
    let returns_object = matches!(
        resource.kind,
        Kind::Pod
            | Kind::Service
            | Kind::ServiceAccount
            | Kind::PersistentVolume
            | Kind::PersistentVolumeClaim
            | Kind::StorageClass
            | Kind::Namespace
    );
    let remaining = after.found.ok().filter(|found| *found.entry.uid == *uid);
    let answer = match remaining.or(before.found.ok()).filter(|_| returns_object || marked.is_some()) {
        Some(found) => presenter.single(with_marks(presenter.permitted(&found)?, marked.as_ref())),
        None => success("details", json!({"name": name, "group": resource.group(), "kind": resource.plural, "uid": uid})),
    };
    let is_pending = marked.is_some() && deleter.options["orphanDependents"] == false;
    Ok(reply::json(if is_pending { StatusCode::ACCEPTED } else { StatusCode::OK }, &answer))
}

/// Adds what a deletion has changed in the metadata. The cache lacks that after a dry run, and if the object has gone meanwhile.
fn with_marks(mut object: Value, metadata: Option<&Value>) -> Value {
    let metadata = metadata.filter(|_| !kubemap::finalizers::is_terminating(&object));
    for key in ["deletionTimestamp", "deletionGracePeriodSeconds", "finalizers", "generation"] {
        if let Some(value) = metadata.and_then(|metadata| metadata.get(key)) {
            object["metadata"][key] = value.clone();
        }
    }
    object
}

/// Tries to delete every selected object, and reports the first failure.
pub async fn delete_collection(cache: &Cache, presenter: Presenter, body: Value) -> Result<Response> {
    let call = &presenter.call;
    let deleter = Deleter::new(call, body)?;
    let (page, mut first_failure) = (Page::select(cache, call).await?, None);
    deleter.load_pods(cache).await?;
    // A built-in object stays, as the default ServiceAccount does in Kubernetes, where it is created again at once.
    let has_built_in =
        matches!(call.target.resource.kind, Kind::ServiceAccount | Kind::StorageClass | Kind::IngressClass | Kind::ClusterRole);
    let is_expected = |failure: &Failure| {
        failure.reason == Reason::NotFound || has_built_in && failure.reason == Reason::Forbidden && failure.object.is_some()
    };
    for found in page.objects.iter().filter(|found| crate::accounts::delete_provided(call, &found.entry.name).is_none()) {
        let deleted = deleter.delete(&found.entry.name).await;
        first_failure = first_failure.or(deleted.err().filter(|failure| !is_expected(failure)));
    }
    drop(cache.current(call, &Source::all(call)).await?);
    first_failure.map_or_else(|| Ok(page.respond(presenter)), Err)
}

pub async fn evict(call: &Call, name: &str, eviction: Value) -> Result<Response> {
    if eviction["metadata"]["name"] != name {
        return Err(Failure::bad_request("the name of the Eviction does not match the name on the URL"));
    }
    Deleter { is_eviction: true, ..Deleter::new(call, eviction["deleteOptions"].clone())? }.delete(name).await?;
    Ok(reply::json(StatusCode::CREATED, &success("code", json!(201))))
}

fn success(key: &str, value: Value) -> Value {
    json!({"apiVersion": "v1", "kind": "Status", "metadata": {}, "status": "Success", key: value})
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_dry_run_gains_derived_fields_but_not_removed_ones() {
        let mut object = json!({"spec": {"changed": 2}});
        let served = json!({"spec": {"changed": 1, "removed": 1, "derived": 1}, "status": {}});
        add_derived(&mut object, &served, &json!({"spec": {"changed": 1, "removed": 1}}));
        assert_eq!(object, json!({"spec": {"changed": 2, "derived": 1}, "status": {}}));
    }
}
