//! Routes for containers and jobs.

pub mod autoscalers;
pub mod containers;
pub mod jobs;
pub mod launch;
pub mod logs;
pub mod network_attach;
pub mod published_ports;
pub mod streams;
pub mod transfers;

use super::ApiState;
use axum::Router;

pub fn routes() -> Router<ApiState> {
    Router::new()
        .merge(autoscalers::routes())
        .merge(containers::routes())
        .merge(jobs::routes())
        .merge(launch::routes())
        .merge(logs::routes())
        .merge(network_attach::routes())
        .merge(published_ports::routes())
        .merge(streams::routes())
        .merge(transfers::routes())
}
