//! TokenRequests, TokenReviews, and the deletion of the objects that Roost provides for service accounts.

use axum::http::StatusCode;
use axum::response::Response;
use kubemap::status::in_cluster::provided_name;
use kubeobject::Result;
use serde_json::{Value, json};

use crate::{Call, reply};

const API_VERSION: &str = "authentication.k8s.io/v1";

pub async fn request_token(call: &Call, name: &str, request: Value) -> Result<Response> {
    let mut answer = call.services.tokens.accounts.request(&call.actor, name, &request["spec"]).await?;
    (answer["apiVersion"], answer["kind"]) = (json!(API_VERSION), json!("TokenRequest"));
    answer["metadata"] = json!({"name": name, "namespace": call.target.namespace});
    if call.parameter("dryRun").is_some() {
        answer["status"]["token"] = json!("");
    }
    let (asked, granted) = (&request["spec"]["expirationSeconds"], &answer["spec"]["expirationSeconds"]);
    let warning =
        (!asked.is_null() && asked != granted).then(|| format!("the token's lifetime is shortened to {granted} seconds"));
    Ok(reply::with_warnings(reply::json(StatusCode::CREATED, &answer), warning.as_slice()))
}

pub async fn review_token(call: &Call, review: Value) -> Result<Response> {
    let status = call.services.tokens.accounts.review(&review["spec"]).await?;
    let answer =
        json!({"apiVersion": API_VERSION, "kind": "TokenReview", "metadata": {}, "spec": review["spec"], "status": status});
    Ok(reply::json(StatusCode::CREATED, &answer))
}

/// Answers the deletion of a provided object as if it had been created again at once, so that `kubectl delete all --all` succeeds.
/// kubectl waits until no object has the UID in the answer.
pub fn delete_provided(call: &Call, name: &str) -> Option<Response> {
    let resource = call.target.resource;
    provided_name(call.actor.scope.project(), resource.kind).filter(|provided| *provided == name)?;
    if call.namespaces().view(&call.actor, resource.kind).manifest(name).is_some() {
        return None;
    }
    let metadata = json!({"name": name, "namespace": call.target.namespace, "uid": api::object::Uid::random([0; 16])});
    let answer = json!({"apiVersion": resource.api_version, "kind": resource.kind.as_str(), "metadata": metadata});
    Some(reply::with_warnings(reply::json(StatusCode::OK, &answer), &[format!("{name} is provided by Roost, and stays")]))
}
