//! The subresource `scale`. It is an `autoscaling/v1` object in every group, as discovery announces.

use axum::{http::StatusCode, response::Response};
use kubeobject::failure::Cause;
use kubeobject::{Failure, Kind, Reason, Result, patch, selector::Labels, write::Change};
use serde_json::{Value, json};
use service::kubernetes::manifests::Scaling;

use crate::cache::{Cache, Found};
use crate::{Call, read::look_up, reply, write::is_dry_run};

pub async fn get(cache: &Cache, call: &Call, name: &str) -> Result<Response> {
    Ok(reply::json(StatusCode::OK, &scale_of(call, &look_up(cache, call, name).await?.found?)))
}

pub async fn update(cache: &Cache, call: &Call, name: &str, change: Change) -> Result<Response> {
    let (kind, dry_run) = (call.target.resource.kind, is_dry_run(call)?);
    let lookup = look_up(cache, call, name).await?;
    let mut current = scale_of(call, &lookup.found?);
    let (wanted, is_conditional) = match change {
        Change::Create(body) | Change::Replace(body) => (body, true),
        // A JSON patch can test the current values.
        Change::Patch(patch_type, body) => {
            let is_conditional = body.is_array() || body["metadata"]["resourceVersion"].is_string();
            (patch::apply(Kind::Deployment.preferred(), patch_type, &current, &body)?, is_conditional)
        }
    };
    let given = |key: &str| wanted["metadata"][key].as_str().filter(|text| !text.is_empty());
    if given("name") != Some(name) || wanted["kind"].as_str().is_some_and(|kind| kind != "Scale") {
        return Err(Failure::bad_request("the body must be a Scale with the name on the URL"));
    }
    if given("uid").is_some_and(|uid| current["metadata"]["uid"] != uid) {
        return Err(Failure::about(Reason::Conflict, kind, name, "does not exist with the given UID"));
    }
    let replicas = replicas_of(&wanted).ok_or_else(|| {
        let message = "Invalid value: must be an integer greater than or equal to 0".to_owned();
        Failure::invalid(kind, name, vec![Cause { reason: "FieldValueInvalid", field: "spec.replicas".to_owned(), message }])
    })?;
    // A job can change in ways that its object does not show, so a version that is still current stands for the latest one.
    let version = given("resourceVersion").filter(|_| is_conditional).map(|version| {
        if current["metadata"]["resourceVersion"] == version { lookup.version.to_string() } else { version.to_owned() }
    });
    call.services
        .manifests
        .scale(
            &call.actor,
            Scaling {
                kind,
                replicas_path: custom_path(call, "specReplicasPath").map(str::to_owned),
                name: name.to_owned(),
                replicas,
                version,
            },
            dry_run,
        )
        .await?;
    if dry_run {
        current["spec"]["replicas"] = replicas.into();
        return Ok(reply::json(StatusCode::OK, &current));
    }
    get(cache, call, name).await
}

/// Returns the requested number, if it is valid. Go clients omit a zero.
fn replicas_of(scale: &Value) -> Option<u32> {
    match (&scale["spec"], &scale["spec"]["replicas"]) {
        (Value::Null | Value::Object(_), Value::Null) => Some(0),
        (_, number) => i32::try_from(number.as_u64()?).ok().map(i32::unsigned_abs),
    }
}

/// Returns a path such as `.spec.size` from the settings of a custom kind.
fn custom_path<'a>(call: &'a Call, key: &str) -> Option<&'a str> {
    call.target.definition.as_ref()?.subresource(call.target.resource, "scale")?[key].as_str()
}

fn scale_of(call: &Call, found: &Found) -> Value {
    let object = found.entry.object();
    let keys = ["name", "namespace", "uid", "resourceVersion", "creationTimestamp"];
    let metadata = Value::from_iter(keys.into_iter().filter_map(|key| Some((key, object["metadata"].get(key)?.clone()))));
    let custom = |key: &str| object.pointer(&custom_path(call, key)?.replace('.', "/"));
    let is_custom = call.target.resource.kind.is_custom();
    let replicas = |part: &str| {
        let number = if is_custom { custom(&format!("{part}ReplicasPath")) } else { object[part].get("replicas") };
        number.and_then(Value::as_u64).unwrap_or(0)
    };
    let selector = match is_custom {
        true => custom("labelSelectorPath").and_then(Value::as_str).unwrap_or_default().to_owned(),
        false => Labels::of_value(&object["spec"]["selector"]).to_string(),
    };
    json!({
        "apiVersion": "autoscaling/v1", "kind": "Scale", "metadata": metadata, "spec": {"replicas": replicas("spec")},
        "status": {"replicas": replicas("status"), "selector": selector},
    })
}
