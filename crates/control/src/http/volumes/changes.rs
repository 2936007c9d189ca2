//! Creating, changing, moving and deleting volumes.

use super::{
    super::{
        Answer,
        write::{Decision, Trying, change},
    },
    TryingOn, known, saying, servers,
};
use crate::{
    Control,
    admit::volume as admit,
    clock, settled,
    volumes::{self, call, detached, difference, failover, key_of, with},
    world::World,
};
use api::{
    Error, Name, Result, Snapshot,
    view::{Changed, VolumeView},
    volume::{
        Storage, Volume,
        order::{Create, Origin},
        request::{FailOver, MoveVolume, NewVolume, VolumeSettings},
    },
};
use axum::{
    Json,
    extract::{Path, Query, State},
};
use std::time::Duration;
use tokio::time::{sleep, timeout};
use wire::server::Body;

/// Longest wait for a server to confirm a change.
const SAID: Duration = Duration::from_secs(5);
/// Time between two questions meanwhile.
const AGAIN: Duration = Duration::from_millis(50);

fn order(volume: &Volume) -> Create {
    Create { name: volume.name.clone(), storage: volume.storage.clone(), from: None }
}

pub async fn add(State(control): State<Control>, Query(trying): Query<Trying>, Body(asked): Body<NewVolume>) -> Answer<Changed> {
    let snapshot = known(&control).await;
    // As in docker, creating a volume again is no error, unless something else is asked for.
    let is_same = |view: &VolumeView| {
        let has_storage =
            asked.storage == Storage::default() || view.record.as_ref().is_some_and(|own| own.storage == asked.storage);
        has_storage && (asked.server.is_none() || asked.server == view.server) && asked.settings == VolumeSettings::default()
    };
    if admit::named(&snapshot, &asked.name).iter().any(is_same) && admit::at_rest(&snapshot, &asked.name).is_ok() {
        return Ok(Json(Changed { unchanged: true, ..saying(format!("volume {} exists already", asked.name)) }));
    }
    Ok(Json(create(&control, &asked, None, trying.dry_run).await?))
}

/// The data comes before the record, so a record never names a holder without data.
pub async fn create(control: &Control, asked: &NewVolume, from: Option<Origin>, dry_run: bool) -> Result<Changed> {
    let (snapshot, own) = (control.world.now().snapshot, control.clone());
    let volume = admit::new(&snapshot, asked, clock::now())?;
    let (worker, on) =
        (admit::worker(&snapshot, &volume)?, volume.holder.as_ref().map(|holder| format!(" on {holder}")).unwrap_or_default());
    let work = async move {
        let name = &volume.name;
        if let Some(server) = worker.filter(|_| !dry_run) {
            call::<()>(&own, &server, "create", &Create { from, ..order(&volume) }).await?;
        }
        let written = change(&own, dry_run, |world| match world.snapshot.volumes.contains_key(name) {
            true => Err(Error::conflict(format!("volume {name} was created meanwhile"))),
            false => Ok(Decision::saying(format!("create volume {name}{on}")).and(difference(
                &own,
                world,
                &with(&world.snapshot, volume.clone()),
            )?)),
        });
        written.await.inspect(|changed| tell(&own, name, changed, &format!("created{on}")))
    };
    detached(control, work).await
}

fn tell(control: &Control, name: &str, changed: &Changed, what: &str) {
    if changed.revision > 0 {
        volumes::note(control, name, what);
    }
}

