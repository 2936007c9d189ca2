//! Backups: the manager schedules them and drives each step, while agents and their workers move the data.
//!
//! Runs, proofs (test restores), restores and maintenance are operations. Each backup, and each repository, runs one at a time. An
//! interrupted run leaves a whole restore point or none, and is still due afterwards.

mod damage;
mod definitions;
mod expire;
mod instance;
mod lineage;
mod locks;
mod log;
mod maintenance;
pub(crate) mod metrics;
mod replay;
mod repository;
mod requests;
mod restore;
mod run;
mod save;
mod session;
#[cfg(test)]
mod tests;
mod verify;
mod work;
#[cfg(test)]
mod worker_tests;

use crate::infrastructure::agents::Agents;
use admit::Actor;
use api::{
    ClusterState, Error, Name, Result, Timestamp,
    backup::{
        BackupView, KEY_PREFIX, Point, Series, Status, Subject,
        session::{Access, Task},
    },
    cluster::{server::Liveness, store_key},
    object::ObjectRef,
    operation::OperationProgress,
    project::ProjectScope,
    resource::{Backup, Kind, Record, Secret, Spec},
};
use cluster::{CachedState, Cluster, Transaction, clock};
use operation::{Context, Operations, Runner};
use plan::backup::{contents, log::Archive};
use repository::Repositories;
use session::Session;
use std::sync::Arc;
use wire::identity::ClusterAuthority;
use work::Work;

/// The actor of scheduled operations and of the scheduler's own changes.
const SCHEDULER: Actor = Actor::system("backups");

/// The handle on the cluster's backups. Cheap to clone.
#[derive(Clone)]
pub struct Backups {
    cluster: Cluster,
    agents: Agents,
    operations: Operations,
    /// The cluster's CA, which a cluster backup contains.
    authority: Arc<ClusterAuthority>,
    repositories: Arc<Repositories>,
    /// Keeps the shipments of logs apart from the tasks for which restic needs a repository for itself.
    log_writers: Arc<Repositories>,
    slots: Arc<log::Slots>,
    last_listing: Arc<expire::LastListing>,
}

impl Backups {
    pub fn new(cluster: &Cluster, agents: &Agents, operations: &Operations, authority: &Arc<ClusterAuthority>) -> Self {
        Self {
            cluster: cluster.clone(),
            agents: agents.clone(),
            operations: operations.clone(),
            authority: Arc::clone(authority),
            repositories: Arc::default(),
            log_writers: Arc::default(),
            slots: Arc::default(),
            last_listing: Arc::default(),
        }
    }

    /// Adds the procedures for runs, proofs, maintenance and restores to a runner.
    pub fn register(&self, runner: Runner) -> Runner {
        let runner = runner.with(run::BackupRun(self.clone())).with(run::Proof(self.clone()));
        runner.with(run::Maintenance(self.clone())).with(restore::RestoreRun::new(self))
    }

    /// Returns the API view of every backup in a scope.
    pub fn views_in(&self, scope: ProjectScope) -> Vec<BackupView> {
        let cached = self.cluster.cached();
        self.in_scope(&cached.state, scope).into_iter().map(|job| job.view(&cached)).collect()
    }

    /// Lists the restore points of the object that a backup saves, oldest first.
    pub async fn points(&self, name: &Name) -> Result<Vec<Point>> {
        self.find(&self.cluster.state_with_liveness().await, name)?.points().await
    }

    /// Returns the id of the last complete restore point that this backup has saved, if the repository has it.
    pub async fn last_saved(&self, name: &Name) -> Result<Option<String>> {
        let job = self.find(&self.cluster.state_with_liveness().await, name)?;
        let points = job.points().await?;
        let (saved, series) = (job.status().saved, job.series());
        Ok(points.into_iter().find(|point| point.series == series && Some(point.time) == saved).map(|point| point.id))
    }

