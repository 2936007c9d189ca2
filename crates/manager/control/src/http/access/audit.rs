//! The routes that read and verify the audit log.

use crate::http::{
    ApiState, JsonResult,
    openapi::operation::{Operation, get},
};
use admit::Actor;
use api::cluster::audit::{AuditEntry, AuditQuery, AuditVerdict, PATH, VERIFY_PATH};
use axum::{
    Extension, Router,
    extract::{Query, State},
    response::{IntoResponse as _, Response},
    routing,
};
use cluster::{Cluster, audit::Reader};
use futures_util::{StreamExt as _, stream};
use schemars::JsonSchema;
use serde::Deserialize;
use wire::server::{ApiError, Json, ndjson_results};

/// The OpenAPI operations of these routes.
pub const OPERATIONS: &[Operation] = &[
    get(PATH, "audit", "List or follow the audit log")
        .query::<AuditQuery>()
        .json_response::<Vec<AuditEntry>>()
        .lines::<AuditEntry>(),
    get(VERIFY_PATH, "verify_audit", "Find removed or altered audit entries")
        .query::<VerifyAuditQuery>()
        .json_response::<AuditVerdict>(),
];

/// The query parameters for verifying the audit log.
#[derive(Deserialize, JsonSchema)]
struct VerifyAuditQuery {
    /// A hash that was noted earlier, and that an entry must still have.
    expect: Option<String>,
}

pub fn routes() -> Router<ApiState> {
    Router::new().route(PATH, routing::get(list)).route(VERIFY_PATH, routing::get(verify))
}

async fn list(
    State(cluster): State<Cluster>,
    Extension(actor): Extension<Actor>,
    Query(query): Query<AuditQuery>,
) -> Result<Response, ApiError> {
    let query = admit::audit::readable(&cluster.state(), &actor, query)?;
    let (follows, mut reader) = (query.follow, Reader::new(cluster, query));
    let entries = reader.list().await?;
    if !follows {
        return Ok(Json(entries).into_response());
    }
    let later = stream::unfold(reader, |mut reader| async move {
        let lines: Vec<api::Result<AuditEntry>> = match reader.follow().await {
            Ok(entries) => entries.into_iter().map(Ok).collect(),
            Err(error) => vec![Err(error)],
        };
        Some((stream::iter(lines), reader))
    });
    Ok(ndjson_results(stream::iter(entries).map(Ok).chain(later.flatten())))
}

async fn verify(State(cluster): State<Cluster>, Query(query): Query<VerifyAuditQuery>) -> JsonResult<AuditVerdict> {
    Ok(Json(cluster::audit::verify(&cluster, query.expect).await?))
}
