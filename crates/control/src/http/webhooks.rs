//! The routes specific to webhooks: delivery status and test messages.

use super::{JsonResult, resources::find};
use crate::{Control, webhooks};
use api::{
    Name, path,
    resource::{
        Kind,
        webhook::{WebhookStatus, WebhookTest},
    },
};
use axum::{
    Json, Router,
    extract::{Path, State},
    routing::{get, post},
};

pub fn routes() -> Router<Control> {
    Router::new()
        .route(path::WEBHOOK_STATUS, get(status))
        .route(&format!("{}/{{name}}/test", path::resources(Kind::Webhook)), post(test))
}

async fn status(State(control): State<Control>) -> Json<Vec<WebhookStatus>> {
    Json(control.webhooks.status(&control.cache.current().state))
}

async fn test(State(control): State<Control>, Path(name): Path<Name>) -> JsonResult<WebhookTest> {
    find(&control.cache.current().state, Kind::Webhook, &name)?;
    Ok(Json(WebhookTest { error: webhooks::send_test(&control, &name).await.err().map(|failure| failure.reason) }))
}