pub async fn set(
    State(control): State<Control>,
    Path(name): Path<String>,
    Query(trying): Query<Trying>,
    Body(asked): Body<VolumeSettings>,
) -> Answer<Changed> {
    let snapshot = known(&control).await;
    let before = admit::recorded(&snapshot, &name, clock::now())?;
    let next = admit::settings::apply(&snapshot, before.clone(), &asked)?;
    confirm_holder(&control, &before).await?;
    if let Some(server) = admit::worker(&snapshot, &next)?.filter(|_| asked.size.is_some() && !trying.dry_run) {
        call::<()>(&control, &server, "grow", &order(&next)).await?;
    }
    let changed = change(&control, trying.dry_run, |world| {
        let now = Some(admit::recorded(&world.snapshot, &name, before.created)?).filter(|now| now.epoch == before.epoch);
        let now = now.ok_or_else(|| Error::conflict(format!("volume {name} has changed its holder meanwhile")))?;
        let decision =
            difference(&control, world, &with(&world.snapshot, admit::settings::apply(&world.snapshot, now, &asked)?))?;
        let mut summary =
            vec![if decision.unchanged { format!("volume {name} needs no change") } else { format!("change volume {name}") }];
        let users =
            plan::volume::mounting(&snapshot, &name).filter(|_| before.replication.is_some() != next.replication.is_some());
        summary.extend(users.map(|(owner, _)| format!("{} is restarted if it runs, because its lease changes", owner.name())));
        Ok(Decision { summary, ..decision })
    });
    Ok(Json(changed.await.inspect(|changed| tell(&control, &name, changed, "changed"))?))
}

/// Settings change only while the holder has the data. Otherwise a copy that is dropped might be the last one.
async fn confirm_holder(control: &Control, volume: &Volume) -> Result<()> {
    let (Some(holder), name, began) = (&volume.holder, &volume.name, base::env::timer()) else { return Ok(()) };
    loop {
        let seen = volumes::inspect(control, holder, name).await?;
        if seen.storage.driver != volume.storage.driver {
            return Err(Error::conflict(format!("the creation of volume {name} was interrupted: clone or delete it")));
        }
        if seen.held == Some(volume.epoch) || !control.world.now().snapshot.volumes.contains_key(name) {
            return Ok(());
        }
        if began.elapsed() > SAID {
            return Err(Error::conflict(seen.problem.unwrap_or_else(|| format!("volume {name} is not ready on {holder}"))));
        }
        sleep(AGAIN).await;
    }
}

pub async fn begin_move(
    State(control): State<Control>,
    Path(name): Path<String>,
    Query(trying): Query<Trying>,
    Body(asked): Body<MoveVolume>,
) -> Answer<Changed> {
    let (to, snapshot) = (&asked.to, known(&control).await);
    if !asked.adopt
        && let Ok(volume) = admit::recorded(&snapshot, &name, clock::now())
    {
        confirm_holder(&control, &volume).await.map_err(|error| admit::moves::astray(&snapshot, &name).unwrap_or(error))?;
    }
    let changed = change(&control, trying.dry_run, |world| {
        let (snapshot, group) = (&world.snapshot, plan::volume::group(&world.snapshot, &name));
        if snapshot.volumes.get(&name).and_then(|volume| volume.moving.as_ref()).is_some_and(|moving| moving.to == *to) {
            return Ok(Decision::unchanged(format!("volume {name} is on its way to {to}")));
        }
        if admit::recorded(snapshot, &name, clock::now())?.holder.as_ref() == Some(to) {
            return Ok(Decision::unchanged(format!("volume {name} is on {to} already")));
        }
        let mut summary = vec![format!("move volume {name} to {to}")];
        summary.extend(group.iter().filter(|other| **other != name).map(|other| format!("volume {other} moves with it")));
        summary.extend(plan::volume::users(snapshot, &group).into_iter().map(|owner| format!("{} moves with it", owner.name())));
        summary.extend(plan::data::warnings::move_volumes(snapshot, &group));
        Ok(Decision { summary, ..difference(&control, world, &admit::moves::begin(snapshot, &name, &asked, clock::now())?)? })
    });
    Ok(Json(changed.await?))
}

pub async fn cancel_move(
    State(control): State<Control>,
    Path(name): Path<String>,
    Query(trying): Query<Trying>,
) -> Answer<Changed> {
    let none = || Error::conflict(format!("volume {name} is not being moved"));
    let volume =
        admit::find(&known(&control).await, &name, None)?.record.filter(|volume| volume.moving.is_some()).ok_or_else(none)?;
    if !trying.dry_run && volumes::abort(&control, &volume, &Error::conflict("the move was cancelled")).await?.unchanged {
        return Err(none().into());
    }
    Ok(Json(saying(format!("cancel the move of volume {name}"))))
}