    /// Rejects a backup if the object to save is missing or the repository cannot be opened. For a new backup, creates the
    /// repository. Accepts a record of any other kind.
    pub async fn check_and_init(&self, state: &ClusterState, record: &Record, dry_run: bool) -> Result<()> {
        let Some(job) = self.context_of(record) else { return Ok(()) };
        let (access, before) = (job.access()?, self.find(state, &record.name).ok());
        let is_new = before.as_ref().is_none_or(|before| before.identity != job.identity);
        // A paused backup may exist only to restore an object that is gone.
        if is_new && !job.spec.paused && !contents::awaits_server(state, &job.spec.subject) {
            contents::servers(state, &job.spec.subject)?;
        }
        if dry_run || before.is_some_and(|before| before.access().is_ok_and(|known| known == access)) {
            return Ok(());
        }
        if self.is_created_by_same_change(state, &job, &access) {
            return Ok(());
        }
        let mut session = Session::open_with_access(&job, &job.reader_server(), &access).await?;
        let opened = if is_new { session.quick_task(Task::Create).await } else { session.list().await.map(drop) };
        // Report the failure as an error in the request, not in the manager.
        opened.map_err(|error| if error.kind == api::Kind::Failed { Error { kind: api::Kind::Usage, ..error } } else { error })
    }

    /// Whether a new backup that is staged but not stored yet has just created or opened the same repository. restic needs about a
    /// second to derive the key each time.
    fn is_created_by_same_change(&self, staged: &ClusterState, job: &BackupContext, access: &Access) -> bool {
        let stored = self.cluster.state();
        self.in_scope(staged, ProjectScope::One(job.name.project())).iter().any(|other| {
            stored.records.get(Kind::Backup, &other.name).is_none()
                && other.access().is_ok_and(|own| own == *access)
                && other.reader_server() == job.reader_server()
        })
    }

    /// Returns `None` if the record is not a backup.
    fn context_of(&self, record: &Record) -> Option<BackupContext> {
        let Spec::Backup(spec) = &record.spec else { return None };
        let identity = super::inventory::backup_identity(record, spec);
        let (name, created) = (record.name.clone(), record.created);
        Some(BackupContext { backups: self.clone(), name, created, spec: spec.clone(), identity, operation: None })
    }

    /// Finds the backup with this name.
    fn find(&self, state: &ClusterState, name: &Name) -> Result<BackupContext> {
        let found = state.records.get(Kind::Backup, name).and_then(|record| self.context_of(record));
        found.ok_or_else(|| {
            let (error, subject) = (admit::references::no_resource(state, Kind::Backup, name), Subject::Db(name.clone()));
            if contents::database(state, name).is_none() || contents::has_backup(state, &subject) {
                return error;
            }
            error.hint(format!("give the database one: roost backup add db/{name} --to <repository> --continuous"))
        })
    }

    fn in_scope(&self, state: &ClusterState, scope: ProjectScope) -> Vec<BackupContext> {
        state.records.in_scope(Kind::Backup, scope).filter_map(|record| self.context_of(record)).collect()
    }

    /// Describes what a backup is doing, or returns `None` if it is idle.
    fn activity(&self, cached: &CachedState, name: &str) -> Option<String> {
        let progress = self.operations.get(&work::operation_of(cached, name)?.view.id).ok().and_then(|view| view.progress);
        Some(progress.map_or_else(|| "waiting for the repository".to_owned(), |progress| progress.message))
    }
}

/// A backup's definition as it was when a request or a step of an operation started.
#[derive(Clone)]
pub(crate) struct BackupContext {
    backups: Backups,
    name: Name,
    /// When the backup was added.
    created: Timestamp,
    spec: Backup,
    /// Identifies the backup that a stored status belongs to. See [`Status::of`].
    identity: String,
    /// The operation that the work belongs to, if there is one.
    operation: Option<Context<Work>>,
}

/// The result of a successful backup operation.
#[derive(Default)]
pub(crate) struct Completion {
    /// A one-line description for the user. Empty if there was nothing to do.
    summary: String,
    warnings: Vec<String>,
}

impl From<String> for Completion {
    fn from(summary: String) -> Self {
        Self { summary, warnings: Vec::new() }
    }
}

impl BackupContext {
    const fn cluster(&self) -> &Cluster {
        &self.backups.cluster
    }

    fn cluster_state(&self) -> ClusterState {
        self.cluster().state()
    }

    /// Runs a transaction for the actor of the operation.
    async fn transact(&self, stage: impl FnMut(&mut Transaction) -> Result<()> + Send) -> Result<()> {
        let actor = self.operation.as_ref().map_or(SCHEDULER, |ctx| ctx.actor().clone());
        self.cluster().transact(&actor, false, stage).await.map(drop)
    }

    /// Applies `edit` to the backup's stored status.
    async fn update_status(&self, edit: impl Fn(&mut Status) + Sync) -> Result<()> {
        self.transact(|txn| self.stage_status(txn, &edit)).await
    }

