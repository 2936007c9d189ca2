//! Changes of shares and pools. The servers are asked before anything is stored, so a missing package or a wrong path leaves nothing behind.

use super::{
    Answer,
    write::{Decision, Trying, change, heard, settled},
};
use crate::{
    Control,
    admit::{container::present, references::absent},
    agents, clock,
    volumes::key_of,
    world::World,
};
use api::{
    Error, Name, Result, Snapshot, Timestamp,
    event::Noun,
    key,
    noun::{Kind, Record, Spec, pool::Promotion, share::Export},
    shared::{CHECK, Check, Source},
    view::Changed,
    volume::{Driver, Storage, Volume},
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

/// Stores the record that `next` makes of the present one.
pub async fn put(control: &Control, dry_run: bool, next: impl Fn(&Snapshot) -> Result<Record> + Sync) -> Result<Changed> {
    // Ports are chosen and directories are claimed before the commit, so two changes must not overlap.
    static TURN: tokio::sync::Mutex<()> = tokio::sync::Mutex::const_new(());
    let _turn = TURN.lock().await;
    heard(control).await;
    let snapshot = settled(control).await;
    let mut record = plan::shared::settle(&snapshot, next(&snapshot)?)?;
    let found = ask_servers(control, &snapshot, &record, false).await?;
    if !dry_run {
        ask_servers(control, &snapshot, &record, true).await?;
    }
    if let (Spec::Share(share), Some(export), 1) = (&mut record.spec, found.into_iter().next(), record.generation) {
        share.export = export;
    }
    change(control, dry_run, |world| {
        let (name, now) = (&record.name, &world.snapshot);
        if plan::shared::find(now, name) != plan::shared::find(&snapshot, name) {
            return Err(Error::conflict(format!("{name} was changed meanwhile")).hint("look at it, and repeat the command"));
        }
        plan::shared::settle(now, next(now)?)?;
        stored(world, &record)
    })
    .await
}

fn stored(world: &World, record: &Record) -> Result<Decision> {
    let (kind, name, before) = (record.spec.kind(), &record.name, plan::shared::find(&world.snapshot, &record.name));
    if before.is_some_and(|before| before.spec == record.spec) {
        return Ok(Decision::unchanged(format!("{} {name} needs no change", kind.word())));
    }
    let verb = if before.is_some() { "change" } else { "make" };
    let decision = Decision::saying(format!("{verb} {} {name}", kind.word())).put(world, key::noun(kind, name), record)?;
    if kind != Kind::Share || before.is_some() {
        return Ok(decision);
    }
    let storage = Storage { driver: Driver::Nfs, source: Some(name.clone()), ..Storage::default() };
    let whole = Volume { name: name.to_string(), created: record.created, storage, epoch: 1, ..Volume::default() };
    decision.put(world, key_of(name.as_str()), &whole)
}

/// Asks about each new directory, then about each new client.
async fn ask_servers(control: &Control, snapshot: &Snapshot, record: &Record, claim: bool) -> Result<Vec<Export>> {
    let Some(source) = Source::of(&record.spec) else { return Ok(Vec::new()) };
    let before = plan::shared::find(snapshot, &record.name).and_then(|before| Source::of(&before.spec));
    let (known, mut asked) = (before.as_ref().map(Source::places).unwrap_or_default(), Vec::new());
    for place in source.places() {
        let check = Check::Directory {
            driver: source.driver(),
            source: record.name.clone(),
            path: place.path.to_owned(),
            port: place.port,
            claim,
        };
        if !known.contains(&place) {
            asked.push(ask(control, snapshot, place.server, Some(check)));
        }
    }
    if let Source::Share(share) = &source {
        for (server, access) in &share.clients {
            if !matches!(&before, Some(Source::Share(old)) if old.clients.get(server) == Some(access)) {
                asked.push(ask(control, snapshot, server, share.is_mounted_on(server).then_some(Check::Client)));
            }
        }
    }
    try_join_all(asked).await
}

async fn ask(control: &Control, snapshot: &Snapshot, server: &Name, check: Option<Check>) -> Result<Export> {
    present(snapshot, server)?;
    let spec = &snapshot.servers[server];
    plan::shared::is_direct(spec)?;
    let Some(check) = check else { return Ok(Export::default()) };
    let answer = control.agents.client(spec)?.send(Method::POST, CHECK, &check).await;
    answer.map_err(|error| agents::explain(server, Error { message: format!("server {server}: {}", error.message), ..error }))
}

/// Deletes the records of the volumes that go with a share or pool. Their data stays on its disks.
pub fn forget_volumes(world: &World, kind: Kind, name: &Name, force: bool) -> Result<Decision> {
    let mut all = plan::shared::volumes(&world.snapshot, name).filter(|_| Kind::SHARED.contains(&kind));
    all.try_fold(Decision::default(), |decision, volume| {
        if !force && !volume.storage.is_whole_share(&volume.name) {
            return Err(Error::conflict(format!("{} {name} has the volume {}", kind.word(), volume.name))
                .hint("delete its volumes first, or add --force to forget them"));
        }
        Ok(decision.delete(world, key_of(&volume.name)))
    })
}

async fn promote(
    State(control): State<Control>,
    Path(name): Path<Name>,
    Query(query): Query<Trying>,
    Body(asked): Body<Promotion>,
) -> Answer<Changed> {
    heard(&control).await;
    let changed = change(&control, query.dry_run, |world| {
        let Some(before @ Record { spec: Spec::Pool(pool), .. }) = plan::shared::find(&world.snapshot, &name) else {
            return Err(absent(&world.snapshot, Kind::Pool, &name));
        };
        let pool = plan::shared::promote(&world.snapshot, &name, pool, &asked)?;
        let line = format!("make {} the master of pool {name}", pool.master_part().map(ToString::to_string).unwrap_or_default());
        let changed = clock::now().max(Timestamp(before.changed.0 + 1));
        let record = Record { spec: pool.into(), generation: before.generation + 1, changed, ..before.alone() };
        Decision::saying(line).put(world, key::noun(Kind::Pool, &name), &record)
    })
    .await?;
    if changed.revision > 0 {
        control.events.note(Noun::Other(Kind::Pool), name.as_str(), "has a new master");
    }
    Ok(Json(changed))
}
