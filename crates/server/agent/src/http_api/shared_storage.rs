//! The API handlers for shares and storage pools.

use super::AppState;
use crate::engine::context::AgentContext;
use axum::{Router, extract::State, routing::post};
use base::supervise::Scope;
use driver::shared_storage::SharedStorage;
use model::{
    Error, InstanceId, Name, Result,
    resource::share::Export,
    volume::shared_storage::{CHECK_PATH, Check, SURVEY_PATH, Survey},
};
use std::sync::Arc;
use wire::server::{ApiError, Body, Json};

pub fn routes() -> Router<Arc<AgentContext>> {
    Router::new().route(CHECK_PATH, post(check)).route(SURVEY_PATH, post(survey))
}

fn shared_driver(ctx: &AgentContext) -> Result<Arc<dyn SharedStorage>> {
    ctx.drivers.shared.clone().ok_or_else(|| Error::not_placed("it supports no shares or pools"))
}

/// Handles `POST /v1/shared:check`: checks a share or pool from this server.
async fn check(State(ctx): AppState, Body(check): Body<Check>) -> Result<Json<Export>, ApiError> {
    let driver = shared_driver(&ctx)?;
    Ok(Json(Scope::blocking(move || driver.check(&check)).await.map_err(Error::failed)??))
}

/// Handles `POST /v1/shared:survey`: examines the copies in this server's parts of a pool.
async fn survey(State(ctx): AppState, Body(pool): Body<Name>) -> Result<Json<Survey>, ApiError> {
    let driver = shared_driver(&ctx)?;
    Ok(Json(Scope::blocking(move || driver.survey(&pool)).await.map_err(Error::failed)??))
}

/// Ensures that a pod's shared volumes are mounted and responsive before its files are copied. Returns whether the pod has any.
pub fn attach_all(ctx: &AgentContext, id: InstanceId) -> Result<bool> {
    let names: Vec<_> = ctx.lock().desired(id).iter().flat_map(|told| told.template.volumes()).map(str::to_owned).collect();
    names.iter().try_fold(false, |any, name| Ok(crate::volumes::attach_shared(ctx, name)? || any))
}
