//! The routes specific to webhooks and channels: delivery status and test messages.

use crate::http::{
    Acting, ApiState, JsonResult,
    scoped::{InScope, Named},
};
use api::{
    Name, path,
    resource::{Kind, channel},
};
use axum::{
    Router,
    extract::State,
    routing::{get, post},
};
use service::monitoring::webhooks::Webhooks;
use wire::server::Json;

pub fn routes() -> Router<ApiState> {
    routes_of(Kind::Webhook, path::WEBHOOK_STATUS).merge(routes_of(Kind::Channel, channel::STATUS_PATH))
}

fn routes_of(kind: Kind, status_path: &str) -> Router<ApiState> {
    let status = move |State(all): State<Webhooks>, InScope(scope): InScope| async move { Json(all.status(kind, scope)) };
    let test = move |Acting { subject, actor }: Acting<Webhooks>, Named(name): Named<Name>| async move {
        JsonResult::Ok(Json(subject.send_test(&actor, kind, &name).await?))
    };
    Router::new().route(status_path, get(status)).route(&format!("{}/{{name}}/test", path::resources(kind)), post(test))
}
