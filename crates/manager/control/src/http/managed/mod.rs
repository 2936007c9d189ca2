//! Routes for managed services and service discovery.

pub mod callbacks;
pub mod databases;
pub mod discovery;
pub mod managed_services;
pub mod provision;
pub mod services;

use super::ApiState;
use axum::Router;

pub fn routes() -> Router<ApiState> {
    Router::new()
        .merge(callbacks::routes())
        .merge(databases::routes())
        .merge(discovery::routes())
        .merge(managed_services::routes())
        .merge(provision::routes())
        .merge(services::routes())
}
