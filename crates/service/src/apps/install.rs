//! Supervises the installation of an app until all its containers are healthy or it has been rolled back. This continues after
//! the client disconnects.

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

/// How long a server may be silent before the installation fails. A busy server can be silent for a moment too.
const SILENCE_TIMEOUT: Duration = Duration::from_secs(5);
/// The longest wait for a container to be removed during a rollback.
const REMOVAL_TIMEOUT: Duration = Duration::from_secs(60);
/// The delay before retrying to store the end of an installation.
const RETRY_DELAY: Duration = Duration::from_secs(1);

/// The result of an installation, or `None` while it is in progress.
pub type Outcome = Option<Result<()>>;

/// The installations in progress, by app name.
#[derive(Default)]
pub struct Installs(Mutex<BTreeMap<Name, Install>>);

/// The state of one installation in progress.
#[derive(Clone, Default)]
struct Install {
    outcome: watch::Sender<Outcome>,
    /// Whether a client has asked to cancel the installation.
    cancelled: watch::Sender<bool>,
    /// Whether a task already supervises the installation.
    is_supervised: bool,
}

impl Installs {
    fn with_install<T>(&self, name: &Name, action: impl FnOnce(&mut Install) -> T) -> T {
        action(self.0.lock().ignore_poison().entry(name.clone()).or_default())
    }

    /// Returns a receiver for the outcome of an app's installation.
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

/// Handles `DELETE /v1/apps/{name}/get`: cancels an installation and responds once it has been rolled back.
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

/// Starts a supervising task for every installation in progress that has none yet.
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
        tracing::warn!(%name, %error, "cannot record the end of an app's installation yet");
        tokio::time::sleep(RETRY_DELAY).await;
    }
    control.installs.remove(name);
}

/// Clears the installation marker (`making`) in the app's record.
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

/// Waits until each of the app's new containers is healthy.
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
            return Err(Error::unreachable(format!("{server} does not answer: it is unknown whether {name} runs")));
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

/// Rolls back a failed installation by removing its containers in reverse order. A first installation also loses its volumes and
/// its record. Returns `error`, extended by anything that could not be removed.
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
