//! The route specific to autoscaling rules: their status.

use super::ApiState;
use api::resource::autoscaler::{AutoscalerView, STATUS_PATH};
use axum::{Json, Router, extract::State, routing::get};
use service::autoscale::Autoscalers;

pub fn routes() -> Router<ApiState> {
    Router::new().route(STATUS_PATH, get(status))
}

async fn status(State(autoscalers): State<Autoscalers>) -> Json<Vec<AutoscalerView>> {
    Json(autoscalers.list().await)
}
