//! The routes of the key ring, which holds the keys that encrypt secrets: its state, rotation, and the recovery passphrase.

use crate::http::{Acting, ApiState, JsonResult, query::DryRun};
use api::{
    cluster::keyring::{KeyringView, Passphrase},
    path,
    view::ChangeSummary,
};
use axum::{
    Router,
    extract::{Query, State},
    routing::{get, post},
};
use schemars::JsonSchema;
use serde::Deserialize;
use service::access::secret_keys::SecretKeys;
use wire::server::{Body, Json};

pub fn routes() -> Router<ApiState> {
    let at = |verb: &str| format!("{}/{verb}", path::KEYRING);
    Router::new()
        .route(path::KEYRING, get(show))
        .route(&at("rotate"), post(rotate))
        .route(&at("passphrase"), post(passphrase))
        .route(&at("recover"), post(recover))
}

async fn show(State(keys): State<SecretKeys>) -> JsonResult<KeyringView> {
    Ok(Json(keys.show().await?))
}

/// The query parameters for rotating the key ring.
#[derive(Deserialize, JsonSchema)]
#[schemars(rename = "Rotating")]
pub struct RotateKeyringQuery {
    /// Abandon keys that are lost. Values that were encrypted with them stay unreadable permanently.
    #[serde(default)]
    force: bool,
    /// Report what would be done, without changing anything.
    #[serde(default)]
    dry_run: bool,
}

async fn rotate(
    Acting { subject: keys, actor }: Acting<SecretKeys>,
    Query(query): Query<RotateKeyringQuery>,
) -> JsonResult<ChangeSummary> {
    Ok(Json(keys.rotate(&actor, query.force, query.dry_run).await?))
}

async fn passphrase(
    Acting { subject: keys, actor }: Acting<SecretKeys>,
    Query(query): Query<DryRun>,
    Body(request): Body<Passphrase>,
) -> JsonResult<ChangeSummary> {
    Ok(Json(keys.set_passphrase(&actor, request, query.dry_run).await?))
}

async fn recover(
    Acting { subject: keys, actor }: Acting<SecretKeys>,
    Query(query): Query<DryRun>,
    Body(request): Body<Passphrase>,
) -> JsonResult<ChangeSummary> {
    Ok(Json(keys.recover(&actor, request, query.dry_run).await?))
}
