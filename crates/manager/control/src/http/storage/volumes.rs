//! The volume routes.

use crate::http::{
    Acting, ApiState, JsonResult,
    openapi::operation::{self as op, Operation},
    query::DryRun,
    scoped::{InScope, Named, NamedBody},
};
use api::{
    Name, path,
    project::ObjectNames as _,
    view::{ChangeSummary, ListedVolume},
    volume::{
        Storage, VolumeSnapshot,
        agent_request::Epochs,
        lease::{Grants, RenewalQuery},
        request::{CloneVolume, FailOver, MoveVolume, NewVolume, NewVolumeSnapshot, VolumeDetails, VolumeSettings},
    },
};
use axum::{
    Router,
    extract::{Path, Query, State},
    routing::{delete, get, post, put},
};
use futures_util::TryStreamExt as _;
use schemars::JsonSchema;
use serde::Deserialize;
use service::storage::volumes::{Cover, Deletion, Selector, Volumes};
use tokio_util::io::StreamReader;
use wire::server::{Body, Json};

/// The OpenAPI operations of the volume routes.
pub const OPERATIONS: &[Operation] = &[
    op::get("/v1/volumes", "list_volumes", "List named volumes, with the containers and jobs that use them")
        .query::<VolumeListQuery>()
        .json_response::<Vec<ListedVolume>>(),
    op::post("/v1/volumes", "create_volume", "Create a volume")
        .query::<DryRun>()
        .request_body::<NewVolume>()
        .json_response::<ChangeSummary>(),
    op::get("/v1/volumes/{volume}", "show_volume", "Show a volume with its snapshots and copies")
        .query::<VolumeQuery>()
        .json_response::<VolumeDetails>(),
    op::patch("/v1/volumes/{volume}", "set_volume", "Change a volume's size, copies or schedule")
        .query::<DryRun>()
        .request_body::<VolumeSettings>()
        .json_response::<ChangeSummary>(),
    op::delete("/v1/volumes/{volume}", "delete_volume", "Delete an unused volume")
        .query::<VolumeDeleteQuery>()
        .json_response::<ChangeSummary>(),
    op::put("/v1/volumes/{volume}/archive", "import_volume", "Create a volume with the files of a tar archive")
        .query::<VolumeImportQuery>()
        .takes_tar()
        .json_response::<ChangeSummary>(),
    op::post("/v1/volumes/{volume}/move", "move_volume", "Start moving a volume to another server")
        .query::<DryRun>()
        .request_body::<MoveVolume>()
        .json_response::<ChangeSummary>(),
    op::delete("/v1/volumes/{volume}/move", "cancel_volume_move", "Cancel a volume's move")
        .query::<DryRun>()
        .json_response::<ChangeSummary>(),
    op::post("/v1/volumes/{volume}/failover", "fail_volume_over", "Fail over to an old copy")
        .query::<DryRun>()
        .request_body::<FailOver>()
        .json_response::<ChangeSummary>(),
    op::post("/v1/volumes/{volume}/clone", "clone_volume", "Clone a volume or one of its snapshots")
        .query::<VolumeChangeQuery>()
        .request_body::<CloneVolume>()
        .json_response::<ChangeSummary>(),
    op::post("/v1/volumes/{volume}/snapshots", "take_volume_snapshot", "Take a snapshot")
        .query::<VolumeChangeQuery>()
        .request_body::<NewVolumeSnapshot>()
        .json_response::<VolumeSnapshot>(),
    op::delete("/v1/volumes/{volume}/snapshots/{name}", "delete_volume_snapshot", "Delete a snapshot")
        .query::<VolumeChangeQuery>()
        .json_response::<ChangeSummary>(),
    op::post("/v1/volumes/{volume}/snapshots/{name}/restore", "restore_volume", "Restore a snapshot in place")
        .query::<VolumeChangeQuery>()
        .json_response::<ChangeSummary>(),
    op::post("/v1/agent/leases", "agent_leases", "Renew the leases of the calling server's volumes")
        .query::<RenewalQuery>()
        .request_body::<Epochs>()
        .json_response::<Grants>(),
];

