//! The routes specific to fleets: their status, and the deletion of a fleet that keeps its machines.

use crate::http::{Acting, ApiState, JsonResult, query::DryRun};
use api::{
    Name, path,
    resource::{
        Kind,
        fleet::{FleetStatus, STATUS_PATH},
    },
    view::ChangeSummary,
};
use axum::{
    Router,
    extract::{Path, Query, State},
    routing::{get, post},
};
use service::infrastructure::fleets::Fleets;
use wire::server::Json;

pub fn routes() -> Router<ApiState> {
    Router::new()
        .route(STATUS_PATH, get(status))
        .route(&format!("{}/{{name}}/release", path::resources(Kind::Fleet)), post(release))
}

async fn status(State(fleets): State<Fleets>) -> JsonResult<Vec<FleetStatus>> {
    Ok(Json(fleets.status().await?))
}

async fn release(fleets: Acting<Fleets>, Path(name): Path<Name>, Query(query): Query<DryRun>) -> JsonResult<ChangeSummary> {
    Ok(Json(fleets.subject.release(&fleets.actor, &name, query.dry_run).await?))
}
