//! The routes that start a rebalance, and that show and change its setting.

use crate::http::{
    Acting, ApiState, JsonResult,
    openapi::operation::{Operation, get, post, put},
    query::StrictDryRun,
};
use api::{
    rebalance::{PATH, RebalanceRequest, RebalanceResponse, RebalanceSettings, SETTINGS_PATH},
    view::ChangeSummary,
};
use axum::{
    Router,
    extract::{Query, State},
    routing,
};
use service::workloads::rebalance::Rebalance;
use wire::server::{Body, Json};

/// The OpenAPI operations of these routes.
pub const OPERATIONS: &[Operation] = &[
    post(PATH, "rebalance", "Start moving job instances to servers that have fewer of them")
        .query::<StrictDryRun>()
        .request_body::<RebalanceRequest>()
        .json_response::<RebalanceResponse>(),
    get(SETTINGS_PATH, "show_rebalance_settings", "Show whether the manager rebalances by itself")
        .json_response::<RebalanceSettings>(),
    put(SETTINGS_PATH, "set_rebalance_settings", "Turn automatic rebalancing on or off")
        .query::<StrictDryRun>()
        .request_body::<RebalanceSettings>()
        .json_response::<ChangeSummary>(),
];

pub fn routes() -> Router<ApiState> {
    Router::new().route(PATH, routing::post(start)).route(SETTINGS_PATH, routing::get(settings).put(set))
}

async fn start(
    Acting { subject: rebalance, actor }: Acting<Rebalance>,
    Query(query): Query<StrictDryRun>,
    Body(request): Body<RebalanceRequest>,
) -> JsonResult<RebalanceResponse> {
    Ok(Json(rebalance.start(&actor, &request, query.dry_run).await?))
}

async fn settings(State(rebalance): State<Rebalance>) -> Json<RebalanceSettings> {
    Json(rebalance.settings())
}

async fn set(
    Acting { subject: rebalance, actor }: Acting<Rebalance>,
    Query(query): Query<StrictDryRun>,
    Body(wanted): Body<RebalanceSettings>,
) -> JsonResult<ChangeSummary> {
    Ok(Json(rebalance.set(&actor, wanted, query.dry_run).await?))
}