pub fn routes() -> Router<ApiState> {
    let one = |rest: &str| format!("{}/{{volume}}{rest}", path::VOLUMES);
    Router::new()
        .route(path::VOLUMES, get(list).post(add))
        .route(&one(""), get(show).patch(set).delete(remove))
        .route(&one("/archive"), put(import))
        .route(&one("/move"), post(start_move).delete(cancel_move))
        .route(&one("/failover"), post(fail_over))
        .route(&one("/clone"), post(clone_volume))
        .route(&one("/snapshots"), post(take_snapshot))
        .route(&one("/snapshots/{name}"), delete(delete_snapshot))
        .route(&one("/snapshots/{name}/restore"), post(restore_snapshot))
        .route(path::AGENT_LEASES, post(renew))
}

/// The query parameters of the list of volumes.
#[derive(Deserialize, JsonSchema)]
struct VolumeListQuery {
    /// List only the volumes that nothing mounts, owns or retains.
    #[serde(default)]
    dangling: bool,
}

/// The query parameters for deleting a volume.
#[derive(Deserialize, JsonSchema)]
struct VolumeDeleteQuery {
    /// The server, if several servers have a volume with this name.
    #[serde(default)]
    server: Option<Name>,
    /// Delete the volume only if nothing mounts, owns or retains it.
    #[serde(default)]
    dangling: bool,
    /// Report what would be done, without changing anything.
    #[serde(default)]
    dry_run: bool,
}

/// The query parameters that choose among volumes with the same name.
#[derive(Deserialize, JsonSchema)]
#[schemars(rename = "On")]
pub struct VolumeQuery {
    /// The volume's server, if several servers have a volume with this name.
    #[serde(default)]
    server: Option<Name>,
}

/// The query parameters for changing a volume or one of its snapshots.
#[derive(Deserialize, JsonSchema)]
#[schemars(rename = "TryingOn")]
pub struct VolumeChangeQuery {
    /// The server, if several servers have a volume or snapshot with this name.
    #[serde(default)]
    server: Option<Name>,
    /// Report what would be done, without changing anything.
    #[serde(default)]
    dry_run: bool,
}

/// The query parameters for creating a volume from an archive.
#[derive(Deserialize, JsonSchema)]
struct VolumeImportQuery {
    /// The server that gets the files.
    server: Name,
    /// The owner of the volume's root directory. Default: root.
    uid: Option<u32>,
    /// The group of the volume's root directory. Default: root.
    gid: Option<u32>,
    /// The permissions of the volume's root directory, as a decimal number. Default: 493, which is 0755.
    mode: Option<u32>,
}

async fn import(
    Acting { subject: volumes, actor }: Acting<Volumes>,
    Named(name): Named<String>,
    Query(VolumeImportQuery { server, uid, gid, mode }): Query<VolumeImportQuery>,
    body: axum::body::Body,
) -> JsonResult<ChangeSummary> {
    let storage = Storage { uid, gid, mode, ..Storage::default() };
    let asked = NewVolume { name, server: Some(server), storage, ..NewVolume::default() };
    let content = StreamReader::new(body.into_data_stream().map_err(std::io::Error::other));
    Ok(Json(volumes.import(&actor, &asked, Box::new(content)).await?))
}

async fn list(
    State(volumes): State<Volumes>,
    InScope(scope): InScope,
    Query(query): Query<VolumeListQuery>,
) -> Json<Vec<ListedVolume>> {
    let views = if query.dangling { volumes.list_unowned(scope).await } else { volumes.list(scope).await };
    Json(volumes.with_problems(views))
}

async fn show(
    State(volumes): State<Volumes>,
    Named(name): Named<String>,
    Query(query): Query<VolumeQuery>,
) -> JsonResult<VolumeDetails> {
    Ok(Json(volumes.show(&Selector { name, server: query.server }).await?))
}

async fn add(
    Acting { subject: volumes, actor }: Acting<Volumes>,
    Query(query): Query<DryRun>,
    NamedBody(asked): NamedBody<NewVolume>,
) -> JsonResult<ChangeSummary> {
    Ok(Json(volumes.add(&actor, &asked, query.dry_run).await?))
}

