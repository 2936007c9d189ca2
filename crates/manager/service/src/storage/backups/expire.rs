//! Removes expired restore points, and releases held ones. A point is held, and does not expire, when it is the last one with a
//! volume's data.

use super::{BackupContext, Completion, locks, session::Session};
use api::{
    Error, Result,
    backup::{Hold, ResticSnapshot, Series, VolumeStats, session::Task},
};
use base::sync::IgnorePoison as _;
use cluster::{Transaction, clock};
use plan::backup::{
    maintenance, omitted,
    retention::{Expiry, Retention},
};
use std::sync::Mutex;

/// The maximum number of held (non-expiring) restore points listed in a backup's status, whose size is limited. Older ones are
/// still held.
const HOLDS_MAX: usize = 200;

/// The snapshots that the latest run listed when it had saved its data, and the id of its operation.
#[derive(Default)]
pub struct LastListing(Mutex<Option<(String, Vec<ResticSnapshot>)>>);

impl LastListing {
    pub fn set(&self, job: &BackupContext, listed: Vec<ResticSnapshot>) {
        *self.0.lock().ignore_poison() = job.operation.as_ref().map(|operation| (operation.id().to_owned(), listed));
    }

    /// Returns the list if it is from this operation, and has all that retention needs.
    fn take(&self, job: &BackupContext) -> Option<Vec<ResticSnapshot>> {
        let (operation, series) = (job.operation.as_ref()?.id(), job.series());
        let (_, listed) = self.0.lock().ignore_poison().take_if(|(id, _)| id == operation)?;
        (!listed.iter().any(|saved| lacks_volume_tags(saved, &series))).then_some(listed)
    }
}

pub async fn run(job: &BackupContext) -> Result<Completion> {
    // The run's own list can show that nothing expires. Snapshots are removed only on the evidence of a new list.
    let expected = job.backups.last_listing.take(job).map(|listed| apply_retention(job, &listed)).transpose()?;
    if let Some(Expiry { held, .. }) = expected.filter(|expiry| expiry.expired.is_empty()) {
        return Ok(Completion { summary: String::new(), warnings: record_holds(job, held).await? });
    }
    let mut session = Session::open(job, &job.reader_server()).await?;
    let Expiry { expired, held } = apply_retention(job, &list_with_volume_tags(&mut session).await?)?;
    let warnings = record_holds(job, held).await?;
    if expired.is_empty() {
        return Ok(Completion { summary: String::new(), warnings });
    }
    locks::remove_dead(job).await;
    session.set_activity("removing expired restore points");
    let warnings = [warnings, forget(&mut session, expired).await?].concat();
    Ok(Completion { summary: "removed expired restore points".to_owned(), warnings })
}

/// Removes snapshots and unused data, and returns the warnings. restic keeps all data while a snapshot is damaged. That is only a
/// warning, because the user may still want the intact parts of that snapshot.
pub async fn forget(session: &mut Session, snapshots: Vec<String>) -> Result<Vec<String>> {
    let Err(error) = session.task::<()>(Task::Forget(snapshots.clone())).await else { return Ok(Vec::new()) };
    let damage = session.job.damage();
    if damage.snapshots.is_empty() {
        return Err(error);
    }
    let left = session.list().await?;
    let are_gone = left.iter().all(|saved| !snapshots.contains(&saved.id));
    let warning = maintenance::damage_warning(&session.job.series(), &damage, &left).filter(|_| are_gone);
    warning.map(|warning| vec![warning]).ok_or(error)
}

pub fn apply_retention(job: &BackupContext, saved: &[ResticSnapshot]) -> Result<Expiry> {
    let status = job.status_with_damage();
    Ok(Retention { series: &job.series(), spec: &job.reload()?.spec, status: &status, now: clock::now() }.apply(saved))
}

/// Stores the newest holds in the backup's status, and returns their warnings.
async fn record_holds(job: &BackupContext, mut held: Vec<Hold>) -> Result<Vec<String>> {
    held.drain(..held.len().saturating_sub(HOLDS_MAX));
    job.update_status(|status| status.held.clone_from(&held)).await?;
    Ok(omitted::truncate(held.iter().rev().map(|hold| hold.warning(&job.name)).collect()))
}

fn lacks_volume_tags(saved: &ResticSnapshot, series: &Series) -> bool {
    saved.run().is_some_and(|(_, own)| own == *series) && VolumeStats::from_snapshot(saved).is_none()
}

/// Lists the repository's restic snapshots. Those of earlier releases have no tags that name their volumes, so these tags are
/// filled in from each snapshot's index.
pub async fn list_with_volume_tags(session: &mut Session) -> Result<Vec<ResticSnapshot>> {
    let (mut all, series) = (session.list().await?, session.job.series());
    for saved in &mut all {
        if lacks_volume_tags(saved, &series) {
            let volumes: Vec<VolumeStats> = session.quick_task(Task::Stats(saved.id.clone())).await?;
            saved.tags.extend(VolumeStats::tags(&volumes));
        }
    }
    Ok(all)
}

/// Releases the restore points that are held because they are the last with a volume's data, so that they expire like any others.
pub fn stage_release(txn: &mut Transaction, job: &BackupContext) -> Result<()> {
    let cached = txn.cached();
    // A backup run in progress may put a hold on another restore point, which the user has not seen.
    if let Some(activity) = job.backups.activity(&cached, job.name.as_str()) {
        return Err(Error::conflict(format!("backup {} is busy: {activity}", job.name)).hint("try again afterwards"));
    }
    let held = job.status_in(&cached).held;
    let Some(newest) = held.iter().map(|hold| hold.time).max() else {
        txn.note(format!("backup {} holds no restore point", job.name));
        return Ok(());
    };
    txn.notes(held.iter().map(|hold| {
        format!("release restore point {}, the last with that data of volume {} on {}", hold.point, hold.volume, hold.server)
    }));
    job.stage_status(txn, |status| {
        status.released = status.released.max(Some(newest));
        status.held.clear();
    })
}
