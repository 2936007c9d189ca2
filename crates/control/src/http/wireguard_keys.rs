//! Requests to rotate WireGuard keys.

use super::{
    JsonResult,
    write::{Decision, DryRun, change},
};
use crate::{Control, state_cache::CachedState};
use api::{
    Error, Name, Result, Span,
    cluster::store_key,
    network::mesh::{KEY_AGE, KEY_AGE_MIN, RotateRequest},
    path,
    spec::ClusterSpec,
    view::ChangeSummary,
};
use axum::{
    Json, Router,
    extract::{Query, State},
    routing::post,
};
use wire::server::Body;

pub fn routes() -> Router<Control> {
    Router::new().route(path::ROTATE, post(rotate))
}

async fn rotate(
    State(control): State<Control>,
    Query(query): Query<DryRun>,
    Body(request): Body<RotateRequest>,
) -> JsonResult<ChangeSummary> {
    let changed = change(&control, query.dry_run, |cached| match request.every {
        None => start_rotation(cached, &request.servers),
        Some(age) if request.servers.is_empty() => set_age(cached, age),
        Some(_) => Err(Error::usage("the age of keys is the same for all servers: name none")),
    });
    Ok(Json(changed.await?))
}

fn start_rotation(cached: &CachedState, names: &[Name]) -> Result<Decision> {
    let servers = plan::network::key_rotation::request(&cached.state, names)?;
    let summary = servers.iter().map(|server| format!("rotate the key of server {}", server.name)).collect();
    let decision = Decision { summary, unchanged: servers.is_empty(), ..Decision::default() };
    servers.iter().try_fold(decision, |decision, server| {
        decision.put(cached, store_key::for_name(store_key::SERVERS, &server.name), server)
    })
}

fn set_age(cached: &CachedState, age: Span) -> Result<Decision> {
    if age < KEY_AGE_MIN {
        return Err(Error::usage(format!("keys cannot be rotated every {age}: use {KEY_AGE_MIN} or more")));
    }
    let cluster = cached.state.cluster.as_deref().ok_or_else(|| Error::failed("the cluster has not been started"))?;
    let before = cluster.key_age.unwrap_or(KEY_AGE);
    if before == age {
        return Ok(Decision::unchanged(format!("keys are rotated every {age} already")));
    }
    let fresh = ClusterSpec { key_age: Some(age), ..cluster.clone() };
    Decision::with_summary(format!("rotate keys every {age} instead of every {before}")).put(
        cached,
        store_key::CLUSTER.to_owned(),
        &fresh,
    )
}
