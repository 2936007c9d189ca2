//! Seeing an app through that is being made: until all of it is healthy, or nothing of it is left. Whoever asked for it may have gone.

use super::{Forgetting, forget};
use crate::{
    Control,
    http::{
        containers,
        write::{Decision, Removal, change},
    },
    view,
    world::World,
};
use api::{
    Error, Kind, Name, Result,
    app::{AppRecord, Making},
    key,
};
use axum::extract::{Path, Query, State};
use base::sync::IgnorePoison as _;
use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex},
    time::Duration,
};
use tokio::{sync::watch, time::timeout};

/// A server that is busy is silent for a moment, too.
const UNHEARD: Duration = Duration::from_secs(5);
/// Longest wait for a container to be gone that was made in vain.
const GOING: Duration = Duration::from_secs(60);
/// Pause before an end is written down again that could not be.
const AGAIN: Duration = Duration::from_secs(1);

/// How the making of an app came out; None while it is under way.
pub type Outcome = Option<Result<()>>;

/// Apps that are being made.
#[derive(Default)]
pub struct Under(Mutex<BTreeMap<Name, Stage>>);

/// One of them.
#[derive(Clone, Default)]
struct Stage {
    outcome: watch::Sender<Outcome>,
    /// Somebody wants it to be given up.
    given_up: watch::Sender<bool>,
    /// Somebody sees it through.
    taken: bool,
}

impl Under {
    fn stage<T>(&self, name: &Name, use_it: impl FnOnce(&mut Stage) -> T) -> T {
        use_it(self.0.lock().ignore_poison().entry(name.clone()).or_default())
    }

    /// To be told how it comes out.
    pub fn listen(&self, name: &Name) -> watch::Receiver<Outcome> {
        self.stage(name, |stage| stage.outcome.subscribe())
    }

    fn take(&self, name: &Name) -> Option<Stage> {
        self.stage(name, |stage| (!std::mem::replace(&mut stage.taken, true)).then(|| stage.clone()))
    }

    fn forget(&self, name: &Name) {
        self.0.lock().ignore_poison().remove(name);
    }
}

/// `DELETE /v1/apps/{name}/get`: answers when nothing of it is left.
pub async fn give_up(State(control): State<Control>, Path(name): Path<Name>) -> super::Answer<()> {
    let is_made = |record: &Arc<AppRecord>| record.making.is_some();
    if !control.world.now().snapshot.apps.get(&name).is_some_and(is_made) {
        return Err(Error::not_found(format!("app {name} is not being got")).into());
    }
    let mut outcome = control.getting.stage(&name, |stage| {
        stage.given_up.send_replace(true);
        stage.outcome.subscribe()
    });
    let _ = outcome.wait_for(Option::is_some).await;
    Ok(axum::Json(()))
}

/// Sees every app through that is being made, unless somebody does already.
pub fn take_up(control: &Control) {
    let snapshot = control.world.now().snapshot;
    for (name, record) in &snapshot.apps {
        let Some(making) = record.making.clone() else { continue };
        if let Some(stage) = control.getting.take(name) {
            let (own, record) = (control.clone(), Arc::clone(record));
            control.scope.job(async move { see(&own, &record, &making, &stage).await });
        }
    }
}

async fn see(control: &Control, record: &AppRecord, making: &Making, stage: &Stage) {
    let name = &record.name;
    let mut given_up = stage.given_up.subscribe();
    let outcome = tokio::select! {
        biased;
        _ = given_up.wait_for(|asked| *asked) => Err(Error::failed(format!("getting {name} was interrupted"))),
        outcome = healthy(control, making) => outcome,
    };
    let outcome = match outcome {
        Ok(()) => Ok(()),
        Err(error) => Err(undo(control, record, making, error).await),
    };
    stage.outcome.send_replace(Some(outcome));
    while let Err(error) = settle(control, record).await {
        tracing::warn!(%name, %error, "that an app is made is not written down yet");
        tokio::time::sleep(AGAIN).await;
    }
    control.getting.forget(name);
}

