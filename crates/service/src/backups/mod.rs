//! Backups: the manager schedules them and drives each step, while agents and their workers move the data.
//!
//! Each backup, and each repository, runs one operation at a time. Only outcomes are stored. An interrupted operation leaves no
//! restore point and is still due afterwards.

mod definitions;
pub mod expire;
mod instance;
pub mod metrics;
mod operations;
pub mod recover;
pub mod restore;
mod save;
pub mod schedule;
mod session;
mod verify;

pub use operations::Operations;

use crate::{Control, admit, state_cache::CachedState};
use api::{
    ClusterState, Error, Name, Result,
    backup::{
        BackupView, Point, Series, Status, Subject,
        session::{Access, Task},
    },
    cluster::server::Liveness,
    resource::{Backup, Kind, Record, Secret, Spec},
};
use plan::backup::contents;
use session::Session;

/// A backup's definition as it was when an operation started: a run, a proof (test restore), a prune or a restore.
#[derive(Clone)]
pub struct BackupContext {
    control: Control,
    name: Name,
    spec: Backup,
    /// Identifies the backup that a stored status belongs to. See [`Status::of`].
    identity: String,
}

/// The result of a successful backup operation.
#[derive(Default)]
pub struct Completion {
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
    /// Returns `None` if the record is not a backup.
    fn from_record(control: &Control, record: &Record) -> Option<Self> {
        let Spec::Backup(spec) = &record.spec else { return None };
        let identity = format!("{} {} {}", record.created.0, spec.subject, spec.to);
        Some(Self { control: control.clone(), name: record.name.clone(), spec: spec.clone(), identity })
    }

    /// Finds the backup with this name.
    pub fn find(control: &Control, state: &ClusterState, name: &Name) -> Result<Self> {
        let found = state.records.get(Kind::Backup, name).and_then(|record| Self::from_record(control, record));
        found.ok_or_else(|| admit::references::no_resource(state, Kind::Backup, name))
    }

    fn all(control: &Control) -> Vec<Self> {
        control
            .cache
            .current()
            .state
            .records
            .of_kind(Kind::Backup)
            .filter_map(|record| Self::from_record(control, record))
            .collect()
    }

    fn cluster_state(&self) -> ClusterState {
        self.control.cache.current().state
    }

    fn status_in(&self, cached: &CachedState) -> Status {
        let stored = cached.backups.get(self.name.as_str()).filter(|status| status.of == self.identity);
        stored.map_or_else(|| Status { of: self.identity.clone(), ..Status::default() }, |status| Status::clone(status))
    }

    fn status(&self) -> Status {
        self.status_in(&self.control.cache.current())
    }

    fn series(&self) -> Series {
        let cluster = self.cluster_state().cluster.map(|cluster| cluster.created).unwrap_or_default();
        Series { cluster, backup: self.name.to_string(), subject: self.spec.subject.to_string() }
    }

    fn set_activity(&self, activity: String) {
        self.control.backups.set_activity(&self.name, activity);
    }

    fn access(&self) -> Result<Access> {
        let open = |secret: &Secret| {
            admit::secret_values::decrypt_text(secret.sealed.as_deref().unwrap_or_default(), &self.control.secrets)
        };
        Ok(Access {
            repository: self.spec.to.clone(),
            passphrase: open(&self.spec.passphrase)?,
            credentials: self.spec.credentials.as_ref().map(open).transpose()?,
            known_hosts: self.spec.known_hosts.clone(),
        })
    }

    /// Reloads the backup with the secrets that are stored now. A key rotation during a long operation makes the old ones
    /// unreadable.
    fn reload(&self) -> Result<Self> {
        Self::find(&self.control, &self.cluster_state(), &self.name)
    }

    /// Returns the first of these servers that is alive, or else the manager's own server.
    fn first_alive(&self, wanted: impl IntoIterator<Item = Name>) -> Name {
        let state = self.cluster_state();
        wanted.into_iter().find(|server| state.liveness(server) == Liveness::Alive).unwrap_or_else(|| self.control.server.clone())
    }

    /// Returns the server that writes the last restic snapshot of a run.
    fn lead_server(&self, servers: &[Name]) -> Name {
        match self.spec.subject {
            Subject::Cluster => self.control.server.clone(),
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
    pub async fn points(&self, server: Option<Name>) -> Result<Vec<Point>> {
        let saved = Session::open(self, &server.unwrap_or_else(|| self.reader_server())).await?.list().await?;
        let (mut points, held) = (Point::from_snapshots(&saved), self.status().held);
        points.retain(|point| point.series.subject == self.spec.subject.to_string());
        points.iter_mut().for_each(|point| point.held = held.iter().any(|hold| hold.point == point.id));
        Ok(points)
    }

    fn view(self) -> BackupView {
        // Read the activity before the status, because an operation stores its outcome before it clears its activity.
        let (activity, status) = (self.control.backups.activity(self.name.as_str()), self.status());
        let next = (!self.spec.paused).then(|| plan::backup::next_run(&self.spec, &status).max(crate::clock::now()));
        let Backup { subject, to, every, keep, keep_daily, keep_weekly, keep_monthly, .. } = self.spec;
        BackupView { name: self.name, subject, to, every, keep, keep_daily, keep_weekly, keep_monthly, next, activity, status }
    }
}

/// Returns the API view of every backup.
pub fn views(control: &Control) -> Vec<BackupView> {
    BackupContext::all(control).into_iter().map(BackupContext::view).collect()
}

/// Rejects a backup if the object to save is missing or the repository cannot be opened. For a new backup, creates the
/// repository.
pub async fn check_and_init(control: &Control, state: &ClusterState, record: &Record, dry_run: bool) -> Result<()> {
    let Some(job) = BackupContext::from_record(control, record) else { return Ok(()) };
    let (access, before) = (job.access()?, BackupContext::find(control, state, &record.name).ok());
    let is_new = before.as_ref().is_none_or(|before| before.identity != job.identity);
    // A paused backup may exist only to restore an object that is gone.
    if is_new && !job.spec.paused {
        contents::servers(state, &job.spec.subject)?;
    }
    if dry_run || before.is_some_and(|before| before.access().is_ok_and(|known| known == access)) {
        return Ok(());
    }
    let mut session = Session::open_with_access(&job, &job.reader_server(), &access).await?;
    let opened = if is_new { session.quick_task(Task::Create).await } else { session.list().await.map(drop) };
    // Report the failure as an error in the request, not in the manager.
    opened.map_err(|error| if error.kind == api::Kind::Failed { Error { kind: api::Kind::Usage, ..error } } else { error })
}
