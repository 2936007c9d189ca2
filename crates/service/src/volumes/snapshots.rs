//! Snapshots and clones of volumes. Snapshots exist only on the servers and are not recorded in the store.

use super::{super::JsonResult, VolumeChangeQuery, changes, details, state_with_reports, summary_only};
use crate::{
    Control,
    admit::volume as admit,
    clock,
    volumes::{call_agent, inspect, record_event},
};
use api::{
    ClusterState, Error, Name, Result,
    view::{ChangeSummary, VolumeView},
    volume::{
        VolumeSnapshot,
        agent_request::{Origin, Snapshots},
        request::{CloneVolume, NewVolume, NewVolumeSnapshot},
    },
};
use axum::{
    Json,
    extract::{Path, Query, State},
};
use wire::server::Body;

fn snapshot_order(volume: &str, name: &str) -> Snapshots {
    Snapshots { volumes: [volume.to_owned()].into(), name: name.to_owned(), expire: None }
}

async fn find_volume(control: &Control, volume: &str, query: &VolumeChangeQuery) -> Result<(ClusterState, VolumeView)> {
    let cluster = state_with_reports(control).await;
    admit::find(&cluster, volume, query.server.as_ref()).map(|view| (cluster, view))
}

/// Returns the server that has a snapshot, which may be one that held the volume earlier.
async fn locate(control: &Control, volume: &str, name: &str, query: &VolumeChangeQuery) -> Result<Name> {
    let (cluster, view) = find_volume(control, volume, query).await?;
    admit::check_not_busy(&cluster, volume)?;
    let all = details(control, &cluster, view.clone()).await.snapshots;
    let servers = all.into_iter().filter(|one| one.snapshot.name == name).map(|one| one.server);
    let meant = servers.filter(|server| query.server.as_ref().is_none_or(|asked| asked == server));
    meant.max_by_key(|server| view.server.as_ref() == Some(server)).ok_or_else(|| {
        let missing = Error::not_found(api::error::sanitise_message(format!("volume {volume} has no snapshot {name}")));
        admit::snapshot_server(&cluster, &view).err().unwrap_or(missing.hint(format!("see: roost volume snapshots {volume}")))
    })
}

pub async fn create(
    State(control): State<Control>,
    Path(volume): Path<String>,
    Query(query): Query<VolumeChangeQuery>,
    Body(asked): Body<NewVolumeSnapshot>,
) -> JsonResult<VolumeSnapshot> {
    let (cluster, view) = find_volume(&control, &volume, &query).await?;
    let server = admit::snapshot_server(&cluster, &view)?;
    let all = details(&control, &cluster, view).await.snapshots;
    let is_free = |name: &String| all.iter().all(|one| one.snapshot.name != *name);
    let name = asked.name.or_else(|| (0..=all.len()).map(|number| format!("snap{number}")).find(is_free)).unwrap_or_default();
    admit::check_name("snapshot", &name)?;
    if !is_free(&name) {
        return Err(Error::conflict(format!("volume {volume} has a snapshot {name} already")).into());
    }
    if !query.dry_run {
        call_agent::<()>(&control, &server, "snapshot", &Snapshots { expire: asked.expire, ..snapshot_order(&volume, &name) })
            .await?;
    }
    let taken = clock::now();
    Ok(Json(VolumeSnapshot { name, taken, expires: asked.expire.map(|kept| taken.after(kept)), scheduled: false }))
}

pub async fn remove(
    State(control): State<Control>,
    Path((volume, name)): Path<(String, String)>,
    Query(query): Query<VolumeChangeQuery>,
) -> JsonResult<ChangeSummary> {
    let server = locate(&control, &volume, &name, &query).await?;
    if !query.dry_run {
        call_agent::<()>(&control, &server, "forget", &snapshot_order(&volume, &name)).await?;
    }
    Ok(Json(summary_only(format!("delete snapshot {volume}@{name} on {server}"))))
}

pub async fn restore(
    State(control): State<Control>,
    Path((volume, name)): Path<(String, String)>,
    Query(query): Query<VolumeChangeQuery>,
) -> JsonResult<ChangeSummary> {
    let server = locate(&control, &volume, &name, &query).await?;
    let (cluster, view) = find_volume(&control, &volume, &query).await?;
    let holder = admit::snapshot_server(&cluster, &view)?;
    if holder != server {
        let error = Error::conflict(format!("snapshot {name} is on {server}, and volume {volume} is on {holder}"));
        return Err(error.hint(format!("restore it beside with --as, or first: roost volume move {volume} {server}")).into());
    }
    if !query.dry_run {
        call_agent::<()>(&control, &server, "restore", &snapshot_order(&volume, &name)).await?;
        record_event(&control, &volume, format!("restored from snapshot {name}"));
    }
    let mut said = summary_only(format!("restore volume {volume} from snapshot {name}"));
    said.summary.extend(view.used_by.iter().map(|user| format!("{user} is restarted if it runs")));
    Ok(Json(said))
}

pub async fn clone(
    State(control): State<Control>,
    Path(volume): Path<String>,
    Query(query): Query<VolumeChangeQuery>,
    Body(asked): Body<CloneVolume>,
) -> JsonResult<ChangeSummary> {
    let server = match &asked.snapshot {
        Some(name) => locate(&control, &volume, name, &query).await?,
        None => {
            find_volume(&control, &volume, &query).await.and_then(|(cluster, view)| admit::snapshot_server(&cluster, &view))?
        }
    };
    let storage = inspect(&control, &server, &volume).await?.storage;
    let new = NewVolume { name: asked.name, server: Some(server), storage, ..NewVolume::default() };
    Ok(Json(changes::create(&control, &new, Some(Origin { volume, snapshot: asked.snapshot }), query.dry_run).await?))
}