    fn stage_status(&self, txn: &mut Transaction, edit: impl FnOnce(&mut Status)) -> Result<()> {
        let mut status = self.status_in(&txn.cached());
        edit(&mut status);
        txn.put_at(store_key::for_name(KEY_PREFIX, &self.name), &status)
    }

    fn status_in(&self, cached: &CachedState) -> Status {
        let stored = cached.backups.get(self.name.as_str()).filter(|status| status.of == self.identity);
        let status =
            stored.map_or_else(|| Status { of: self.identity.clone(), ..Status::default() }, |status| Status::clone(status));
        Status { log: status.log.filter(|_| self.spec.ships_log()), ..status }
    }

    fn status(&self) -> Status {
        self.status_in(&self.cluster().cached())
    }

    fn series(&self) -> Series {
        let cluster = self.cluster_state().cluster.map(|cluster| cluster.created).unwrap_or_default();
        Series { cluster, backup: self.name.to_string(), subject: self.spec.subject.to_string() }
    }

    fn set_activity(&self, activity: String) {
        if let Some(ctx) = &self.operation {
            ctx.progress(OperationProgress::message(activity));
        }
    }

    fn access(&self) -> Result<Access> {
        let open = |secret: &Secret| {
            admit::secret_values::decrypt_text(secret.sealed.as_deref().unwrap_or_default(), self.cluster().keys())
        };
        Ok(Access {
            repository: self.spec.to.clone(),
            passphrase: open(&self.spec.passphrase)?,
            credentials: self.spec.credentials.as_ref().map(open).transpose()?,
            known_hosts: self.spec.known_hosts.clone(),
            s3_region: self.spec.s3_region.clone(),
            s3_lookup: self.spec.s3_lookup,
        })
    }

    /// Reloads the backup with the secrets that are stored now. A key rotation during a long operation makes the old ones
    /// unreadable.
    fn reload(&self) -> Result<Self> {
        self.backups.find(&self.cluster_state(), &self.name)
    }

    /// Returns the first of these servers that is alive, or else the manager's own server.
    fn first_alive(&self, wanted: impl IntoIterator<Item = Name>) -> Name {
        let state = self.cluster_state();
        wanted
            .into_iter()
            .find(|server| state.liveness(server) == Liveness::Alive)
            .unwrap_or_else(|| self.cluster().server().clone())
    }

    /// Returns the server that writes the last restic snapshot of a run.
    fn lead_server(&self, servers: &[Name]) -> Name {
        match self.spec.subject {
            Subject::Cluster => self.cluster().server().clone(),
            _ if servers.len() == 1 => servers[0].clone(),
            _ => self.first_alive(servers.to_vec()),
        }
    }

    /// Returns a server that can probably reach the repository.
    fn reader_server(&self) -> Name {
        let servers = contents::servers(&self.cluster_state(), &self.spec.subject).unwrap_or_default();
        self.first_alive(self.status().server.into_iter().chain([self.lead_server(&servers)]))
    }

    /// Lists the restore points of the object that this backup saves, oldest first, including those that other backups or
    /// clusters created.
    async fn points(&self) -> Result<Vec<Point>> {
        let saved = Session::open(self, &self.reader_server()).await?.list().await?;
        let (mut points, held) = (Point::from_snapshots(&saved), self.status().held);
        let damage = self.damage();
        points.iter_mut().for_each(|point| point.damaged = damage.affects_point(point));
        points.retain(|point| point.series.subject == self.spec.subject.to_string());
        points.iter_mut().for_each(|point| point.held = held.iter().any(|hold| hold.point == point.id));
        let archive = Archive::new(&saved, &damage);
        points.iter_mut().for_each(|point| point.window = archive.window(point));
        Ok(points)
    }

    fn view(self, cached: &CachedState) -> BackupView {
        let (activity, status) = (self.backups.activity(cached, self.name.as_str()), self.status_in(cached));
        let next = (!self.spec.paused).then(|| plan::backup::next_run(&self.spec, &status).max(clock::now()));
        let metadata = cached.state.metadata_of(&ObjectRef::new(Kind::Backup, &self.name));
        let (name, Backup { subject, to, every, keep, keep_daily, keep_weekly, keep_monthly, .. }) = (self.name, self.spec);
        BackupView { name, subject, to, every, keep, keep_daily, keep_weekly, keep_monthly, next, activity, status, metadata }
    }
}
