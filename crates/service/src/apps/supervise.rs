//! The last steps of an installation: wait until the app's containers are healthy and its site is served, or roll it back.

use super::{
    Apps,
    data::{Created, Data},
    managed,
};
use crate::view;
use admit::Actor;
use api::{
    Error, Kind, Name, Result,
    cluster::{
        app::{AppRecord, PendingInstall},
        store_key,
    },
    operation::OperationProgress,
    resource::{self, ResourceContainer},
};
use cluster::CachedState;
use operation::Context;
use std::time::Duration;
use tokio::time::timeout;

/// How long a server may be silent before the installation fails. A busy server can be silent for a moment too.
const SILENCE_TIMEOUT: Duration = Duration::from_secs(5);
/// The longest wait for a container to be removed during a rollback.
const REMOVAL_TIMEOUT: Duration = Duration::from_secs(60);
/// The longest wait for a new web server, whose image may have to be copied.
const WEB_SERVER_TIMEOUT: Duration = Duration::from_secs(60);
/// The delay before retrying to store the end of an installation.
const RETRY_DELAY: Duration = Duration::from_secs(1);
/// The length from which a password is hidden in an error. A shorter one would also match ordinary words.
const HIDDEN_LENGTH: usize = 6;

impl Apps {
    /// Waits until each of the app's new containers is healthy, and then marks the app as installed.
    pub(super) async fn wait_until_healthy(&self, ctx: &Context<Data>, app: &Name, created: &Created) -> Result<()> {
        let record = created.record(&self.cluster.state(), app).cloned();
        for name in &created.making.containers {
            ctx.progress(OperationProgress::message(format!("wait until {name} is healthy")));
            let waited = timeout(created.making.timeout.duration(), self.wait_for_container(name)).await;
            let outcome = waited.unwrap_or_else(|_| Err(self.timeout_error(name, &created.making)));
            outcome.map_err(|error| without_secrets(error, record.as_deref()))?;
        }
        settle(ctx, created).await;
        Ok(())
    }

    async fn wait_for_container(&self, name: &Name) -> Result<()> {
        let mut updates = self.cluster.subscribe();
        loop {
            let state = updates.borrow_and_update().state.clone();
            let seen = state.containers.get(name).map(|spec| view::container(&state, spec));
            let seen = seen.ok_or_else(|| Error::failed(format!("container {name} was removed while it was made")))?;
            if let Some(outcome) = seen.outcome() {
                return outcome;
            }
            let changed = updates.changed();
            if !seen.is_server_lost() {
                let _ = changed.await;
            } else if timeout(SILENCE_TIMEOUT, changed).await.is_err() {
                let server = seen.server.as_ref().map_or("its server", Name::as_str);
                return Err(Error::unreachable(format!("{server} does not answer: it is unknown whether {name} runs")));
            }
        }
    }

    fn timeout_error(&self, name: &Name, making: &PendingInstall) -> Error {
        let error = Error::not_placed(format!("{name} is not healthy after {} s", making.timeout.duration().as_secs()));
        let state = self.cluster.state();
        match state.containers.get(name).map(|spec| view::container(&state, spec)) {
            Some(seen) => error.detail(format!("so far: {}", seen.message.unwrap_or_else(|| seen.state.to_string()))),
            None => error,
        }
    }

    /// Waits until the web server of a site is ready and routes requests to the app.
    pub(super) async fn wait_for_site(&self, app: &Name, host: &str) {
        let serves = |cached: &CachedState| {
            let record =
                managed::webserver(&cached.state, app.project(), host).and_then(|(name, _)| cached.state.records.managed(name));
            let containers = record.map(|record| view::record_containers(&cached.state, record));
            containers.iter().flatten().all(ResourceContainer::is_ready_or_lost).then_some(())
        };
        let _ = timeout(WEB_SERVER_TIMEOUT, self.cluster.wait_for(serves)).await;
        self.agents.wait_until_applied().await;
    }

