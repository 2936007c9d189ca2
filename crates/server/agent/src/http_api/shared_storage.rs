//! The API handlers for shares and storage pools.

use super::AppState;
use crate::engine::context::AgentContext;
use axum::extract::State;
use base::supervise::Scope;
use model::{Error, InstanceId, Result, resource::share::Export, volume::shared_storage::Check};
use wire::server::{ApiError, Body, Json};

/// Handles `POST /v1/shared:check`: checks a share or pool from this server.
pub async fn check(State(ctx): AppState, Body(check): Body<Check>) -> Result<Json<Export>, ApiError> {
    let driver = ctx.drivers.shared.clone().ok_or_else(|| Error::not_placed("it supports no shares or pools"))?;
    Ok(Json(Scope::blocking(move || driver.check(&check)).await.map_err(Error::failed)??))
}

/// Ensures that a pod's shared volumes are mounted and responsive before its files are copied. Returns whether the pod has any.
pub fn attach_all(ctx: &AgentContext, id: InstanceId) -> Result<bool> {
    let names: Vec<_> = ctx.lock().desired(id).iter().flat_map(|told| told.template.volumes()).map(str::to_owned).collect();
    names.iter().try_fold(false, |any, name| Ok(crate::volumes::attach_shared(ctx, name)? || any))
}
