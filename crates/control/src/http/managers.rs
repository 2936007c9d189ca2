//! The routes that show, promote, demote and repair the managers.

use super::{
    Acting, ApiState, JsonResult,
    openapi::operation::{self, Operation},
    query::DryRun,
};
use api::{
    Name,
    cluster::managers::{Leadership, MemberRole, status::ClusterStatus},
    path,
    view::ChangeSummary,
};
use axum::{
    Json, Router,
    extract::{Path, Query, State},
    routing::{get, post},
};
use schemars::JsonSchema;
use serde::Deserialize;
use service::managers::Managers;

const PROMOTE: &str = "/v1/servers/{name}/promote";
const DEMOTE: &str = "/v1/servers/{name}/demote";

pub const OPERATIONS: &[Operation] = &[
    operation::get(path::CLUSTER_STATUS, "cluster_status", "Show the managers and the store").json_response::<ClusterStatus>(),
    operation::post(path::CLUSTER_REPAIR, "repair_cluster", "Free the unused space of a replicated store")
        .query::<DryRun>()
        .json_response::<ChangeSummary>(),
    operation::post(PROMOTE, "promote_server", "Make a server a manager or a witness")
        .query::<PromoteServerQuery>()
        .json_response::<ChangeSummary>(),
    operation::post(DEMOTE, "demote_server", "Make a manager or a witness an ordinary server")
        .query::<DryRun>()
        .json_response::<ChangeSummary>(),
    operation::get(path::AGENT_LEADER, "agent_leader", "Ask a manager which manager leads").json_response::<Leadership>(),
];

pub fn routes() -> Router<ApiState> {
    Router::new()
        .route(path::CLUSTER_STATUS, get(status))
        .route(path::CLUSTER_REPAIR, post(repair))
        .route(PROMOTE, post(promote))
        .route(DEMOTE, post(demote))
        .route(path::AGENT_LEADER, get(leadership))
}

async fn status(State(managers): State<Managers>) -> JsonResult<ClusterStatus> {
    Ok(Json(managers.status().await?))
}

async fn repair(State(managers): State<Managers>, Query(query): Query<DryRun>) -> JsonResult<ChangeSummary> {
    Ok(Json(managers.repair(query.dry_run).await?))
}

/// The query parameters of a promotion.
#[derive(Deserialize, JsonSchema)]
struct PromoteServerQuery {
    /// Report what would change, and change nothing.
    #[serde(default)]
    dry_run: bool,
    /// Make the server a witness, which votes and runs no control plane.
    #[serde(default)]
    witness: bool,
}

async fn promote(
    managers: Acting<Managers>,
    Path(name): Path<Name>,
    Query(query): Query<PromoteServerQuery>,
) -> JsonResult<ChangeSummary> {
    let role = if query.witness { MemberRole::Witness } else { MemberRole::Manager };
    Ok(Json(managers.subject.promote(&managers.actor, &name, role, query.dry_run).await?))
}

async fn demote(managers: Acting<Managers>, Path(name): Path<Name>, Query(query): Query<DryRun>) -> JsonResult<ChangeSummary> {
    Ok(Json(managers.subject.demote(&managers.actor, &name, query.dry_run).await?))
}

async fn leadership(State(managers): State<Managers>) -> Json<Leadership> {
    Json(managers.leadership())
}