    /// Rolls back a failed installation, and adds to the operation's error whether anything is left.
    pub(super) async fn roll_back(&self, ctx: &Context<Data>, app: &Name, created: &Created) -> Result<()> {
        let state = self.cluster.state();
        let details = match (created.record(&state, app), state.apps.contains_key(app)) {
            (None, true) => vec![format!("another installation of {app} has taken over what had been made")],
            // A record can be deleted only after its containers, so a container that has such a name now is another one.
            (None, false) => Vec::new(),
            (Some(_), _) => self.remove_created(ctx.actor(), app, &created.making).await,
        };
        let details = if details.is_empty() { vec!["what had been made of it was removed again".to_owned()] } else { details };
        let amended = ctx.amend_error(|error| {
            error.details.retain(|line| !details.contains(line));
            error.details.extend(details.iter().cloned());
            error.hint = None;
        });
        let outcome = amended.await;
        settle(ctx, created).await;
        outcome
    }

    /// Removes an installation's containers in reverse order. A first installation also loses its volumes and its record. Returns
    /// one line for each thing that could not be removed.
    async fn remove_created(&self, actor: &Actor, app: &Name, making: &PendingInstall) -> Vec<String> {
        let mut left = Vec::new();
        for name in making.containers.iter().rev() {
            if let Err(why) = self.remove_part(actor, name).await {
                left.push(format!("container {name} is still there: {why}"));
            }
        }
        if making.first
            && let Err(why) = self.delete(actor, app, false, false).await.map(drop).or_else(ignore_not_found)
        {
            left.push(format!("what is remembered of it is still there: {why}; see: roost apps got"));
        }
        left
    }

    async fn remove_part(&self, actor: &Actor, name: &Name) -> Result<()> {
        if self.cluster.state().records.get(resource::Kind::Db, name).is_some() {
            self.cluster.transact(actor, false, |txn| txn.delete(store_key::for_resource(resource::Kind::Db, name))).await?;
        }
        let target = name.as_str().parse()?;
        self.containers.remove(actor, &target, true, false).await.map(drop).or_else(ignore_not_found)?;
        let gone = |cached: &CachedState| {
            (!cached.state.containers.contains_key(name) && !cached.state.container_plans.contains_key(name)).then_some(())
        };
        let late = |_| Error::unreachable(format!("its server has not removed it after {} s", REMOVAL_TIMEOUT.as_secs()));
        timeout(REMOVAL_TIMEOUT, self.cluster.wait_for(gone)).await.map_err(late)
    }
}

/// Clears the installation marker (`making`) in the app's record, and retries until that is stored.
async fn settle(ctx: &Context<Data>, created: &Created) {
    loop {
        let settled = ctx.transact(|txn, data| {
            data.is_settled = true;
            let record = created.record(&txn.state(), &data.name).cloned();
            record.map_or(Ok(()), |record| txn.put(&AppRecord { making: None, ..record.as_ref().clone() }))
        });
        let Err(error) = settled.await else { return };
        tracing::warn!(operation = ctx.id(), %error, "cannot record the end of an app's installation yet");
        tokio::time::sleep(RETRY_DELAY).await;
    }
}

/// Hides an app's passwords in an error, which may quote a container's output. A role that may not read secrets can see the
/// errors of operations.
pub fn without_secrets(mut error: Error, record: Option<&AppRecord>) -> Error {
    let secrets = record.iter().flat_map(|record| &record.parts).flat_map(|part| part.secrets.values());
    for secret in secrets.filter(|secret| secret.len() >= HIDDEN_LENGTH) {
        for line in error.details.iter_mut().chain([&mut error.message]) {
            *line = line.replace(secret.as_str(), "(hidden)");
        }
    }
    error
}

fn ignore_not_found(error: Error) -> Result<()> {
    if error.kind == Kind::NotFound { Ok(()) } else { Err(error) }
}
