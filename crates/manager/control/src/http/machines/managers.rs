//! The routes that show, promote, demote and repair the managers, and that replace certificates.

use crate::http::{
    Acting, ApiState, JsonResult,
    openapi::operation::{self, Operation},
    query::DryRun,
};
use api::{
    Error, Name,
    cluster::generations::{ConflictResolution, DataConflictView},
    cluster::managers::{
        Leadership, MemberRole,
        rotation::{FollowerStep, RenewalRequest, RenewalResponse},
        status::ClusterStatus,
    },
    path,
    report::strays::{Stray, StrayRemoval},
    view::ChangeSummary,
};
use axum::{
    Router,
    extract::{Path, Query, State},
    routing::{get, post},
};
use schemars::JsonSchema;
use serde::Deserialize;
use service::{
    infrastructure::{managers::Managers, servers::Servers},
    storage::data_conflicts::DataConflicts,
};
use std::collections::BTreeMap;
use wire::{
    identity::Principal,
    server::{Body, Json},
};

/// The maximum size of a request for a certificate, which anyone may send.
const RENEWAL_MAX_BYTES: usize = 4096;
const PROMOTE: &str = "/v1/servers/{name}/promote";
const DEMOTE: &str = "/v1/servers/{name}/demote";

pub const OPERATIONS: &[Operation] = &[
    operation::get(path::CLUSTER_STATUS, "cluster_status", "Show the managers and the store").json_response::<ClusterStatus>(),
    operation::post(path::CLUSTER_REPAIR, "repair_cluster", "Free the unused space of a replicated store")
        .query::<DryRun>()
        .json_response::<ChangeSummary>(),
    operation::get(path::CLUSTER_STRAYS, "list_strays", "List the instances that a recovered store does not know")
        .json_response::<Vec<Stray>>(),
    operation::post(path::CLUSTER_REMOVE_STRAYS, "remove_strays", "Remove instances that a recovered store does not know")
        .query::<DryRun>()
        .request_body::<StrayRemoval>()
        .json_response::<ChangeSummary>(),
    operation::get(path::CLUSTER_CONFLICTS, "list_data_conflicts", "List the data that differs from the cluster's record of it")
        .json_response::<Vec<DataConflictView>>(),
    operation::post(path::CLUSTER_RESOLVE_CONFLICTS, "resolve_data_conflicts", "Choose the data that conflicts end with")
        .query::<DryRun>()
        .request_body::<ConflictResolution>()
        .json_response::<ChangeSummary>(),
    operation::post(PROMOTE, "promote_server", "Make a server a manager or a witness")
        .query::<PromoteServerQuery>()
        .json_response::<ChangeSummary>(),
    operation::post(DEMOTE, "demote_server", "Make a manager or a witness an ordinary server")
        .query::<DryRun>()
        .json_response::<ChangeSummary>(),
    operation::post(path::CLUSTER_ROTATE_CA, "rotate_ca", "Start to replace the cluster's CA")
        .query::<DryRun>()
        .json_response::<ChangeSummary>(),
    operation::post(path::JOIN_RENEW, "renew_by_key", "Renew a server's certificate with the key that it joined with")
        .request_body::<RenewalRequest>()
        .json_response::<RenewalResponse>(),
    operation::get(path::AGENT_TRUST, "agent_trust", "Get the certificates of the trusted CAs").json_response::<String>(),
    operation::post(path::AGENT_AUTHORITIES, "agent_authorities", "Get the keys of the CAs, as a manager")
        .request_body::<FollowerStep>()
        .json_response::<BTreeMap<String, String>>(),
    operation::get(path::AGENT_LEADER, "agent_leader", "Ask a manager which manager leads").json_response::<Leadership>(),
];

pub fn routes() -> Router<ApiState> {
    Router::new()
        .route(path::CLUSTER_STATUS, get(status))
        .route(path::CLUSTER_REPAIR, post(repair))
        .route(path::CLUSTER_ROTATE_CA, post(rotate_ca))
        .route(path::JOIN_RENEW, post(renew))
        .route(path::AGENT_TRUST, get(trusted))
        .route(path::AGENT_AUTHORITIES, post(authorities))
        .route(path::CLUSTER_STRAYS, get(strays))
        .route(path::CLUSTER_REMOVE_STRAYS, post(remove_strays))
        .route(path::CLUSTER_CONFLICTS, get(conflicts))
        .route(path::CLUSTER_RESOLVE_CONFLICTS, post(resolve_conflicts))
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

async fn strays(State(servers): State<Servers>) -> Json<Vec<Stray>> {
    Json(servers.strays())
}

async fn remove_strays(
    servers: Acting<Servers>,
    Query(query): Query<DryRun>,
    Body(request): Body<StrayRemoval>,
) -> JsonResult<ChangeSummary> {
    Ok(Json(servers.subject.remove_strays(&servers.actor, &request, query.dry_run).await?))
}

async fn conflicts(State(conflicts): State<DataConflicts>) -> Json<Vec<DataConflictView>> {
    Json(conflicts.list())
}

async fn resolve_conflicts(
    conflicts: Acting<DataConflicts>,
    Query(query): Query<DryRun>,
    Body(request): Body<ConflictResolution>,
) -> JsonResult<ChangeSummary> {
    Ok(Json(conflicts.subject.resolve(&conflicts.actor, &request, query.dry_run).await?))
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

async fn rotate_ca(managers: Acting<Managers>, Query(query): Query<DryRun>) -> JsonResult<ChangeSummary> {
    Ok(Json(managers.subject.rotate_ca(&managers.actor, query.dry_run).await?))
}

async fn renew(State(servers): State<Servers>, body: axum::body::Body) -> JsonResult<RenewalResponse> {
    let read = tokio::time::timeout(wire::server::HEADER_TIMEOUT, axum::body::to_bytes(body, RENEWAL_MAX_BYTES)).await;
    let request = read.ok().and_then(|bytes| serde_json::from_slice::<RenewalRequest>(&bytes.ok()?).ok());
    let request = request.ok_or_else(|| Error::usage("the request must have a server and a csr, in at most 4 KiB of JSON"))?;
    Ok(Json(servers.renew(&request)?))
}

async fn trusted(State(managers): State<Managers>) -> Json<String> {
    Json(managers.trusted())
}

async fn authorities(
    State(managers): State<Managers>,
    who: Principal,
    Body(step): Body<FollowerStep>,
) -> JsonResult<BTreeMap<String, String>> {
    Ok(Json(managers.share_authorities(&who, step.applied)?))
}
