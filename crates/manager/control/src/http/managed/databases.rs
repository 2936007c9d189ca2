//! The routes that start operations on a database instance: promotion, upgrade, dump, restore, grant, drop and confirmation.

use crate::http::{
    Acting, ApiState, JsonResult,
    openapi::operation::{Operation, post},
    query::DryRun,
    scoped::Named,
};
use admit::Actor;
use api::{
    Name,
    operation::{HEADER, OperationView},
    view::ChangeSummary,
};
use axum::{
    Extension, Router,
    extract::{Query, Request, State},
    http::header::CONTENT_TYPE,
    response::{IntoResponse as _, Response},
    routing,
};
use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use schemars::JsonSchema;
use serde::Deserialize;
use service::managed::databases::{Databases, GrantRequest, PasswordRequest, RestoreOptions};
use wire::server::{ApiError, Body, Json};

const PROMOTE: &str = "/v1/dbs/{name}/promote";
const SWITCH: &str = "/v1/dbs/{name}/switch";
const UPGRADE: &str = "/v1/dbs/{name}/upgrade";
const DUMP: &str = "/v1/dbs/{name}/dump";
const RESTORE: &str = "/v1/dbs/{name}/restore";
const GRANT: &str = "/v1/dbs/{name}/grant";
const SET_PASSWORD: &str = "/v1/dbs/{name}/set-password";
const DROP: &str = "/v1/dbs/{name}/drop";
const CONFIRM: &str = "/v1/dbs/{name}/confirm";

/// The OpenAPI operations of these routes.
pub const OPERATIONS: &[Operation] = &[
    post(PROMOTE, "promote_db", "Start to make the replica of a database instance its primary")
        .query::<PromoteQuery>()
        .json_response::<ChangeSummary>(),
    post(SWITCH, "switch_db", "Start to exchange the primary and the synchronous replica of a running database instance")
        .query::<DryRun>()
        .json_response::<ChangeSummary>(),
    post(UPGRADE, "upgrade_db", "Start to upgrade a database instance to another image")
        .query::<DryRun>()
        .request_body::<UpgradeRequest>()
        .json_response::<ChangeSummary>(),
    post(DUMP, "dump_db", "Stream a dump of one database; the connection is aborted if the dump fails")
        .query::<DumpQuery>()
        .answers_bytes(),
    post(RESTORE, "restore_db", "Load a dump into one database, and follow the operation; an error ends the lines if it fails")
        .query::<RestoreOptions>()
        .takes_bytes()
        .lines::<OperationView>(),
    post(GRANT, "grant_db", "Give a user all privileges on a database, and create both if they do not exist")
        .query::<DryRun>()
        .request_body::<GrantRequest>()
        .json_response::<ChangeSummary>(),
    post(SET_PASSWORD, "set_db_password", "Give a user a new password")
        .query::<DryRun>()
        .request_body::<PasswordRequest>()
        .json_response::<ChangeSummary>(),
    post(DROP, "drop_db", "Start to delete one database of an instance, with its data")
        .query::<DropQuery>()
        .json_response::<ChangeSummary>(),
    post(CONFIRM, "confirm_db", "Start an operation that fails unless a database instance runs with its stored spec")
        .query::<ConfirmQuery>()
        .json_response::<ChangeSummary>(),
];

pub fn routes() -> Router<ApiState> {
    Router::new()
        .route(PROMOTE, routing::post(promote))
        .route(SWITCH, routing::post(switch))
        .route(UPGRADE, routing::post(upgrade))
        .route(DUMP, routing::post(dump))
        .route(RESTORE, routing::post(restore))
        .route(GRANT, routing::post(grant))
        .route(SET_PASSWORD, routing::post(set_password))
        .route(DROP, routing::post(drop_database))
        .route(CONFIRM, routing::post(confirm))
}

/// The query parameters for promoting a replica.
#[derive(Deserialize, JsonSchema)]
#[schemars(rename = "DbPromoteQuery")]
struct PromoteQuery {
    /// Promote the replica even if it lacks transactions of the stopped primary. Those transactions are lost.
    #[serde(default)]
    force: bool,
    /// Report what would be done, without changing anything.
    #[serde(default)]
    dry_run: bool,
}

async fn promote(
    State(databases): State<Databases>,
    Extension(actor): Extension<Actor>,
    Named(name): Named<Name>,
    Query(query): Query<PromoteQuery>,
) -> JsonResult<ChangeSummary> {
    Ok(Json(databases.promote(&actor, &name, query.force, query.dry_run).await?))
}

