//! Seeing an app through that is being made: until all of it is healthy, or nothing of it is left. Whoever asked for it may have gone.

use super::{DeleteAppQuery, delete_app};
use crate::{
    Control,
    http::{
        containers,
        write::{Decision, RemoveQuery, change},
    },
    state_cache::CachedState,
    view,
};
use api::{
    Error, Kind, Name, Result,
    cluster::{
        app::{AppRecord, PendingInstall},
        store_key,
    },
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
const SILENCE_TIMEOUT: Duration = Duration::from_secs(5);
/// Longest wait for a container to be gone that was made in vain.
const REMOVAL_TIMEOUT: Duration = Duration::from_secs(60);
/// Pause before an end is written down again that could not be.
const RETRY_DELAY: Duration = Duration::from_secs(1);

/// How the making of an app came out; None while it is under way.
pub type Outcome = Option<Result<()>>;

/// Apps that are being made.
#[derive(Default)]
pub struct Installs(Mutex<BTreeMap<Name, Install>>);

/// One of them.
#[derive(Clone, Default)]
struct Install {
    outcome: watch::Sender<Outcome>,
    /// Somebody wants it to be given up.
    cancelled: watch::Sender<bool>,
    /// Somebody sees it through.
    is_supervised: bool,
}

impl Installs {
    fn with_install<T>(&self, name: &Name, action: impl FnOnce(&mut Install) -> T) -> T {
        action(self.0.lock().ignore_poison().entry(name.clone()).or_default())
    }

    /// To be told how it comes out.
    pub fn subscribe(&self, name: &Name) -> watch::Receiver<Outcome> {
        self.with_install(name, |stage| stage.outcome.subscribe())
    }

    fn claim(&self, name: &Name) -> Option<Install> {
        self.with_install(name, |stage| (!std::mem::replace(&mut stage.is_supervised, true)).then(|| stage.clone()))
    }

    fn remove(&self, name: &Name) {
        self.0.lock().ignore_poison().remove(name);
    }
}

/// `DELETE /v1/apps/{name}/get`: answers when nothing of it is left.
pub async fn cancel(State(control): State<Control>, Path(name): Path<Name>) -> super::JsonResult<()> {
    let is_made = |record: &Arc<AppRecord>| record.making.is_some();
    if !control.cache.current().state.apps.get(&name).is_some_and(is_made) {
        return Err(Error::not_found(format!("app {name} is not being got")).into());
    }
    let mut outcome = control.installs.with_install(&name, |stage| {
        stage.cancelled.send_replace(true);
        stage.outcome.subscribe()
    });
    let _ = outcome.wait_for(Option::is_some).await;
    Ok(axum::Json(()))
}

/// Sees every app through that is being made, unless somebody does already.
pub fn supervise_all(control: &Control) {
    let state = control.cache.current().state;
    for (name, record) in &state.apps {
        let Some(making) = record.making.clone() else { continue };
        if let Some(stage) = control.installs.claim(name) {
            let (own, record) = (control.clone(), Arc::clone(record));
            control.scope.job(async move { supervise(&own, &record, &making, &stage).await });
        }
    }
}

async fn supervise(control: &Control, record: &AppRecord, making: &PendingInstall, install: &Install) {
    let name = &record.name;
    let mut given_up = install.cancelled.subscribe();
    let outcome = tokio::select! {
        biased;
        _ = given_up.wait_for(|asked| *asked) => Err(Error::failed(format!("getting {name} was interrupted"))),
        outcome = wait_until_healthy(control, making) => outcome,
    };
    let outcome = match outcome {
        Ok(()) => Ok(()),
        Err(error) => Err(roll_back(control, record, making, error).await),
    };
    install.outcome.send_replace(Some(outcome));
    while let Err(error) = mark_finished(control, record).await {
        tracing::warn!(%name, %error, "that an app is made is not written down yet");
        tokio::time::sleep(RETRY_DELAY).await;
    }
    control.installs.remove(name);
}

/// The record says no longer that it is being made.
async fn mark_finished(control: &Control, record: &AppRecord) -> Result<()> {
    let settled = change(control, false, |cached| match cached.state.apps.get(&record.name) {
        Some(now) if now.generation == record.generation && now.making.is_some() => {
            let fresh = AppRecord { making: None, ..now.as_ref().clone() };
            Decision::default().put(cached, store_key::for_name(store_key::APPS, &record.name), &fresh)
        }
        _ => Ok(Decision::unchanged("")),
    });
    settled.await.map(drop)
}

/// Waits until each is healthy.
async fn wait_until_healthy(control: &Control, making: &PendingInstall) -> Result<()> {
    for name in &making.containers {
        let waited = timeout(making.timeout.duration(), wait_for_container(control, name)).await;
        waited.unwrap_or_else(|_| Err(timeout_error(control, name, making)))?;
    }
    Ok(())
}

async fn wait_for_container(control: &Control, name: &Name) -> Result<()> {
    let mut worlds = control.cache.subscribe();
    loop {
        let state = worlds.borrow_and_update().state.clone();
        let spec = state.containers.get(name);
        let seen = spec.map(|spec| view::container(&state, spec));
        let seen = seen.ok_or_else(|| Error::failed(format!("container {name} was removed while it was made")))?;
        if let Some(outcome) = seen.outcome() {
            return outcome;
        }
        let changed = worlds.changed();
        if !seen.is_server_lost() {
            let _ = changed.await;
        } else if timeout(SILENCE_TIMEOUT, changed).await.is_err() {
            let server = seen.server.as_ref().map_or("its server", Name::as_str);
            return Err(Error::unreachable(format!("{server} does not answer: nobody hears whether {name} runs")));
        }
    }
}

fn timeout_error(control: &Control, name: &Name, making: &PendingInstall) -> Error {
    let error = Error::not_placed(format!("{name} is not healthy after {} s", making.timeout.duration().as_secs()));
    let state = control.cache.current().state;
    let seen = state.containers.get(name).map(|spec| view::container(&state, spec));
    match seen {
        Some(seen) => error.detail(format!("so far: {}", seen.message.unwrap_or_else(|| seen.state.to_string()))),
        None => error,
    }
}

/// Removes what was made, the last first; volumes and the memory of it too if nothing was there before. Gives the error back, with
/// what could not be undone.
async fn roll_back(control: &Control, record: &AppRecord, making: &PendingInstall, mut error: Error) -> Error {
    let mut left = Vec::new();
    for name in making.containers.iter().rev() {
        if let Err(why) = remove(control, name).await {
            left.push(format!("container {name} is still there: {why}"));
        }
    }
    if making.first {
        let query = DeleteAppQuery { keep_volumes: false, dry_run: false };
        let forgotten = delete_app(State(control.clone()), Path(record.name.clone()), Query(query)).await;
        if let Err(why) = forgotten.map(drop).or_else(ignore_not_found) {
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
    if control.cache.current().state.records.get(api::resource::Kind::Db, name).is_some() {
        change(control, false, |cached| {
            Ok(Decision::default().delete(cached, store_key::for_resource(api::resource::Kind::Db, name)))
        })
        .await?;
    }
    let query = RemoveQuery { force: true, dry_run: false };
    let removed = containers::remove(State(control.clone()), Path(name.to_string()), Query(query)).await;
    removed.map(drop).or_else(ignore_not_found)?;
    let gone =
        |cached: &CachedState| !cached.state.containers.contains_key(name) && !cached.state.container_plans.contains_key(name);
    match timeout(REMOVAL_TIMEOUT, control.cache.subscribe().wait_for(gone)).await {
        Ok(_) => Ok(()),
        Err(_) => Err(Error::unreachable(format!("its server has not removed it after {} s", REMOVAL_TIMEOUT.as_secs()))),
    }
}

fn ignore_not_found(error: wire::server::ApiError) -> Result<()> {
    if error.0.kind == Kind::NotFound { Ok(()) } else { Err(error.0) }
}
