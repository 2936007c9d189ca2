//! Creates and changes shares and pools. The servers are checked before anything is stored, so a missing package or a wrong path
//! leaves nothing behind.

use super::{
    JsonResult,
    write::{Decision, DryRun, change, state_with_liveness, wait_for_reports},
};
use crate::{
    Control,
    admit::{container::check_server_alive, references::no_resource},
    agents, clock,
    state_cache::CachedState,
    volumes::volume_key,
};
use api::{
    ClusterState, Error, Name, Result, Timestamp,
    cluster::{event::ObjectKind, store_key},
    resource::{Kind, Record, Spec, pool::Promotion, share::Export},
    view::ChangeSummary,
    volume::{
        Driver, Storage, Volume,
        shared_storage::{CHECK_PATH, Check, Source},
    },
};
use axum::{
    Json, Router,
    extract::{Path, Query, State},
    http::Method,
    routing::post,
};
use futures_util::future::try_join_all;
use wire::server::Body;

pub fn routes() -> Router<Control> {
    Router::new().route("/v1/pools/{name}/promote", post(promote))
}

/// Stores the record of a share or pool. The closure `next` builds that record from the current cluster state.
pub async fn put(
    control: &Control,
    dry_run: bool,
    next: impl Fn(&ClusterState) -> Result<Record> + Sync,
) -> Result<ChangeSummary> {
    // Ports are chosen and directories are claimed before the commit, so two changes must not overlap.
    static CHANGE_LOCK: tokio::sync::Mutex<()> = tokio::sync::Mutex::const_new(());
    let _turn = CHANGE_LOCK.lock().await;
    wait_for_reports(control).await;
    let state = state_with_liveness(control).await;
    let mut record = plan::storage::shared::admit(&state, next(&state)?)?;
    let found = check_servers(control, &state, &record, false).await?;
    if !dry_run {
        check_servers(control, &state, &record, true).await?;
    }
    if let (Spec::Share(share), Some(export), 1) = (&mut record.spec, found.into_iter().next(), record.generation) {
        share.export = export;
    }
    change(control, dry_run, |cached| {
        let (name, now) = (&record.name, &cached.state);
        if plan::storage::shared::find(now, name) != plan::storage::shared::find(&state, name) {
            return Err(Error::conflict(format!("{name} was changed meanwhile")).hint("look at it, and repeat the command"));
        }
        plan::storage::shared::admit(now, next(now)?)?;
        store_decision(cached, &record)
    })
    .await
}

fn store_decision(cached: &CachedState, record: &Record) -> Result<Decision> {
    let (kind, name, before) = (record.spec.kind(), &record.name, plan::storage::shared::find(&cached.state, &record.name));
    if before.is_some_and(|before| before.spec == record.spec) {
        return Ok(Decision::unchanged(format!("{} {name} needs no change", kind.as_str())));
    }
    let verb = if before.is_some() { "change" } else { "make" };
    let decision = Decision::with_summary(format!("{verb} {} {name}", kind.as_str())).put(
        cached,
        store_key::for_resource(kind, name),
        record,
    )?;
    if kind != Kind::Share || before.is_some() {
        return Ok(decision);
    }
    let storage = Storage { driver: Driver::Nfs, source: Some(name.clone()), ..Storage::default() };
    let whole = Volume { name: name.to_string(), created: record.created, storage, epoch: 1, ..Volume::default() };
    decision.put(cached, volume_key(name.as_str()), &whole)
}

/// Asks the servers to check each new directory and each new client. With `claim`, they also claim the directories.
async fn check_servers(control: &Control, state: &ClusterState, record: &Record, claim: bool) -> Result<Vec<Export>> {
    let Some(source) = Source::from_spec(&record.spec) else { return Ok(Vec::new()) };
    let before = plan::storage::shared::find(state, &record.name).and_then(|before| Source::from_spec(&before.spec));
    let (known, mut asked) = (before.as_ref().map(Source::directories).unwrap_or_default(), Vec::new());
    for place in source.directories() {
        let check = Check::Directory {
            driver: source.driver(),
            source: record.name.clone(),
            path: place.path.to_owned(),
            port: place.port,
            claim,
        };
        if !known.contains(&place) {
            asked.push(check_server(control, state, place.server, Some(check)));
        }
    }
    if let Source::Share(share) = &source {
        for (server, access) in &share.clients {
            if !matches!(&before, Some(Source::Share(old)) if old.clients.get(server) == Some(access)) {
                asked.push(check_server(control, state, server, share.is_mounted_on(server).then_some(Check::Client)));
            }
        }
    }
    try_join_all(asked).await
}

async fn check_server(control: &Control, state: &ClusterState, server: &Name, check: Option<Check>) -> Result<Export> {
    check_server_alive(state, server)?;
    let spec = &state.servers[server];
    plan::storage::shared::check_directly_reachable(spec)?;
    let Some(check) = check else { return Ok(Export::default()) };
    let answer = control.agents.client(spec)?.send(Method::POST, CHECK_PATH, &check).await;
    answer.map_err(|error| {
        agents::with_server_name(server, Error { message: format!("server {server}: {}", error.message), ..error })
    })
}

/// Deletes the records of the volumes in a share or pool. Their data stays on its disks.
pub fn delete_volume_records(cached: &CachedState, kind: Kind, name: &Name, force: bool) -> Result<Decision> {
    let mut all = plan::storage::shared::volumes(&cached.state, name).filter(|_| Kind::SHARED.contains(&kind));
    all.try_fold(Decision::default(), |decision, volume| {
        if !force && !volume.storage.is_whole_share(&volume.name) {
            return Err(Error::conflict(format!("{} {name} has the volume {}", kind.as_str(), volume.name))
                .hint("delete its volumes first, or add --force to forget them"));
        }
        Ok(decision.delete(cached, volume_key(&volume.name)))
    })
}

async fn promote(
    State(control): State<Control>,
    Path(name): Path<Name>,
    Query(query): Query<DryRun>,
    Body(asked): Body<Promotion>,
) -> JsonResult<ChangeSummary> {
    wait_for_reports(&control).await;
    let changed = change(&control, query.dry_run, |cached| {
        let Some(before @ Record { spec: Spec::Pool(pool), .. }) = plan::storage::shared::find(&cached.state, &name) else {
            return Err(no_resource(&cached.state, Kind::Pool, &name));
        };
        let pool = plan::storage::shared::promote(&cached.state, &name, pool, &asked)?;
        let line = format!("make {} the master of pool {name}", pool.master_part().map(ToString::to_string).unwrap_or_default());
        let changed = clock::now().max(Timestamp(before.changed.0 + 1));
        let record = Record { spec: pool.into(), generation: before.generation + 1, changed, ..before.without_history() };
        Decision::with_summary(line).put(cached, store_key::for_resource(Kind::Pool, &name), &record)
    })
    .await?;
    if changed.revision > 0 {
        control.events.record(ObjectKind::Other(Kind::Pool), name.as_str(), "has a new master");
    }
    Ok(Json(changed))
}
