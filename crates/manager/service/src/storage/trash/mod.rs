//! The trash: lists, restores and deletes the entries that the servers keep.
//!
//! Only the servers know which entries exist, because they delete them without the manager when a disk fills. The store has each
//! entry's [definition](api::trash::Definition).

mod added_volumes;
mod container;
mod dump;
mod empty;
mod entries;
mod passwords;
mod pool;
mod volume;

use crate::{
    infrastructure::agents::{self, Agents},
    managed::databases::Databases,
    storage::volumes::{SharedStorage, Volumes},
};
use admit::{Actor, Verb};
use api::{
    ClusterState, Error, Name, Result, Span,
    cluster::event::EventReason,
    object::ObjectRef,
    plan::Wanted,
    project::{ProjectId, ProjectScope},
    trash::{ClusterPolicy, Destination, PATH, POLICY_KEY, Restore, TrashKind, TrashList, TrashRestore, TrashSettings},
    view::ChangeSummary,
};
use cluster::Cluster;
use entries::Found;
use serde::{Serialize, de::DeserializeOwned};
use std::{ops::RangeInclusive, time::Duration};

/// The timeout for a request to an agent, which may have to copy or delete a whole volume.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(86_400);
/// The longest wait for a placement, or for a server's report of restored data.
const CONFIRM_TIMEOUT: Duration = Duration::from_secs(30);
/// The retention times that the settings accept.
const RETENTION: RangeInclusive<Span> = Span::seconds(60)..=Span::seconds(366 * 86_400);

static SYSTEM: Actor = Actor::system("trash");

/// The trash of the cluster. Cheap to clone.
#[derive(Clone)]
pub struct Trash {
    pub(crate) cluster: Cluster,
    pub(crate) agents: Agents,
    pub(crate) volumes: Volumes,
    pub(crate) databases: Databases,
    pub(crate) shared_storage: SharedStorage,
}

impl Trash {
    /// Returns the entries that the caller may see.
    pub async fn list(&self, actor: &Actor) -> TrashList {
        let listing = self.entries(actor, actor.scope).await;
        TrashList { entries: listing.found.iter().map(Found::view).collect(), unreachable: listing.unreachable }
    }

    /// Restores one entry in the caller's project. It completes even if the caller stops waiting.
    pub async fn restore(&self, actor: &Actor, request: &TrashRestore, dry_run: bool) -> Result<ChangeSummary> {
        actor.may(Verb::Deploy)?;
        let (own, actor, request) = (self.clone(), actor.clone(), request.clone());
        self.volumes.run_detached(async move { own.restore_entry(&actor, &request, dry_run).await }).await
    }

    async fn restore_entry(&self, actor: &Actor, request: &TrashRestore, dry_run: bool) -> Result<ChangeSummary> {
        self.cluster.wait_for_reports().await;
        let project = actor.scope.project();
        check_not_stopping(&self.cluster.state(), project, &request.entry)?;
        let listing = self.entries(actor, ProjectScope::One(project)).await;
        let (found, name) = (listing.choose(&request.entry)?.moved_to(project)?, request.name.as_deref());
        match (found.entry.kind, &request.path) {
            (TrashKind::Instance, _) | (TrashKind::Container | TrashKind::Dump, Some(_)) => {
                Box::pin(self.restore_files(actor, &found, request, dry_run)).await
            }
            (TrashKind::Pool, _) => Box::pin(self.restore_pool(actor, &found, request, dry_run)).await,
            (_, Some(_)) => Err(Error::usage("a volume is restored as a whole: leave out --path")),
            (TrashKind::Container, None) => Box::pin(self.restore_container(actor, &found, name, dry_run)).await,
            (TrashKind::Volume | TrashKind::Copy, None) => Box::pin(self.restore_volume(actor, &found, name, dry_run)).await,
            (TrashKind::Replaced, None) => Box::pin(self.restore_replaced(actor, &found, name, dry_run)).await,
            (TrashKind::Dump, None) => Box::pin(self.restore_dump(actor, &found, name, dry_run)).await,
        }
    }

    pub fn settings(&self) -> TrashSettings {
        self.cluster.state().trash_policy.settings
    }

    /// Changes the cluster's settings.
    pub async fn set_settings(&self, actor: &Actor, settings: TrashSettings, dry_run: bool) -> Result<ChangeSummary> {
        let TrashSettings { enabled, retention } = settings;
        if !RETENTION.contains(&retention) {
            return Err(Error::usage(format!(
                "the trash cannot keep entries for {retention}: use a time from a minute to a year"
            ))
            .hint("to keep nothing: roost trash settings --off"));
        }
        let changed = self.cluster.transact(actor, dry_run, |txn| {
            let before = txn.state().trash_policy;
            let line = if enabled { format!("keep deleted data for {retention}") } else { "delete data at once".to_owned() };
            txn.note(line.as_str());
            if retention < before.settings.retention {
                txn.warn(format!("entries that are older than {retention} are deleted for good"));
            }
            if before.settings == settings {
                return Ok(());
            }
            txn.event(ObjectRef::cluster(), EventReason::Changed, line);
            txn.put_at(POLICY_KEY, &ClusterPolicy { settings, discarded: before.discarded.clone() })
        });
        changed.await
    }

    async fn call_agent<T: DeserializeOwned>(&self, server: &Name, verb: &str, order: &(impl Serialize + Sync)) -> Result<T> {
        let agent = self.agents.of(&self.cluster.state(), server)?.with_timeout(REQUEST_TIMEOUT);
        agent.post(&format!("{PATH}:{verb}"), order).await.map_err(|error| agents::with_server_name(server, error))
    }

    /// Has the entry's server put the data in its place.
    async fn restore_data(&self, found: &Found, to: Destination) -> Result<()> {
        self.call_agent(&found.server, "restore", &Restore { entry: found.reference(), to }).await
    }

    /// Like [`Self::restore_data`], for a new volume that first gets the files of the image with this digest.
    async fn restore_over_image(&self, found: &Found, image: &str, to: Destination) -> Result<()> {
        self.call_agent(&found.server, &format!("restore?image={image}"), &Restore { entry: found.reference(), to }).await
    }
}

/// Fails if a name such as `web/1` is about to get a newer entry. The user would otherwise get older files, or none.
fn check_not_stopping(state: &ClusterState, project: ProjectId, name: &str) -> Result<()> {
    let is_stopping = name.split_once('/').and_then(|(job, slot)| {
        let plan = state.job_plans.get(project.qualify(job).ok()?.as_str())?;
        Some(plan.placements.in_slot(slot.parse().ok()?).iter().any(|one| one.wanted != Wanted::Run))
    });
    if is_stopping == Some(true) {
        return Err(Error::conflict(format!(
            "an earlier instance of {name} is still stopping, and its files reach the trash after that"
        ))
        .hint("try again when it has stopped, or give the id of an older entry"));
    }
    Ok(())
}
