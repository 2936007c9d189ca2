//! The route specific to autoscaling rules: their status.

use crate::http::{ApiState, scoped::InScope};
use api::resource::autoscaler::{AutoscalerView, STATUS_PATH};
use axum::{Router, extract::State, routing::get};
use service::workloads::autoscale::Autoscalers;
use wire::server::Json;

pub fn routes() -> Router<ApiState> {
    Router::new().route(STATUS_PATH, get(status))
}

async fn status(State(autoscalers): State<Autoscalers>, InScope(scope): InScope) -> Json<Vec<AutoscalerView>> {
    Json(autoscalers.list(scope).await)
}
