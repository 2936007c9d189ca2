//! The volume routes, and the handlers that list and show volumes.

mod changes;
mod snapshots;

pub use changes::{create as create_volume, delete as delete_volume};

use super::{
    JsonResult,
    openapi::operation::{self as op, Operation},
    write::{DryRun, state_with_liveness, wait_for_reports},
};
use crate::{
    Control, access,
    admit::volume as admit,
    volumes::{self, failover},
};
use api::{
    ClusterState, Name, Target, path,
    view::{ChangeSummary, Explanation, VolumeView},
    volume::{
        VolumeSnapshot,
        agent_request::Epochs,
        request::{
            CloneVolume, FailOver, MoveVolume, NewVolume, NewVolumeSnapshot, SnapshotOnServer, VolumeDetails, VolumeSettings,
        },
    },
};
use axum::{
    Extension, Json, Router,
    extract::{Path, Query, State},
    routing::{delete, get, post},
};
use schemars::JsonSchema;
use serde::Deserialize;
use wire::{identity::Principal, server::Body};

/// The OpenAPI operations of the volume routes.
pub const OPERATIONS: &[Operation] = &[
    op::get("/v1/volumes", "list_volumes", "List named volumes, with the containers and jobs that use them")
        .json_response::<Vec<VolumeView>>(),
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
        .query::<VolumeChangeQuery>()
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
        .request_body::<Epochs>()
        .json_response::<Epochs>(),
];

pub fn routes() -> Router<Control> {
    let one = |rest: &str| format!("{}/{{volume}}{rest}", path::VOLUMES);
    Router::new()
        .route(path::VOLUMES, get(list).post(changes::add))
        .route(&one(""), get(show).patch(changes::set).delete(changes::remove))
        .route(&one("/move"), post(changes::start_move).delete(changes::cancel_move))
        .route(&one("/failover"), post(changes::fail_over))
        .route(&one("/clone"), post(snapshots::clone))
        .route(&one("/snapshots"), post(snapshots::create))
        .route(&one("/snapshots/{name}"), delete(snapshots::remove))
        .route(&one("/snapshots/{name}/restore"), post(snapshots::restore))
        .route(path::AGENT_LEASES, post(renew))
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

/// Returns the cluster state once the servers have reported their volumes.
async fn state_with_reports(control: &Control) -> ClusterState {
    wait_for_reports(control).await;
    state_with_liveness(control).await
}

fn summary_only(line: String) -> ChangeSummary {
    ChangeSummary { revision: 0, unchanged: false, summary: vec![line] }
}

async fn list(State(control): State<Control>) -> Json<Vec<VolumeView>> {
    Json(admit::views(&state_with_reports(&control).await))
}

async fn show(
    State(control): State<Control>,
    Path(name): Path<String>,
    Query(query): Query<VolumeQuery>,
) -> JsonResult<VolumeDetails> {
    let state = state_with_reports(&control).await;
    Ok(Json(details(&control, &state, admit::find(&state, &name, query.server.as_ref())?).await))
}

/// Returns the servers that may have files of a volume. The server that currently holds the volume comes last.
fn servers(state: &ClusterState, view: &VolumeView) -> Vec<Name> {
    let others = view.record.iter().flat_map(|record| record.servers()).filter(|server| Some(*server) != view.server.as_ref());
    others.chain(&view.server).filter(|server| state.servers.contains_key(*server)).cloned().collect()
}

async fn details(control: &Control, state: &ClusterState, view: VolumeView) -> VolumeDetails {
    let (name, record) = (view.name.clone(), view.record.clone().unwrap_or_default());
    let troubles = control.volumes.errors(&name).into_iter().flat_map(|error| [error.message].into_iter().chain(error.hint));
    let mut details = VolumeDetails {
        capabilities: record.capabilities(),
        path: None,
        free: None,
        ready: view.server.is_none(),
        snapshots: Vec::new(),
        progress: record.moving.as_ref().and_then(|_| control.volumes.with_entry(&name, |notes| notes.progress)),
        problems: troubles.chain(failover::failover_problems(state, &record)).collect(),
        view,
    };
    for server in servers(state, &details.view) {
        let is_holder = details.view.server.as_ref() == Some(&server);
        let seen = volumes::inspect(control, &server, &name).await;
        let Ok(seen) = seen.map_err(|error| details.problems.extend(is_holder.then_some(error.message))) else { continue };
        if is_holder {
            details.ready = details.view.record.is_none() || seen.held == Some(record.epoch);
            (details.path, details.free) = (Some(seen.path), seen.free);
        }
        details.problems.extend(seen.problem);
        details
            .snapshots
            .extend(seen.snapshots.into_iter().map(|snapshot| SnapshotOnServer { snapshot, server: server.clone() }));
    }
    details.snapshots.sort_by_key(|one| one.snapshot.taken);
    details
}

async fn renew(
    State(control): State<Control>,
    Extension(who): Extension<Principal>,
    Body(asked): Body<Epochs>,
) -> JsonResult<Epochs> {
    let server = access::calling_server(&control.cache.current().state, &who)?.name.clone();
    Ok(Json(failover::renew(&control, &server, asked).await?))
}

/// Adds the problems of a container's or job's volumes to the output of `roost why`.
pub fn add_volume_problems(control: &Control, state: &ClusterState, target: &Target, mut why: Explanation) -> Explanation {
    let job = state.jobs.get(&target.name).map(|job| &job.template);
    let template = job.or(state.containers.get(&target.name).map(|spec| &spec.template));
    let troubles = |name| control.volumes.errors(name).into_iter().chain(admit::moves::misplaced_data_error(state, name));
    for trouble in template.into_iter().flat_map(|template| template.volumes()).flat_map(troubles) {
        why.facts.push(trouble.message);
        why.fix = trouble.hint.or(why.fix);
    }
    why
}