pub async fn fail_over(
    State(control): State<Control>,
    Path(name): Path<String>,
    Query(trying): Query<Trying>,
    Body(asked): Body<FailOver>,
) -> Answer<Changed> {
    let volume = admit::find(&known(&control).await, &name, None)?.record.filter(|volume| !volume.deleting);
    let volume = volume.ok_or_else(|| Error::conflict(format!("volume {name} has no copies")))?;
    match failover::fail_over(&control, &volume, asked.accept_loss, trying.dry_run).await? {
        failover::Outcome::Done(changed) => Ok(Json(changed)),
        failover::Outcome::Early(left) => {
            let error =
                Error::conflict(format!("the holder of volume {name} may still be writing: its lease runs for {left} more"));
            Err(error.hint(format!("if it is up, lose nothing: roost volume move {name} <server>")).into())
        }
    }
}

pub async fn remove(State(control): State<Control>, Path(name): Path<String>, Query(asked): Query<TryingOn>) -> Answer<Changed> {
    let own = control.clone();
    Ok(Json(detached(&control, async move { delete(&own, &name, asked.server.as_ref(), asked.dry_run).await }).await?))
}

/// The volume, if it may be deleted.
fn unused(snapshot: &Snapshot, name: &str, server: Option<&Name>) -> Result<VolumeView> {
    let view = admit::find(snapshot, name, server)?;
    if let Some(server) = server.filter(|server| view.server.as_ref() != Some(server)) {
        return Err(Error::conflict(format!("{server} has only a copy or snapshots of volume {name}"))
            .hint(format!("see: roost volume show {name}")));
    }
    if view.is_whole_share() {
        return Err(Error::conflict(format!("volume {name} is a whole share"))
            .hint(format!("to stop sharing it: roost share delete {name}")));
    }
    if let Some(user) = view.used_by.first() {
        return Err(Error::conflict(format!("volume {name} is used by {user}")).hint(format!("see: roost show {user}")));
    }
    if view.record.as_ref().is_none_or(|volume| !volume.deleting) {
        admit::at_rest(snapshot, name)?;
    }
    servers(snapshot, &view).iter().try_for_each(|server| admit::reachable(snapshot, name, server)).map(|()| view)
}

/// Deletes a volume with its copies and snapshots. The record goes last, so an interrupted deletion can be repeated.
pub async fn delete(control: &Control, name: &str, server: Option<&Name>, dry_run: bool) -> Result<Changed> {
    let snapshot = known(control).await;
    let view = unused(&snapshot, name, server)?;
    let said =
        saying(format!("delete volume {name}{}", view.server.as_ref().map(|server| format!(" on {server}")).unwrap_or_default()));
    if dry_run {
        return Ok(said);
    }
    let volume = view.record.clone().unwrap_or(Volume { name: name.to_owned(), ..Volume::default() });
    let places =
        if volume.capabilities().shared { Vec::from_iter(admit::worker(&snapshot, &volume)?) } else { servers(&snapshot, &view) };
    if view.record.is_some() {
        let marked = |world: &World| {
            Ok::<_, Error>(Volume { deleting: true, ..unused(&world.snapshot, name, server)?.record.unwrap_or(volume.clone()) })
        };
        change(control, false, |world| Decision::default().put(world, key_of(name), &marked(world)?)).await?;
        settled::settled(control).await;
    }
    for server in &places {
        call::<()>(control, server, "destroy", &order(&volume)).await?;
        if volume.capabilities().shared {
            continue;
        }
        let is_gone =
            |world: &World| world.snapshot.reports.get(server).is_none_or(|report| !report.usage.volumes.contains(name));
        let _ = timeout(SAID, control.world.listen().wait_for(is_gone)).await;
    }
    if view.record.is_some() {
        change(control, false, |world| Ok(Decision::default().delete(world, key_of(name)))).await?;
    }
    if volume.capabilities().shared {
        // Servers drop their links to it when the record is gone.
        let _ = timeout(SAID, control.world.listen().wait_for(|world| admit::named(&world.snapshot, name).is_empty())).await;
    }
    volumes::note(control, name, "deleted");
    Ok(said)
}