/// The record says no longer that it is being made.
async fn settle(control: &Control, record: &AppRecord) -> Result<()> {
    let settled = change(control, false, |world| match world.snapshot.apps.get(&record.name) {
        Some(now) if now.generation == record.generation && now.making.is_some() => {
            let fresh = AppRecord { making: None, ..now.as_ref().clone() };
            Decision::default().put(world, key::of(key::APPS, &record.name), &fresh)
        }
        _ => Ok(Decision::unchanged("")),
    });
    settled.await.map(drop)
}

/// Waits until each is healthy.
async fn healthy(control: &Control, making: &Making) -> Result<()> {
    for name in &making.containers {
        let waited = timeout(making.timeout.duration(), came_out(control, name)).await;
        waited.unwrap_or_else(|_| Err(late(control, name, making)))?;
    }
    Ok(())
}

async fn came_out(control: &Control, name: &Name) -> Result<()> {
    let mut worlds = control.world.listen();
    loop {
        let snapshot = worlds.borrow_and_update().snapshot.clone();
        let spec = snapshot.containers.get(name);
        let seen = spec.map(|spec| view::container(&snapshot, spec));
        let seen = seen.ok_or_else(|| Error::failed(format!("container {name} was removed while it was made")))?;
        if let Some(outcome) = seen.outcome() {
            return outcome;
        }
        let changed = worlds.changed();
        if !seen.is_unheard() {
            let _ = changed.await;
        } else if timeout(UNHEARD, changed).await.is_err() {
            let server = seen.server.as_ref().map_or("its server", Name::as_str);
            return Err(Error::unreachable(format!("{server} does not answer: nobody hears whether {name} runs")));
        }
    }
}

fn late(control: &Control, name: &Name, making: &Making) -> Error {
    let error = Error::not_placed(format!("{name} is not healthy after {} s", making.timeout.duration().as_secs()));
    let snapshot = control.world.now().snapshot;
    let seen = snapshot.containers.get(name).map(|spec| view::container(&snapshot, spec));
    match seen {
        Some(seen) => error.detail(format!("so far: {}", seen.message.unwrap_or_else(|| seen.state.to_string()))),
        None => error,
    }
}

/// Removes what was made, the last first; volumes and the memory of it too if nothing was there before. Gives the error back, with
/// what could not be undone.
async fn undo(control: &Control, record: &AppRecord, making: &Making, mut error: Error) -> Error {
    let mut left = Vec::new();
    for name in making.containers.iter().rev() {
        if let Err(why) = remove(control, name).await {
            left.push(format!("container {name} is still there: {why}"));
        }
    }
    if making.first {
        let query = Forgetting { keep_volumes: false, dry_run: false };
        let forgotten = forget(State(control.clone()), Path(record.name.clone()), Query(query)).await;
        if let Err(why) = forgotten.map(drop).or_else(absent_is_fine) {
            left.push(format!("what is remembered of it is still there: {why}; see: roost apps got"));
        }
    }
    if left.is_empty() {
        error.details.push("what had been made of it was removed again".to_owned());
    }
    error.details.extend(left);
    error.hint = None;
    error
}

async fn remove(control: &Control, name: &Name) -> Result<()> {
    if control.world.now().snapshot.records.get(api::noun::Kind::Db, name).is_some() {
        change(control, false, |world| Ok(Decision::default().delete(world, key::noun(api::noun::Kind::Db, name)))).await?;
    }
    let query = Removal { force: true, dry_run: false };
    let removed = containers::remove(State(control.clone()), Path(name.to_string()), Query(query)).await;
    removed.map(drop).or_else(absent_is_fine)?;
    let gone =
        |world: &World| !world.snapshot.containers.contains_key(name) && !world.snapshot.container_plans.contains_key(name);
    match timeout(GOING, control.world.listen().wait_for(gone)).await {
        Ok(_) => Ok(()),
        Err(_) => Err(Error::unreachable(format!("its server has not removed it after {} s", GOING.as_secs()))),
    }
}

fn absent_is_fine(error: wire::server::ApiError) -> Result<()> {
    if error.0.kind == Kind::NotFound { Ok(()) } else { Err(error.0) }
}
