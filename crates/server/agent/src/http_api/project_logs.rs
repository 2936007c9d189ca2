//! The API handler that deletes the kept logs of a deleted project.

use super::AppState;
use crate::logs::previous;
use axum::extract::State;
use base::supervise::Scope;
use model::{Error, project::ProjectId};
use wire::server::{ApiError, Body, Json};

/// Handles `DELETE /v1/former`.
pub async fn delete(State(ctx): AppState, Body(project): Body<ProjectId>) -> Result<Json<()>, ApiError> {
    let delete_all = move || {
        let mut own = previous::list(&ctx.retained_logs_dir()).into_iter().filter(|logs| project.owns(&logs.name));
        own.try_for_each(|logs| std::fs::remove_dir_all(&logs.directory))
    };
    let deleted = Scope::blocking(delete_all).await.map_err(Error::failed)?;
    Ok(Json(deleted.map_err(|error| Error::failed(format!("cannot delete kept logs: {error}")))?))
}