async fn switch(
    Acting { subject: databases, actor }: Acting<Databases>,
    Named(name): Named<Name>,
    Query(query): Query<DryRun>,
) -> JsonResult<ChangeSummary> {
    Ok(Json(databases.switch(&actor, &name, query.dry_run).await?))
}

/// A request to upgrade a database instance.
#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[schemars(rename = "DbUpgradeRequest")]
struct UpgradeRequest {
    /// The new image, which must be in the cluster.
    image: String,
    /// Report what would be done, without changing anything.
    #[serde(default)]
    dry_run: bool,
}

async fn upgrade(
    Acting { subject: databases, actor }: Acting<Databases>,
    Named(name): Named<Name>,
    Query(query): Query<DryRun>,
    Body(mut request): Body<UpgradeRequest>,
) -> JsonResult<ChangeSummary> {
    query.merge_into(&mut request.dry_run);
    Ok(Json(databases.upgrade(&actor, &name, &request.image, request.dry_run).await?))
}

/// The query parameters for a dump.
#[derive(Deserialize, JsonSchema)]
#[schemars(rename = "DbDumpQuery")]
struct DumpQuery {
    /// The database to dump. Default: the instance's only database.
    #[serde(default)]
    database: Option<String>,
}

async fn dump(
    State(databases): State<Databases>,
    Extension(actor): Extension<Actor>,
    Named(name): Named<Name>,
    Query(query): Query<DumpQuery>,
) -> Result<Response, ApiError> {
    let dump = databases.dump(&actor, &name, query.database.as_deref()).await?;
    let body = axum::body::Body::from_stream(dump.content);
    Ok(wire::server::Opaque(([(HEADER, dump.operation)], [(CONTENT_TYPE, "application/octet-stream")], body)).into_response())
}

async fn restore(
    Acting { subject: databases, actor }: Acting<Databases>,
    Named(name): Named<Name>,
    Query(options): Query<RestoreOptions>,
    request: Request,
) -> Result<Response, ApiError> {
    let dump = request.into_body().into_data_stream().map_err(|_| std::io::Error::other("the upload broke off")).boxed();
    let (id, updates) = databases.restore(&actor, &name, options, dump).await?;
    let lines = updates.flat_map(|view| {
        let failure = view.outcome().and_then(Result::err);
        stream::iter([Ok(view)].into_iter().chain(failure.map(Err)))
    });
    Ok(([(HEADER, id)], wire::server::ndjson_results(lines)).into_response())
}

async fn grant(
    Acting { subject: databases, actor }: Acting<Databases>,
    Named(name): Named<Name>,
    Query(query): Query<DryRun>,
    Body(mut request): Body<GrantRequest>,
) -> JsonResult<ChangeSummary> {
    query.merge_into(&mut request.dry_run);
    Ok(Json(databases.grant(&actor, &name, &request).await?))
}

async fn set_password(
    Acting { subject: databases, actor }: Acting<Databases>,
    Named(name): Named<Name>,
    Query(query): Query<DryRun>,
    Body(request): Body<PasswordRequest>,
) -> JsonResult<ChangeSummary> {
    Ok(Json(databases.set_password(&actor, &name, &request, query.dry_run).await?))
}

/// The query parameters for deleting a database.
#[derive(Deserialize, JsonSchema)]
#[schemars(rename = "DbDropQuery")]
struct DropQuery {
    /// The database to delete.
    database: String,
    /// Report what would be done, without changing anything.
    #[serde(default)]
    dry_run: bool,
}

async fn drop_database(
    Acting { subject: databases, actor }: Acting<Databases>,
    Named(name): Named<Name>,
    Query(query): Query<DropQuery>,
) -> JsonResult<ChangeSummary> {
    Ok(Json(databases.drop_database(&actor, &name, &query.database, query.dry_run).await?))
}

/// The query parameters for confirming an instance's spec.
#[derive(Deserialize, JsonSchema)]
#[schemars(rename = "DbConfirmQuery")]
struct ConfirmQuery {
    /// Confirm only the users, databases and allowed clients, and not the engine settings.
    #[serde(default)]
    access_only: bool,
}

async fn confirm(
    Acting { subject: databases, actor }: Acting<Databases>,
    Named(name): Named<Name>,
    Query(query): Query<ConfirmQuery>,
) -> JsonResult<ChangeSummary> {
    Ok(Json(databases.confirm(&actor, &name, query.access_only).await?))
}
