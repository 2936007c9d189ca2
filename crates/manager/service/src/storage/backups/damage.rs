//! Checks and repairs a repository, and keeps the record of its damage in the backups' statuses.

use super::{BackupContext, Completion, session::Session};
use api::{
    Error, Result, Timestamp,
    backup::{
        Findings, Location, Repaired, RepositoryDamage, Status,
        session::{Order, Task},
    },
    project::ProjectScope,
};
use cluster::clock;
use plan::backup::{maintenance, omitted};

impl BackupContext {
    /// Returns the newest record of damage among the backups that use this repository.
    pub(super) fn damage(&self) -> RepositoryDamage {
        let cached = self.cluster().cached();
        let all = self.backups.in_scope(&cached.state, ProjectScope::All);
        let sharing = all.iter().filter(|other| other.spec.to.trim_end_matches('/') == self.spec.to.trim_end_matches('/'));
        // Each server may have its own directory of this name, and a check of one says nothing about another.
        let is_directory = matches!(Location::parse(&self.spec.to), Ok(Location::Directory(_)));
        let server = self.status_in(&cached).server.filter(|_| is_directory);
        let statuses = sharing.map(|other| other.status_in(&cached)).filter(|status| server.is_none() || status.server == server);
        statuses.filter_map(|status| status.damage).max_by_key(|damage| damage.updated).unwrap_or_default()
    }

    /// Whether any backup ships a database's log to this backup's repository.
    fn receives_log(&self) -> bool {
        let all = self.backups.in_scope(&self.cluster_state(), ProjectScope::All);
        all.iter().any(|other| other.spec.to == self.spec.to && other.spec.ships_log())
    }

    /// Returns the backup's status, with the damage that any backup has found in its repository.
    pub(super) fn status_with_damage(&self) -> Status {
        Status { damage: Some(self.damage()), ..self.status() }
    }

    /// Stores the record of damage, if it has changed.
    pub(super) async fn record_damage(&self, damage: RepositoryDamage) -> Result<()> {
        let known = self.damage();
        if damage.repair_due == known.repair_due && damage.snapshots == known.snapshots {
            return Ok(());
        }
        // The new record must be the newest, even if the clock has gone back.
        let damage = RepositoryDamage { updated: clock::now().max(Timestamp(known.updated.0 + 1)), ..damage };
        self.update_status(|status| status.damage = Some(damage.clone())).await
    }
}

/// Reads and verifies the whole repository. Fails if it needs a repair, which the next run then makes.
pub async fn check(session: &mut Session) -> Result<()> {
    session.set_activity("checking the repository");
    let job = session.job.clone();
    // Logs are shipped meanwhile. A check that finds damage takes restic's lock, and fails if a shipment has one.
    let findings: Option<Findings> = match session.order(Order::Task(Task::Check)).await {
        Err(_) if job.receives_log() => session.task(Task::Check).await?,
        checked => checked?,
    };
    let damage = maintenance::after_check(&job.damage(), findings.as_ref(), clock::now());
    let needs_repair = damage.repair_due.is_some();
    job.record_damage(damage).await?;
    if !needs_repair {
        return Ok(());
    }
    let error = Error::failed(format!("on {}: the repository {} fails its check", session.server, job.spec.to))
        .hint(format!("the next run repairs it, and saves the lost data again; to start it now: roost backup run {}", job.name));
    Err(Error { details: findings.unwrap_or_default().details, ..error })
}

/// Repairs the repository. The warnings name the files that were corrupt.
pub async fn repair(job: &BackupContext) -> Result<Completion> {
    let mut session = Session::open(job, &job.reader_server()).await?;
    let Repaired { changes, snapshots } = session.task(Task::Repair).await?;
    session.close().await;
    let summary = match snapshots.len() {
        0 => "repaired the repository: no snapshot lacks data".to_owned(),
        count => format!("repaired the repository: {count} of its snapshots lack data, which the next run may bring back"),
    };
    job.record_damage(RepositoryDamage { snapshots, ..RepositoryDamage::default() }).await?;
    Ok(Completion { summary, warnings: omitted::truncate(changes) })
}

/// Repairs the repository if damage has been found, and returns the warnings. A failure does not keep a run from saving what it
/// can, and the run's proof then fails.
pub async fn repair_if_due(job: &BackupContext) -> Vec<String> {
    if job.damage().repair_due.is_none() {
        return Vec::new();
    }
    match repair(job).await {
        Ok(completion) => completion.warnings,
        Err(error) => {
            vec![format!("the repository is not repaired: {}", [vec![error.message], error.details].concat().join("; "))]
        }
    }
}
