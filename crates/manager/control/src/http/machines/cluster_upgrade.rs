//! The routes that upgrade Roost itself.

use crate::http::{
    Acting, ApiState, JsonResult,
    openapi::operation::{self, Operation},
    query::DryRun,
};
use api::{
    cluster::upgrade::{ClusterUpgradeRequest, ClusterUpgradeStatus, PATH},
    view::ChangeSummary,
};
use axum::{
    Router,
    extract::{Path, Query, State},
    routing::{get, put},
};
use futures_util::TryStreamExt as _;
use schemars::JsonSchema;
use serde::Deserialize;
use service::infrastructure::cluster_upgrade::ClusterUpgrades;
use tokio_util::io::StreamReader;
use wire::server::{Body, Json};

const BINARY: &str = "/v1/cluster/binaries/{digest}";

/// The query parameter for a cluster with two architectures.
#[derive(Deserialize, JsonSchema)]
struct SecondBinary {
    /// With the action `start`, the digest of an uploaded binary of the same version for the other architecture.
    also: Option<String>,
}

pub const OPERATIONS: &[Operation] = &[
    operation::get(PATH, "cluster_upgrade_status", "Show the latest upgrade of Roost").json_response::<ClusterUpgradeStatus>(),
    operation::post(PATH, "upgrade_cluster", "Start, roll back or confirm an upgrade of Roost")
        .query::<DryRun>()
        .more_query::<SecondBinary>()
        .request_body::<ClusterUpgradeRequest>()
        .json_response::<ChangeSummary>(),
    operation::put(BINARY, "upload_binary", "Upload and check a binary of Roost").takes_bytes().json_response::<()>(),
];

pub fn routes() -> Router<ApiState> {
    Router::new().route(PATH, get(status).post(request)).route(BINARY, put(upload))
}

async fn status(State(upgrades): State<ClusterUpgrades>) -> JsonResult<ClusterUpgradeStatus> {
    Ok(Json(upgrades.status().await?))
}

async fn request(
    upgrades: Acting<ClusterUpgrades>,
    Query(query): Query<DryRun>,
    Query(second): Query<SecondBinary>,
    Body(asked): Body<ClusterUpgradeRequest>,
) -> JsonResult<ChangeSummary> {
    Ok(Json(upgrades.subject.request(&upgrades.actor, &asked, second.also.as_deref(), query.dry_run).await?))
}

async fn upload(State(upgrades): State<ClusterUpgrades>, Path(digest): Path<String>, body: axum::body::Body) -> JsonResult<()> {
    let content = StreamReader::new(body.into_data_stream().map_err(std::io::Error::other));
    upgrades.upload(&digest, content).await?;
    Ok(Json(()))
}
