//! `/v1/agent/health/service`: the health of a service as a status code, for load balancers that check it over HTTP.
//!
//! Consul answers for the services of one agent. Here those are the services that were registered through the agent API, and the
//! services of containers.

use super::{
    Ask, Reply,
    read::{Topic, read},
    shown::{CheckView, ServiceView},
};
use api::{Error, Result};
use discovery::{Instance, Origin, State, Status};
use http::StatusCode;
use serde_json::{Value, json};
use std::sync::Arc;

/// The id of a node's maintenance check, and the prefix of a service's. They are critical for as long as they exist.
pub const MAINTENANCE: (&str, &str) = ("_node_maintenance", "_service_maintenance:");

/// Answers `name/<service>` when `by` is `name`, and `id/<id>` otherwise.
pub async fn answer(ask: &Ask<'_>, by: &str) -> Result<Reply> {
    let wanted = ask.call.rest(5);
    match by {
        _ if wanted.is_empty() => Err(Error::usage(format!("the path has no service {by} at its end"))),
        "name" => read(ask, Topic::Service(wanted), |state| by_name(ask, state, wanted)).await,
        _ => read(ask, Topic::Health, |state| by_id(ask, state, wanted)).await,
    }
}

fn is_local(ask: &Ask<'_>, instance: &Instance) -> bool {
    instance.service.origin == Origin::Cluster || instance.service.node == ask.endpoint.options.node
}

fn by_name(ask: &Ask<'_>, state: &State, name: &str) -> Result<Reply> {
    let instances = state.group(name).into_iter().flat_map(|group| group.instances());
    let local: Vec<_> = instances.filter(|one| is_local(ask, one)).collect();
    let body: Value = local.iter().map(|one| view(ask, one)).collect();
    reply(ask, local.into_iter().max_by_key(|one| one.status), &body, format!("ServiceName {name} Not Found"))
}

/// During an upgrade two servers can have an instance with this id. The healthier one answers.
fn by_id(ask: &Ask<'_>, state: &State, id: &str) -> Result<Reply> {
    let instances = state.groups().flat_map(|(_, group)| group.instances());
    let found = instances.filter(|one| one.service.id == id && is_local(ask, one)).min_by_key(|one| one.status);
    let missing = || json!({"AggregatedStatus": "critical", "Service": null, "Checks": null});
    reply(ask, found, &found.map_or_else(missing, |one| view(ask, one)), format!("ServiceId {id} not found"))
}

/// The reply with the status of this instance, or 404 without one.
fn reply(ask: &Ask<'_>, instance: Option<&Arc<Instance>>, body: &Value, not_found: String) -> Result<Reply> {
    let status = match instance.map(|one| one.status) {
        Some(Status::Passing) => StatusCode::OK,
        Some(Status::Warning) => StatusCode::TOO_MANY_REQUESTS,
        Some(Status::Critical) => StatusCode::SERVICE_UNAVAILABLE,
        None => StatusCode::NOT_FOUND,
    };
    if ask.call.wants_text() {
        return Ok(Reply::text(status.as_u16(), instance.map_or(not_found, |one| aggregated_status(one).to_owned())));
    }
    Ok(Reply::json(ask.call, body)?.with_status(status))
}

fn aggregated_status(instance: &Instance) -> &'static str {
    let in_maintenance = instance.checks.iter().any(|check| check.id == MAINTENANCE.0 || check.id.starts_with(MAINTENANCE.1));
    if in_maintenance { "maintenance" } else { instance.status.word() }
}

fn view(ask: &Ask<'_>, instance: &Instance) -> Value {
    json!({
        "AggregatedStatus": aggregated_status(instance),
        "Service": ServiceView::of(&instance.service, Some(&ask.endpoint.options.datacenter)),
        "Checks": CheckView::of_instance(instance),
    })
}
