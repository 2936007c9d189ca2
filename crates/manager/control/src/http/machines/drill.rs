//! The routes that predict the loss of servers.

use crate::http::{
    ApiState, JsonResult,
    openapi::operation::{Operation, PathParameter, get},
};
use api::{
    Name,
    drill::{DrillReport, DrillSummary, PATH},
};
use axum::{
    Router,
    extract::{Path, State},
    routing,
};
use service::monitoring::drill::Drill;
use wire::server::Json;

const SERVER_PATH: &str = "/v1/drill/{name}";

/// The OpenAPI operations of these routes.
pub const OPERATIONS: &[Operation] = &[
    get(PATH, "drill_cluster", "List the cluster's single points of failure").json_response::<DrillSummary>(),
    get(SERVER_PATH, "drill_server", "Predict what the loss of a server would do").json_response::<DrillReport>(),
];

/// The parameters in the paths of these routes.
pub const PATH_PARAMETERS: &[PathParameter] = &[PathParameter::new::<Name>(SERVER_PATH, "The server that is assumed lost.")];

pub fn routes() -> Router<ApiState> {
    Router::new().route(PATH, routing::get(single_points)).route(SERVER_PATH, routing::get(server))
}

async fn single_points(State(drill): State<Drill>) -> JsonResult<DrillSummary> {
    Ok(Json(drill.single_points().await?))
}

async fn server(State(drill): State<Drill>, Path(name): Path<Name>) -> JsonResult<DrillReport> {
    Ok(Json(drill.server(&name).await?))
}
