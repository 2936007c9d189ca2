//! Snapshots and clones of volumes. The servers keep the snapshots, and the store knows nothing of them.

use super::{super::Answer, TryingOn, changes, details, known, saying};
use crate::{
    Control,
    admit::volume as admit,
    clock,
    volumes::{call, inspect, note},
};
use api::{
    Error, Name, Result, Snapshot,
    view::{Changed, VolumeView},
    volume::{
        VolumeSnapshot,
        order::{Origin, Snapshots},
        request::{CloneVolume, NewVolume, NewVolumeSnapshot},
    },
};
use axum::{
    Json,
    extract::{Path, Query, State},
};
use wire::server::Body;

fn order(volume: &str, name: &str) -> Snapshots {
    Snapshots { volumes: [volume.to_owned()].into(), name: name.to_owned(), expire: None }
}

async fn found(control: &Control, volume: &str, on: &TryingOn) -> Result<(Snapshot, VolumeView)> {
    let cluster = known(control).await;
    admit::find(&cluster, volume, on.server.as_ref()).map(|view| (cluster, view))
}

/// The server that has a snapshot. A former holder may have some.
async fn locate(control: &Control, volume: &str, name: &str, on: &TryingOn) -> Result<Name> {
    let (cluster, view) = found(control, volume, on).await?;
    admit::at_rest(&cluster, volume)?;
    let all = details(control, &cluster, view.clone()).await.snapshots;
    let servers = all.into_iter().filter(|one| one.snapshot.name == name).map(|one| one.server);
    let meant = servers.filter(|server| on.server.as_ref().is_none_or(|asked| asked == server));
    meant.max_by_key(|server| view.server.as_ref() == Some(server)).ok_or_else(|| {
        let missing = Error::not_found(api::error::sentence(format!("volume {volume} has no snapshot {name}")));
        admit::snapshot_server(&cluster, &view).err().unwrap_or(missing.hint(format!("see: roost volume snapshots {volume}")))
    })
}

pub async fn take(
    State(control): State<Control>,
    Path(volume): Path<String>,
    Query(on): Query<TryingOn>,
    Body(asked): Body<NewVolumeSnapshot>,
) -> Answer<VolumeSnapshot> {
    let (cluster, view) = found(&control, &volume, &on).await?;
    let server = admit::snapshot_server(&cluster, &view)?;
    let all = details(&control, &cluster, view).await.snapshots;
    let is_free = |name: &String| all.iter().all(|one| one.snapshot.name != *name);
    let name = asked.name.or_else(|| (0..=all.len()).map(|number| format!("snap{number}")).find(is_free)).unwrap_or_default();
    admit::valid_name("snapshot", &name)?;
    if !is_free(&name) {
        return Err(Error::conflict(format!("volume {volume} has a snapshot {name} already")).into());
    }
    if !on.dry_run {
        call::<()>(&control, &server, "snapshot", &Snapshots { expire: asked.expire, ..order(&volume, &name) }).await?;
    }
    let taken = clock::now();
    Ok(Json(VolumeSnapshot { name, taken, expires: asked.expire.map(|kept| taken.after(kept)), scheduled: false }))
}

pub async fn remove(
    State(control): State<Control>,
    Path((volume, name)): Path<(String, String)>,
    Query(on): Query<TryingOn>,
) -> Answer<Changed> {
    let server = locate(&control, &volume, &name, &on).await?;
    if !on.dry_run {
        call::<()>(&control, &server, "forget", &order(&volume, &name)).await?;
    }
    Ok(Json(saying(format!("delete snapshot {volume}@{name} on {server}"))))
}

pub async fn restore(
    State(control): State<Control>,
    Path((volume, name)): Path<(String, String)>,
    Query(on): Query<TryingOn>,
) -> Answer<Changed> {
    let server = locate(&control, &volume, &name, &on).await?;
    let (cluster, view) = found(&control, &volume, &on).await?;
    let holder = admit::snapshot_server(&cluster, &view)?;
    if holder != server {
        let error = Error::conflict(format!("snapshot {name} is on {server}, and volume {volume} is on {holder}"));
        return Err(error.hint(format!("restore it beside with --as, or first: roost volume move {volume} {server}")).into());
    }
    if !on.dry_run {
        call::<()>(&control, &server, "restore", &order(&volume, &name)).await?;
        note(&control, &volume, format!("restored from snapshot {name}"));
    }
    let mut said = saying(format!("restore volume {volume} from snapshot {name}"));
    said.summary.extend(view.used_by.iter().map(|user| format!("{user} is restarted if it runs")));
    Ok(Json(said))
}

pub async fn clone(
    State(control): State<Control>,
    Path(volume): Path<String>,
    Query(on): Query<TryingOn>,
    Body(asked): Body<CloneVolume>,
) -> Answer<Changed> {
    let server = match &asked.snapshot {
        Some(name) => locate(&control, &volume, name, &on).await?,
        None => found(&control, &volume, &on).await.and_then(|(cluster, view)| admit::snapshot_server(&cluster, &view))?,
    };
    let storage = inspect(&control, &server, &volume).await?.storage;
    let new = NewVolume { name: asked.name, server: Some(server), storage, ..NewVolume::default() };
    Ok(Json(changes::create(&control, &new, Some(Origin { volume, snapshot: asked.snapshot }), on.dry_run).await?))
}
