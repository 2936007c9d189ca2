//! Handles `/v1/agent/health/service`, which returns a service's health as a status code, for load balancers that check it over
//! HTTP.
//!
//! Consul reports on the services of one agent. Here those are the services that were registered through the agent API, and the
//! services of containers.

use crate::consul::api::{
    Context, Reply,
    blocking_query::{Topic, read},
    views::{CheckView, ServiceView},
};
use discovery::{Instance, Origin, State, Status};
use http::StatusCode;
use model::{Error, Result};
use serde_json::{Value, json};
use std::sync::Arc;

/// The id of a node's maintenance check, and the id prefix of a service's. These checks are critical for as long as they exist.
pub const MAINTENANCE: (&str, &str) = ("_node_maintenance", "_service_maintenance:");

/// Replies with the health of the service at the end of the path. The service is looked up by name if `by` is `name`, and
/// otherwise by instance id.
pub async fn handle(ctx: &Context<'_>, by: &str) -> Result<Reply> {
    let wanted = ctx.call.path_after(5);
    match by {
        _ if wanted.is_empty() => Err(Error::usage(format!("the path has no service {by} at its end"))),
        "name" => read(ctx, Topic::Service(wanted), |state| by_name(ctx, state, wanted)).await,
        _ => read(ctx, Topic::Health, |state| by_id(ctx, state, wanted)).await,
    }
}

fn is_local(ctx: &Context<'_>, instance: &Instance) -> bool {
    instance.service.origin == Origin::Cluster || instance.service.node == ctx.endpoint.options.node
}

fn by_name(ctx: &Context<'_>, state: &State, name: &str) -> Result<Reply> {
    let instances = state.group(name).into_iter().flat_map(|group| group.instances());
    let local: Vec<_> = instances.filter(|one| is_local(ctx, one)).collect();
    let body: Value = local.iter().map(|one| view(ctx, one)).collect();
    reply(ctx, local.into_iter().max_by_key(|one| one.status), &body, format!("ServiceName {name} Not Found"))
}

/// Replies with the health of the instance with this id. During an upgrade two servers can have such an instance, and then the
/// healthier one is used.
fn by_id(ctx: &Context<'_>, state: &State, id: &str) -> Result<Reply> {
    let instances = state.groups().flat_map(|(_, group)| group.instances());
    let found = instances.filter(|one| one.service.id == id && is_local(ctx, one)).min_by_key(|one| one.status);
    let missing = || json!({"AggregatedStatus": "critical", "Service": null, "Checks": null});
    reply(ctx, found, &found.map_or_else(missing, |one| view(ctx, one)), format!("ServiceId {id} not found"))
}

/// Builds a reply whose HTTP status reflects the instance's health, or is 404 if there is no instance.
fn reply(ctx: &Context<'_>, instance: Option<&Arc<Instance>>, body: &Value, not_found: String) -> Result<Reply> {
    let status = match instance.map(|one| one.status) {
        Some(Status::Passing) => StatusCode::OK,
        Some(Status::Warning) => StatusCode::TOO_MANY_REQUESTS,
        Some(Status::Critical) => StatusCode::SERVICE_UNAVAILABLE,
        None => StatusCode::NOT_FOUND,
    };
    if ctx.call.wants_text() {
        return Ok(Reply::text(status.as_u16(), instance.map_or(not_found, |one| aggregated_status(one).to_owned())));
    }
    Ok(Reply::json(ctx.call, body)?.with_status(status))
}

fn aggregated_status(instance: &Instance) -> &'static str {
    let in_maintenance = instance.checks.iter().any(|check| check.id == MAINTENANCE.0 || check.id.starts_with(MAINTENANCE.1));
    if in_maintenance { "maintenance" } else { instance.status.as_str() }
}

fn view(ctx: &Context<'_>, instance: &Instance) -> Value {
    json!({
        "AggregatedStatus": aggregated_status(instance),
        "Service": ServiceView::new(&instance.service, Some(&ctx.endpoint.options.datacenter)),
        "Checks": CheckView::for_instance(instance),
    })
}
