//! Creating, changing, moving and deleting volumes.

use super::{
    super::{
        JsonResult,
        write::{Decision, DryRun, change},
    },
    VolumeChangeQuery, servers, state_with_reports, summary_only,
};
use crate::{
    Control,
    admit::volume as admit,
    clock, propagation,
    state_cache::CachedState,
    volumes::{self, call_agent, diff_decision, failover, run_detached, state_with_volume, volume_key},
};
use api::{
    ClusterState, Error, Name, Result,
    view::{ChangeSummary, VolumeView},
    volume::{
        Storage, Volume,
        agent_request::{Create, Origin},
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

/// The longest wait for a server to confirm a change.
const CONFIRM_TIMEOUT: Duration = Duration::from_secs(5);
/// The polling interval while waiting for a server to confirm a change.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

fn create_order(volume: &Volume) -> Create {
    Create { name: volume.name.clone(), storage: volume.storage.clone(), from: None }
}

pub async fn add(
    State(control): State<Control>,
    Query(query): Query<DryRun>,
    Body(asked): Body<NewVolume>,
) -> JsonResult<ChangeSummary> {
    let state = state_with_reports(&control).await;
    // As in Docker, creating an existing volume is not an error, unless the request asks for different settings.
    let is_same = |view: &VolumeView| {
        let has_storage =
            asked.storage == Storage::default() || view.record.as_ref().is_some_and(|own| own.storage == asked.storage);
        has_storage && (asked.server.is_none() || asked.server == view.server) && asked.settings == VolumeSettings::default()
    };
    if admit::views_named(&state, &asked.name).iter().any(is_same) && admit::check_not_busy(&state, &asked.name).is_ok() {
        return Ok(Json(ChangeSummary { unchanged: true, ..summary_only(format!("volume {} exists already", asked.name)) }));
    }
    Ok(Json(create(&control, &asked, None, query.dry_run).await?))
}

/// Creates a volume. The data is created before the record, so a record never names a server that has no data.
pub async fn create(control: &Control, asked: &NewVolume, from: Option<Origin>, dry_run: bool) -> Result<ChangeSummary> {
    let (state, own) = (control.cache.current().state, control.clone());
    let volume = admit::new(&state, asked, clock::now())?;
    let (worker, on) =
        (admit::data_server(&state, &volume)?, volume.holder.as_ref().map(|holder| format!(" on {holder}")).unwrap_or_default());
    let work = async move {
        let name = &volume.name;
        if let Some(server) = worker.filter(|_| !dry_run) {
            call_agent::<()>(&own, &server, "create", &Create { from, ..create_order(&volume) }).await?;
        }
        let written = change(&own, dry_run, |cached| match cached.state.volumes.contains_key(name) {
            true => Err(Error::conflict(format!("volume {name} was created meanwhile"))),
            false => Ok(Decision::with_summary(format!("create volume {name}{on}")).and(diff_decision(
                &own,
                cached,
                &state_with_volume(&cached.state, volume.clone()),
            )?)),
        });
        written.await.inspect(|changed| record_event(&own, name, changed, &format!("created{on}")))
    };
    run_detached(control, work).await
}

fn record_event(control: &Control, name: &str, changed: &ChangeSummary, what: &str) {
    if changed.revision > 0 {
        volumes::record_event(control, name, what);
    }
}

pub async fn set(
    State(control): State<Control>,
    Path(name): Path<String>,
    Query(query): Query<DryRun>,
    Body(asked): Body<VolumeSettings>,
) -> JsonResult<ChangeSummary> {
    let state = state_with_reports(&control).await;
    let before = admit::find_or_new_record(&state, &name, clock::now())?;
    let next = admit::settings::apply(&state, before.clone(), &asked)?;
    confirm_holder(&control, &before).await?;
    if let Some(server) = admit::data_server(&state, &next)?.filter(|_| asked.size.is_some() && !query.dry_run) {
        call_agent::<()>(&control, &server, "grow", &create_order(&next)).await?;
    }
    let changed = change(&control, query.dry_run, |cached| {
        let now = Some(admit::find_or_new_record(&cached.state, &name, before.created)?).filter(|now| now.epoch == before.epoch);
        let now = now.ok_or_else(|| Error::conflict(format!("volume {name} has changed its holder meanwhile")))?;
        let decision = diff_decision(
            &control,
            cached,
            &state_with_volume(&cached.state, admit::settings::apply(&cached.state, now, &asked)?),
        )?;
        let mut summary =
            vec![if decision.unchanged { format!("volume {name} needs no change") } else { format!("change volume {name}") }];
        let users =
            plan::storage::volume::mounting(&state, &name).filter(|_| before.replication.is_some() != next.replication.is_some());
        summary.extend(users.map(|(owner, _)| format!("{} is restarted if it runs, because its lease changes", owner.name())));
        Ok(Decision { summary, ..decision })
    });
    Ok(Json(changed.await.inspect(|changed| record_event(&control, &name, changed, "changed"))?))
}

/// Waits until the server that holds a volume confirms that it has the data. The volume's settings must not change before that,
/// or they might drop the last copy.
async fn confirm_holder(control: &Control, volume: &Volume) -> Result<()> {
    let (Some(holder), name, began) = (&volume.holder, &volume.name, base::env::timer()) else { return Ok(()) };
    loop {
        let seen = volumes::inspect(control, holder, name).await?;
        if seen.storage.driver != volume.storage.driver {
            return Err(Error::conflict(format!("the creation of volume {name} was interrupted: clone or delete it")));
        }
        if seen.held == Some(volume.epoch) || !control.cache.current().state.volumes.contains_key(name) {
            return Ok(());
        }
        if began.elapsed() > CONFIRM_TIMEOUT {
            return Err(Error::conflict(seen.problem.unwrap_or_else(|| format!("volume {name} is not ready on {holder}"))));
        }
        sleep(POLL_INTERVAL).await;
    }
}

pub async fn start_move(
    State(control): State<Control>,
    Path(name): Path<String>,
    Query(query): Query<DryRun>,
    Body(asked): Body<MoveVolume>,
) -> JsonResult<ChangeSummary> {
    let (to, state) = (&asked.to, state_with_reports(&control).await);
    if !asked.adopt
        && let Ok(volume) = admit::find_or_new_record(&state, &name, clock::now())
    {
        confirm_holder(&control, &volume)
            .await
            .map_err(|error| admit::moves::misplaced_data_error(&state, &name).unwrap_or(error))?;
    }
    let changed = change(&control, query.dry_run, |cached| {
        let (state, group) = (&cached.state, plan::storage::volume::group(&cached.state, &name));
        if state.volumes.get(&name).and_then(|volume| volume.moving.as_ref()).is_some_and(|moving| moving.to == *to) {
            return Ok(Decision::unchanged(format!("volume {name} is on its way to {to}")));
        }
        if admit::find_or_new_record(state, &name, clock::now())?.holder.as_ref() == Some(to) {
            return Ok(Decision::unchanged(format!("volume {name} is on {to} already")));
        }
        let mut summary = vec![format!("move volume {name} to {to}")];
        summary.extend(group.iter().filter(|other| **other != name).map(|other| format!("volume {other} moves with it")));
        summary.extend(
            plan::storage::volume::users(state, &group).into_iter().map(|owner| format!("{} moves with it", owner.name())),
        );
        summary.extend(plan::storage::locality::warnings::move_volumes(state, &group));
        Ok(Decision { summary, ..diff_decision(&control, cached, &admit::moves::start(state, &name, &asked, clock::now())?)? })
    });
    Ok(Json(changed.await?))
}

pub async fn cancel_move(
    State(control): State<Control>,
    Path(name): Path<String>,
    Query(query): Query<DryRun>,
) -> JsonResult<ChangeSummary> {
    let none = || Error::conflict(format!("volume {name} is not being moved"));
    let volume = admit::find(&state_with_reports(&control).await, &name, None)?
        .record
        .filter(|volume| volume.moving.is_some())
        .ok_or_else(none)?;
    if !query.dry_run && volumes::abort_move(&control, &volume, &Error::conflict("the move was cancelled")).await?.unchanged {
        return Err(none().into());
    }
    Ok(Json(summary_only(format!("cancel the move of volume {name}"))))
}

pub async fn fail_over(
    State(control): State<Control>,
    Path(name): Path<String>,
    Query(query): Query<DryRun>,
    Body(asked): Body<FailOver>,
) -> JsonResult<ChangeSummary> {
    let volume = admit::find(&state_with_reports(&control).await, &name, None)?.record.filter(|volume| !volume.deleting);
    let volume = volume.ok_or_else(|| Error::conflict(format!("volume {name} has no copies")))?;
    match failover::fail_over(&control, &volume, asked.accept_loss, query.dry_run).await? {
        failover::Outcome::Done(changed) => Ok(Json(changed)),
        failover::Outcome::Early(left) => {
            let error =
                Error::conflict(format!("the holder of volume {name} may still be writing: its lease runs for {left} more"));
            Err(error.hint(format!("if it is up, lose nothing: roost volume move {name} <server>")).into())
        }
    }
}

pub async fn remove(
    State(control): State<Control>,
    Path(name): Path<String>,
    Query(asked): Query<VolumeChangeQuery>,
) -> JsonResult<ChangeSummary> {
    let own = control.clone();
    Ok(Json(run_detached(&control, async move { delete(&own, &name, asked.server.as_ref(), asked.dry_run).await }).await?))
}

/// Finds a volume and checks that it may be deleted.
fn find_deletable(state: &ClusterState, name: &str, server: Option<&Name>) -> Result<VolumeView> {
    let view = admit::find(state, name, server)?;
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
        admit::check_not_busy(state, name)?;
    }
    servers(state, &view).iter().try_for_each(|server| admit::check_reachable(state, name, server)).map(|()| view)
}

/// Deletes a volume with its copies and snapshots. The record is deleted last, so an interrupted deletion can be repeated.
pub async fn delete(control: &Control, name: &str, server: Option<&Name>, dry_run: bool) -> Result<ChangeSummary> {
    let state = state_with_reports(control).await;
    let view = find_deletable(&state, name, server)?;
    let said = summary_only(format!(
        "delete volume {name}{}",
        view.server.as_ref().map(|server| format!(" on {server}")).unwrap_or_default()
    ));
    if dry_run {
        return Ok(said);
    }
    let volume = view.record.clone().unwrap_or(Volume { name: name.to_owned(), ..Volume::default() });
    let places =
        if volume.capabilities().shared { Vec::from_iter(admit::data_server(&state, &volume)?) } else { servers(&state, &view) };
    if view.record.is_some() {
        let marked = |cached: &CachedState| {
            Ok::<_, Error>(Volume {
                deleting: true,
                ..find_deletable(&cached.state, name, server)?.record.unwrap_or(volume.clone())
            })
        };
        change(control, false, |cached| Decision::default().put(cached, volume_key(name), &marked(cached)?)).await?;
        propagation::wait_until_applied(control).await;
    }
    for server in &places {
        call_agent::<()>(control, server, "destroy", &create_order(&volume)).await?;
        if volume.capabilities().shared {
            continue;
        }
        let is_gone =
            |cached: &CachedState| cached.state.reports.get(server).is_none_or(|report| !report.usage.volumes.contains(name));
        let _ = timeout(CONFIRM_TIMEOUT, control.cache.subscribe().wait_for(is_gone)).await;
    }
    if view.record.is_some() {
        change(control, false, |cached| Ok(Decision::default().delete(cached, volume_key(name)))).await?;
    }
    if volume.capabilities().shared {
        // Servers remove their links to a shared volume when its record is gone.
        let _ = timeout(
            CONFIRM_TIMEOUT,
            control.cache.subscribe().wait_for(|cached| admit::views_named(&cached.state, name).is_empty()),
        )
        .await;
    }
    volumes::record_event(control, name, "deleted");
    Ok(said)
}
