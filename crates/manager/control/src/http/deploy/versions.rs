//! The routes that list the earlier versions of configs and secrets, and restore one as a new version.

use crate::http::{ApiState, JsonResult, scoped::Named};
use admit::Actor;
use api::{
    path,
    resource::{Kind, Record},
    view::ChangeSummary,
};
use axum::{
    Extension, Router,
    extract::{Query, State},
    routing::{get, post},
};
use schemars::JsonSchema;
use serde::Deserialize;
use service::state::resources::{ResourceId, Resources};
use wire::server::Json;

pub fn routes() -> Router<ApiState> {
    Kind::VERSIONED.into_iter().fold(Router::new(), |router, kind| {
        let at = |verb: &str| format!("{}/{{name}}/{verb}", path::resources(kind));
        let id = move |Named(name)| ResourceId { kind, name };
        router
            .route(&at("versions"), get(move |resources, name| versions(resources, id(name))))
            .route(&at("rollback"), post(move |resources, actor, name, query| rollback(resources, actor, id(name), query)))
    })
}

/// The query parameters for rolling back a config or secret.
#[derive(Deserialize, JsonSchema)]
#[schemars(rename = "RollingBack")]
pub struct RollbackQuery {
    /// The version to restore. Default: the one before the current one.
    #[serde(default)]
    version: Option<u64>,
    /// Report what would be done, without changing anything.
    #[serde(default)]
    dry_run: bool,
}

async fn versions(State(resources): State<Resources>, id: ResourceId) -> JsonResult<Vec<Record>> {
    Ok(Json(resources.versions(&id)?))
}

async fn rollback(
    State(resources): State<Resources>,
    Extension(actor): Extension<Actor>,
    id: ResourceId,
    Query(query): Query<RollbackQuery>,
) -> JsonResult<ChangeSummary> {
    Ok(Json(resources.rollback(&actor, &id, query.version, query.dry_run).await?))
}
