//! Restores a database to a point in time: chooses the restore point, and creates the instance of a copy.

use crate::{
    state::records,
    storage::{
        backups::{BackupContext, work::Work},
        database_volumes,
    },
};
use api::{
    ClusterState, Error, Name, Result, Timestamp,
    backup::{Point, ResticSnapshot, Subject, log::Moment},
    object::{ObjectKind, ObjectRef},
    resource::{
        Db, Kind, Record, Spec,
        db::{DbTls, Failover},
    },
};
use operation::Context;
use plan::backup::{contents::database, log::Archive};
use serde::{Deserialize, Serialize};

/// Returns the time that a moment names, or `None` for the end of the log. The log is shipped first if it ends before that time.
pub async fn resolve(job: &BackupContext, moment: Moment) -> Result<Option<Timestamp>> {
    let at = match moment {
        Moment::Time(at) => Some(at),
        Moment::Latest => None,
        Moment::Deployment(revision) => Some(deployment(job, revision)?),
    };
    if job.status().log.is_some_and(|log| at.is_none_or(|at| at > log.until)) {
        job.ship_log().await;
    }
    Ok(at)
}

/// Returns when a revision of the stack that owns the backup's database was applied.
fn deployment(job: &BackupContext, revision: Option<u32>) -> Result<Timestamp> {
    let (cached, db) = (job.cluster().cached(), job.spec.subject.name());
    let metadata = cached.state.metadata.get(&ObjectRef::new(Kind::Db, db).path());
    let owner = metadata.and_then(|metadata| metadata.owner.as_ref()).filter(|owner| owner.kind == ObjectKind::Stack);
    let stack = owner.and_then(ObjectRef::parsed_name).and_then(|name| cached.stacks.get(&name));
    let stack = stack.ok_or_else(|| Error::not_found(format!("{db} belongs to no stack or application: use --at")))?;
    let found = match revision {
        Some(number) => stack.find_revision(number),
        None => stack.history.iter().rfind(|one| one.restores.is_none()),
    };
    let missing = || Error::not_found(format!("stack {} does not keep that revision: use --at", stack.name));
    found.map(|revision| revision.applied).ok_or_else(missing)
}

/// Chooses the restore point for a time that [`resolve`] has returned. Also returns the second at which the replay stops.
pub fn choose(
    job: &BackupContext,
    snapshots: &[ResticSnapshot],
    at: Option<Timestamp>,
    id: Option<&str>,
) -> Result<(Point, Timestamp)> {
    let (damage, subject) = (job.damage(), job.spec.subject.to_string());
    let archive = Archive::new(snapshots, &damage);
    let has_window = |point: &Point| point.series.subject == subject && archive.window(point).is_some();
    if matches!(job.spec.subject, Subject::Db(_))
        && !job.spec.continuous
        && !Point::from_snapshots(snapshots).iter().any(has_window)
    {
        let name = &job.name;
        return Err(Error::not_found(format!("backup {name} is not continuous, so it has only its restore points"))
            .detail("without --at or --before-deployment, the newest point is restored")
            .hint(format!("to restore to any second from now on: roost backup set {name} --continuous")));
    }
    archive.choose(&subject, at, id)
}

/// The new instance that a restore creates beside its original.
#[derive(Serialize, Deserialize)]
pub struct NewInstance {
    original: Name,
    name: Name,
    server: Name,
}

impl NewInstance {
    /// Returns the instance to create, if the original exists and the target does not. Fails if it would not be admitted.
    pub fn plan(job: &BackupContext, target: &Subject, server: &Name) -> Result<Option<Self>> {
        let (state, Subject::Db(original), Subject::Db(name)) = (job.cluster_state(), &job.spec.subject, target) else {
            return Ok(None);
        };
        if database(&state, original).is_none() || database(&state, name).is_some() {
            return Ok(None);
        }
        let new = Self { original: original.clone(), name: name.clone(), server: server.clone() };
        new.record(job, &state).map(|_| Some(new))
    }

    /// Returns the admitted record. It has the original's image, settings, users and clients, but no replica and no ports.
    fn record(&self, job: &BackupContext, state: &ClusterState) -> Result<Record> {
        let original =
            database(state, &self.original).ok_or_else(|| admit::references::no_resource(state, Kind::Db, &self.original))?;
        let tls = DbTls { mode: original.tls.mode, ..DbTls::default() };
        let alone = Db { replica: None, failover: Failover::Manual, ..original.clone() };
        let mut db = Db { server: self.server.clone(), publish: Vec::new(), stopped: false, tls, ..alone };
        db.users.values_mut().for_each(|account| account.unseen = false);
        let before = state.records.get(Kind::Db, &self.name).map(AsRef::as_ref);
        records::admit_record(job.cluster(), state, records::next_version(before, &self.name, Spec::from(db), Some(0))?)
    }

    /// Creates the instance on its restored volume, and waits until it has replayed the log.
    pub async fn create(&self, job: &BackupContext, ctx: &Context<Work>) -> Result<()> {
        let created = ctx.transact(|txn, work| {
            if work.restored.is_complete {
                return Ok(());
            }
            let record = self.record(job, &txn.state())?;
            admit::resource_rights::check(&txn.state(), txn.actor(), &self.name, &record.spec)?;
            (work.restored.created, work.restored.is_complete) = (Some(txn.now()), true);
            txn.put(&record)?;
            database_volumes::stage_forget(txn, &self.name)
        });
        created.await?;
        job.set_activity(format!("{}: replaying the log", self.server));
        job.cluster().wait_for(|cached| self.outcome(&cached.state)).await
    }

    /// Returns `None` while the instance is starting.
    fn outcome(&self, state: &ClusterState) -> Option<Result<()>> {
        if database(state, &self.name).is_none_or(|db| db.stopped) {
            return Some(Err(Error::failed(format!("{} was stopped or deleted during its replay", self.name))));
        }
        let at = state.container_plans.get(&self.name)?.placement.as_ref()?;
        if state.is_ready(at) {
            return Some(Ok(()));
        }
        let report = state.report_of(at).filter(|report| report.exit_code.is_some_and(|code| code != 0))?;
        Some(Err(Error { details: report.last_lines.clone(), ..Error::failed(format!("{} does not start", self.name)) }))
    }
}

/// Returns what the user must do before a restored volume replays its log.
pub fn next_step(state: &ClusterState, target: &Subject, server: &Name) -> Option<String> {
    let Subject::Db(name) = target else { return None };
    Some(match database(state, name) {
        Some(_) => format!("{name} replays the log when it starts: roost db start {name}"),
        None => format!("add a database {name} of the same engine and version on {server}; it replays the log when it starts"),
    })
}
