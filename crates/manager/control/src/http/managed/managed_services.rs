//! The routes specific to managed services: the state of each hop that a request passes through, certificates, and passwords that
//! are shown once.

use crate::http::{
    ApiState, JsonResult,
    scoped::{InScope, Named},
};
use admit::Actor;
use api::{
    Name,
    network::request_chain::{Chain, ChainHistory, ChainQuery},
    path,
    resource::{Kind, frontend::https::CertificateView},
};
use axum::{
    Extension, Router,
    extract::{Query, State},
    routing::{get, post},
};
use service::managed::{databases::Databases, managed_services::ManagedServices};
use std::collections::BTreeMap;
use wire::server::Json;

pub fn routes() -> Router<ApiState> {
    Router::new()
        .route(&format!("{}/{{name}}", path::CHAINS), get(chain))
        .route(&format!("{}/{{name}}/history", path::CHAINS), get(history))
        .route(path::CERTIFICATES, get(certificates))
        .route(&format!("{}/{{name}}/passwords", path::resources(Kind::Db)), post(passwords))
}

async fn chain(
    State(managed): State<ManagedServices>,
    InScope(scope): InScope,
    Named(name): Named<Name>,
    Query(query): Query<ChainQuery>,
) -> JsonResult<Chain> {
    Ok(Json(managed.chain_of(scope, &name, query.host.as_deref()).await?))
}

async fn history(
    State(managed): State<ManagedServices>,
    InScope(scope): InScope,
    Named(name): Named<Name>,
    Query(query): Query<ChainQuery>,
) -> JsonResult<ChainHistory> {
    Ok(Json(managed.history_of(scope, &name, query.host.as_deref()).await?))
}

async fn certificates(State(managed): State<ManagedServices>, InScope(scope): InScope) -> Json<Vec<CertificateView>> {
    Json(managed.certificates(scope))
}

/// Selects the database user whose password is shown.
#[derive(serde::Deserialize, schemars::JsonSchema)]
#[schemars(rename = "Whose")]
pub struct PasswordsQuery {
    /// The database user. Default: all users.
    user: Option<String>,
}

async fn passwords(
    State(databases): State<Databases>,
    Extension(actor): Extension<Actor>,
    Named(name): Named<Name>,
    Query(query): Query<PasswordsQuery>,
) -> JsonResult<BTreeMap<String, String>> {
    Ok(Json(databases.take_passwords(&actor, &name, query.user.as_deref()).await?))
}
