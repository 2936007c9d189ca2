//! Routes that report what the cluster does.

pub mod alerts;
pub mod diagnostics;
pub mod events;
pub mod metrics;
pub mod operations;
pub mod webhooks;

use super::ApiState;
use axum::Router;

pub fn routes() -> Router<ApiState> {
    Router::new()
        .merge(alerts::routes())
        .merge(diagnostics::routes())
        .merge(events::routes())
        .merge(metrics::routes())
        .merge(operations::routes())
        .merge(webhooks::routes())
}
