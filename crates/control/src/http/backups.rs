//! The backup routes, except the generic ones that create, show and delete a backup's definition. Operations run in the
//! background, and their outcomes appear in the backup's status.

use super::{
    JsonResult,
    openapi::operation::{Operation, get, post},
    upstream_response,
    write::{DryRun, state_with_liveness},
};
use crate::{
    Control,
    backup::{self, BackupContext, restore::Restore, schedule::Action},
};
use api::{
    Name,
    backup::{BackupRestore, BackupView, Point, STATUS},
    view::ChangeSummary,
};
use axum::{
    Json, Router,
    extract::{Path, Query, State},
    response::Response,
    routing,
};
use wire::server::{ApiError, Body};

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
    post("/v1/backups/{name}/restore", "restore_backup", "Start a restore")
        .query::<DryRun>()
        .request_body::<BackupRestore>()
        .json_response::<ChangeSummary>(),
];

pub fn routes() -> Router<Control> {
    Router::new()
        .route(STATUS, routing::get(|State(control): State<Control>| async move { Json(backup::views(&control)) }))
        .route("/v1/backups/{name}/points", routing::get(points))
        .route("/v1/backups/{name}/run", routing::post(|control, name, query| start(control, name, query, Action::Run)))
        .route("/v1/backups/{name}/prove", routing::post(|control, name, query| start(control, name, query, Action::Prove)))
        .route("/v1/backups/{name}/cancel", routing::post(cancel))
        .route("/v1/backups/{name}/release", routing::post(release))
        .route("/v1/backups/{name}/restore", routing::post(restore))
}

async fn points(State(control): State<Control>, Path(name): Path<Name>) -> Result<Response, ApiError> {
    upstream_response(BackupContext::find(&control, &state_with_liveness(&control).await, &name)?.points(None).await)
}

async fn start(
    State(control): State<Control>,
    Path(name): Path<Name>,
    Query(query): Query<DryRun>,
    work: Action,
) -> JsonResult<ChangeSummary> {
    let job = BackupContext::find(&control, &state_with_liveness(&control).await, &name)?;
    let summary = match &work {
        Action::Run => vec![format!("run backup {name}")],
        Action::Prove => vec![format!("prove backup {name}")],
        Action::Restore(restore) => {
            let warnings = restore.warnings().iter().map(|warning| format!("warning: {warning}"));
            [format!("restore {}", restore.summary())].into_iter().chain(warnings).collect()
        }
    };
    if !query.dry_run {
        job.start(work)?;
    }
    Ok(Json(ChangeSummary { revision: 0, unchanged: false, summary }))
}

async fn restore(
    control: State<Control>,
    name: Path<Name>,
    query: Query<DryRun>,
    Body(asked): Body<BackupRestore>,
) -> JsonResult<ChangeSummary> {
    let restore = Restore::prepare(&BackupContext::find(&control, &state_with_liveness(&control).await, &name)?, &asked).await?;
    start(control, name, query, Action::Restore(Box::new(restore))).await
}

async fn release(
    State(control): State<Control>,
    Path(name): Path<Name>,
    Query(query): Query<DryRun>,
) -> JsonResult<ChangeSummary> {
    let job = BackupContext::find(&control, &state_with_liveness(&control).await, &name)?;
    Ok(Json(backup::expire::release(&job, query.dry_run).await?))
}

async fn cancel(
    State(control): State<Control>,
    Path(name): Path<Name>,
    Query(query): Query<DryRun>,
) -> JsonResult<ChangeSummary> {
    BackupContext::find(&control, &control.cache.current().state, &name)?;
    let unchanged = control.backups.activity(name.as_str()).is_none();
    if !query.dry_run {
        control.backups.cancel(&name);
    }
    let summary = if unchanged { format!("backup {name} is idle") } else { format!("cancel the work of backup {name}") };
    Ok(Json(ChangeSummary { revision: 0, unchanged, summary: vec![summary] }))
}
