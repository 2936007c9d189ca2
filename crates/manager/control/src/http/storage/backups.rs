//! The backup routes, except the generic ones that create, show and delete a backup's definition. Operations run in the
//! background, and their outcomes appear in the backup's status.

use crate::http::{
    Acting, ApiState, JsonResult,
    openapi::operation::{Operation, get, post},
    query::DryRun,
    scoped::{InScope, Named, NamedBody},
    upstream_response,
};
use api::{
    Name,
    backup::{BackupForget, BackupRepair, BackupRestore, BackupView, Point, STATUS},
    view::ChangeSummary,
};
use axum::{
    Router,
    extract::{Query, State},
    response::Response,
    routing,
};
use service::storage::backups::Backups;
use wire::server::{ApiError, Json};

/// The OpenAPI operations of these routes.
pub const OPERATIONS: &[Operation] = &[
    get(STATUS, "backup_status", "Show each backup's current activity and latest outcomes").json_response::<Vec<BackupView>>(),
    get("/v1/backups/{name}/points", "list_restore_points", "Read a backup's restore points").json_response::<Vec<Point>>(),
    post("/v1/backups/{name}/run", "run_backup", "Start a backup run").query::<DryRun>().json_response::<ChangeSummary>(),
    post("/v1/backups/{name}/prove", "prove_backup", "Start a test restore of the newest restore point")
        .query::<DryRun>()
        .json_response::<ChangeSummary>(),
    post("/v1/backups/{name}/cancel", "cancel_backup", "Cancel a backup's running operation")
        .query::<DryRun>()
        .json_response::<ChangeSummary>(),
    post("/v1/backups/{name}/release", "release_backup", "Let a backup's held restore points expire")
        .query::<DryRun>()
        .json_response::<ChangeSummary>(),
    post("/v1/backups/{name}/prune", "prune_backup", "Start to remove a backup's expired restore points and unused data")
        .query::<DryRun>()
        .json_response::<ChangeSummary>(),
    post("/v1/backups/{name}/forget", "forget_restore_points", "Start to remove restore points")
        .query::<DryRun>()
        .request_body::<BackupForget>()
        .json_response::<ChangeSummary>(),
    post("/v1/backups/{name}/repair", "repair_backup", "Start a repair of a backup's repository")
        .query::<DryRun>()
        .request_body::<BackupRepair>()
        .json_response::<ChangeSummary>(),
    post("/v1/backups/{name}/restore", "restore_backup", "Start a restore")
        .query::<DryRun>()
        .request_body::<BackupRestore>()
        .json_response::<ChangeSummary>(),
];

pub fn routes() -> Router<ApiState> {
    Router::new()
        .route(STATUS, routing::get(status))
        .route("/v1/backups/{name}/points", routing::get(points))
        .route("/v1/backups/{name}/run", routing::post(run))
        .route("/v1/backups/{name}/prove", routing::post(prove))
        .route("/v1/backups/{name}/cancel", routing::post(cancel))
        .route("/v1/backups/{name}/release", routing::post(release))
        .route("/v1/backups/{name}/prune", routing::post(prune))
        .route("/v1/backups/{name}/forget", routing::post(forget))
        .route("/v1/backups/{name}/repair", routing::post(repair))
        .route("/v1/backups/{name}/restore", routing::post(restore))
}

async fn status(State(backups): State<Backups>, InScope(scope): InScope) -> Json<Vec<BackupView>> {
    Json(backups.views_in(scope))
}

async fn points(State(backups): State<Backups>, Named(name): Named<Name>) -> Result<Response, ApiError> {
    upstream_response(backups.points(&name).await)
}

async fn run(
    Acting { subject: backups, actor }: Acting<Backups>,
    Named(name): Named<Name>,
    Query(query): Query<DryRun>,
) -> JsonResult<ChangeSummary> {
    Ok(Json(backups.run(&actor, &name, query.dry_run).await?))
}

async fn prove(
    Acting { subject: backups, actor }: Acting<Backups>,
    Named(name): Named<Name>,
    Query(query): Query<DryRun>,
) -> JsonResult<ChangeSummary> {
    Ok(Json(backups.prove(&actor, &name, query.dry_run).await?))
}

async fn cancel(
    Acting { subject: backups, actor }: Acting<Backups>,
    Named(name): Named<Name>,
    Query(query): Query<DryRun>,
) -> JsonResult<ChangeSummary> {
    Ok(Json(backups.cancel(&actor, &name, query.dry_run).await?))
}

async fn release(
    Acting { subject: backups, actor }: Acting<Backups>,
    Named(name): Named<Name>,
    Query(query): Query<DryRun>,
) -> JsonResult<ChangeSummary> {
    Ok(Json(backups.release(&actor, &name, query.dry_run).await?))
}

async fn prune(
    Acting { subject: backups, actor }: Acting<Backups>,
    Named(name): Named<Name>,
    Query(query): Query<DryRun>,
) -> JsonResult<ChangeSummary> {
    Ok(Json(backups.remove_points(&actor, &name, None, query.dry_run).await?))
}

async fn forget(
    Acting { subject: backups, actor }: Acting<Backups>,
    Named(name): Named<Name>,
    Query(query): Query<DryRun>,
    NamedBody(asked): NamedBody<BackupForget>,
) -> JsonResult<ChangeSummary> {
    Ok(Json(backups.remove_points(&actor, &name, Some(&asked), query.dry_run).await?))
}

async fn repair(
    Acting { subject: backups, actor }: Acting<Backups>,
    Named(name): Named<Name>,
    Query(query): Query<DryRun>,
    NamedBody(asked): NamedBody<BackupRepair>,
) -> JsonResult<ChangeSummary> {
    Ok(Json(backups.repair(&actor, &name, asked, query.dry_run).await?))
}

async fn restore(
    Acting { subject: backups, actor }: Acting<Backups>,
    Named(name): Named<Name>,
    Query(query): Query<DryRun>,
    NamedBody(asked): NamedBody<BackupRestore>,
) -> JsonResult<ChangeSummary> {
    Ok(Json(backups.restore(&actor, &name, &asked, query.dry_run).await?))
}
