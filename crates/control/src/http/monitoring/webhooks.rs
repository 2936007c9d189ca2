//! The routes specific to webhooks: delivery status and test messages.

use crate::http::{
    Acting, ApiState, JsonResult,
    scoped::{InScope, Named},
};
use api::{
    Name, path,
    resource::{
        Kind,
        webhook::{WebhookStatus, WebhookTest},
    },
};
use axum::{
    Router,
    extract::State,
    routing::{get, post},
};
use service::webhooks::Webhooks;
use wire::server::Json;

pub fn routes() -> Router<ApiState> {
    Router::new()
        .route(path::WEBHOOK_STATUS, get(status))
        .route(&format!("{}/{{name}}/test", path::resources(Kind::Webhook)), post(test))
}

async fn status(State(webhooks): State<Webhooks>, InScope(scope): InScope) -> Json<Vec<WebhookStatus>> {
    Json(webhooks.status_in(scope))
}

async fn test(Acting { subject: webhooks, actor }: Acting<Webhooks>, Named(name): Named<Name>) -> JsonResult<WebhookTest> {
    Ok(Json(webhooks.send_test(&actor, &name).await?))
}