async fn set(
    Acting { subject: volumes, actor }: Acting<Volumes>,
    Named(name): Named<String>,
    Query(query): Query<DryRun>,
    Body(asked): Body<VolumeSettings>,
) -> JsonResult<ChangeSummary> {
    Ok(Json(volumes.set(&actor, &name, &asked, query.dry_run).await?))
}

async fn remove(
    Acting { subject: volumes, actor }: Acting<Volumes>,
    Named(name): Named<String>,
    Query(query): Query<VolumeDeleteQuery>,
) -> JsonResult<ChangeSummary> {
    let cover = if query.dangling { Cover::Prune } else { Cover::Name };
    Ok(Json(volumes.remove(&actor, Deletion { name, server: query.server, cover }, query.dry_run).await?))
}

async fn start_move(
    Acting { subject: volumes, actor }: Acting<Volumes>,
    Named(name): Named<String>,
    Query(query): Query<DryRun>,
    Body(asked): Body<MoveVolume>,
) -> JsonResult<ChangeSummary> {
    Ok(Json(volumes.start_move(&actor, &name, &asked, query.dry_run).await?))
}

async fn cancel_move(
    Acting { subject: volumes, actor }: Acting<Volumes>,
    Named(name): Named<String>,
    Query(query): Query<DryRun>,
) -> JsonResult<ChangeSummary> {
    Ok(Json(volumes.cancel_move(&actor, &name, query.dry_run).await?))
}

async fn fail_over(
    Acting { subject: volumes, actor }: Acting<Volumes>,
    Named(name): Named<String>,
    Query(query): Query<DryRun>,
    Body(asked): Body<FailOver>,
) -> JsonResult<ChangeSummary> {
    Ok(Json(volumes.fail_over(&actor, &name, &asked, query.dry_run).await?))
}

async fn clone_volume(
    Acting { subject: volumes, actor }: Acting<Volumes>,
    Named(name): Named<String>,
    Query(query): Query<VolumeChangeQuery>,
    NamedBody(asked): NamedBody<CloneVolume>,
) -> JsonResult<ChangeSummary> {
    Ok(Json(volumes.clone_volume(&actor, &Selector { name, server: query.server }, asked, query.dry_run).await?))
}

async fn take_snapshot(
    Acting { subject: volumes, actor }: Acting<Volumes>,
    Named(name): Named<String>,
    Query(query): Query<VolumeChangeQuery>,
    Body(asked): Body<NewVolumeSnapshot>,
) -> JsonResult<VolumeSnapshot> {
    Ok(Json(volumes.take_snapshot(&actor, &Selector { name, server: query.server }, asked, query.dry_run).await?))
}

async fn delete_snapshot(
    Acting { subject: volumes, actor }: Acting<Volumes>,
    Path((name, snapshot)): Path<(String, String)>,
    Query(query): Query<VolumeChangeQuery>,
) -> JsonResult<ChangeSummary> {
    let name = name.qualified(actor.scope)?;
    Ok(Json(volumes.delete_snapshot(&actor, &Selector { name, server: query.server }, &snapshot, query.dry_run).await?))
}

async fn restore_snapshot(
    Acting { subject: volumes, actor }: Acting<Volumes>,
    Path((name, snapshot)): Path<(String, String)>,
    Query(query): Query<VolumeChangeQuery>,
) -> JsonResult<ChangeSummary> {
    let name = name.qualified(actor.scope)?;
    Ok(Json(volumes.restore_snapshot(&actor, &Selector { name, server: query.server }, &snapshot, query.dry_run).await?))
}

async fn renew(
    Acting { subject: volumes, actor }: Acting<Volumes>,
    State(databases): State<service::managed::databases::Databases>,
    Query(RenewalQuery { extension }): Query<RenewalQuery>,
    Body(asked): Body<Epochs>,
) -> JsonResult<Grants> {
    let mut granted = databases.renew_leases(&actor, &asked, extension).await?;
    // A request for no lease asks whether this manager can still commit.
    if asked.is_empty() || granted.len() < asked.len() {
        granted.extend(volumes.renew(&actor, asked, extension).await?);
    }
    Ok(Json(granted))
}
