//! What webhooks have beyond their records: the state of their deliveries, and test messages.

use super::{Answer, nouns::find};
use crate::{Control, webhooks};
use api::{
    Name,
    noun::{
        Kind,
        webhook::{WebhookStatus, WebhookTest},
    },
    path,
};
use axum::{
    Json, Router,
    extract::{Path, State},
    routing::{get, post},
};

pub fn routes() -> Router<Control> {
    Router::new()
        .route(path::WEBHOOK_STATUS, get(status))
        .route(&format!("{}/{{name}}/test", path::nouns(Kind::Webhook)), post(test))
}

async fn status(State(control): State<Control>) -> Json<Vec<WebhookStatus>> {
    Json(control.webhooks.status(&control.world.now().snapshot))
}

async fn test(State(control): State<Control>, Path(name): Path<Name>) -> Answer<WebhookTest> {
    find(&control.world.now().snapshot, Kind::Webhook, &name)?;
    Ok(Json(WebhookTest { error: webhooks::test(&control, &name).await.err().map(|failure| failure.reason) }))
}
