//! The routes specific to webhooks: delivery status and test messages.

use super::{Acting, ApiState, JsonResult};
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
use service::webhooks::Webhooks;

pub fn routes() -> Router<ApiState> {
    Router::new()
        .route(path::WEBHOOK_STATUS, get(status))
        .route(&format!("{}/{{name}}/test", path::resources(Kind::Webhook)), post(test))
}

async fn status(State(webhooks): State<Webhooks>) -> Json<Vec<WebhookStatus>> {
    Json(webhooks.status())
}

async fn test(Acting { subject: webhooks, actor }: Acting<Webhooks>, Path(name): Path<Name>) -> JsonResult<WebhookTest> {
    Ok(Json(webhooks.send_test(&actor, &name).await?))
}
