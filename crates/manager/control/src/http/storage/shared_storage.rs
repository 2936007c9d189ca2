//! The route that promotes a pool's master. Shares and pools are created, changed and deleted through the resource routes.

use crate::http::{Acting, ApiState, JsonResult, query::DryRun};
use api::{Name, resource::pool::Promotion, view::ChangeSummary};
use axum::{
    Router,
    extract::{Path, Query},
    routing::post,
};
use service::storage::volumes::SharedStorage;
use wire::server::{Body, Json};

pub fn routes() -> Router<ApiState> {
    Router::new().route("/v1/pools/{name}/promote", post(promote))
}

async fn promote(
    Acting { subject: storage, actor }: Acting<SharedStorage>,
    Path(name): Path<Name>,
    Query(query): Query<DryRun>,
    Body(asked): Body<Promotion>,
) -> JsonResult<ChangeSummary> {
    Ok(Json(storage.promote(&actor, &name, &asked, query.dry_run).await?))
}
