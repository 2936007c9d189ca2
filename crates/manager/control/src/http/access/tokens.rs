//! The routes that create, list and revoke tokens, and that describe the caller.

use crate::http::{ApiState, JsonResult, query::DryRun};
use admit::Actor;
use api::{
    path,
    view::{ChangeSummary, Token, Whoami},
};
use axum::{
    Extension, Router,
    extract::{Path, Query, State},
    http::HeaderMap,
    routing::{delete, get},
};
use service::access::tokens::{Grant, Tokens, usage::Bearer};
use wire::server::{Body, Json};

pub fn routes() -> Router<ApiState> {
    Router::new()
        .route(path::WHOAMI, get(whoami))
        .route(path::TOKENS, get(list).post(create))
        .route(&format!("{}/{{id}}", path::TOKENS), delete(revoke))
}

async fn whoami(
    State(tokens): State<Tokens>,
    Extension(actor): Extension<Actor>,
    bearer: Option<Extension<Bearer>>,
) -> JsonResult<Whoami> {
    Ok(Json(tokens.whoami(&actor, bearer.as_deref())?))
}

async fn list(State(tokens): State<Tokens>, Extension(actor): Extension<Actor>) -> Json<Vec<Token>> {
    Json(tokens.list(&actor))
}

async fn create(
    State(tokens): State<Tokens>,
    Extension(actor): Extension<Actor>,
    headers: HeaderMap,
    Body(mut grant): Body<Grant>,
) -> JsonResult<Token> {
    tokens.bind_project(&actor, &mut grant, headers.get(api::project::HEADER).and_then(|value| value.to_str().ok()))?;
    Ok(Json(tokens.create(&actor, &grant).await?))
}

async fn revoke(
    State(tokens): State<Tokens>,
    Extension(actor): Extension<Actor>,
    Path(id): Path<String>,
    Query(query): Query<DryRun>,
) -> JsonResult<ChangeSummary> {
    Ok(Json(tokens.revoke(&actor, &id, query.dry_run).await?))
}
