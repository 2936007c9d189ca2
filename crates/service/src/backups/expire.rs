//! Removes expired restore points, and releases held ones. A point is held, and does not expire, when it is the last one with a
//! volume's data.

use super::{BackupContext, Completion, session::Session};
use api::{
    Error, Result,
    backup::{ResticSnapshot, VolumeStats, session::Task},
};
use cluster::{Transaction, clock};
use plan::backup::{
    omitted,
    retention::{Expiry, Retention},
};

/// The maximum number of held (non-expiring) restore points listed in a backup's status, whose size is limited. Older ones are
/// still held.
const HOLDS_MAX: usize = 200;

pub async fn run(job: &BackupContext) -> Result<Completion> {
    let mut session = Session::open(job, &job.reader_server()).await?;
    let (saved, series, spec) = (list_with_volume_tags(&mut session).await?, job.series(), job.reload()?.spec);
    let retention = Retention { series: &series, spec: &spec, status: &job.status(), now: clock::now() };
    let Expiry { expired, mut held } = retention.apply(&saved);
    held.drain(..held.len().saturating_sub(HOLDS_MAX));
    job.update_status(|status| status.held.clone_from(&held)).await?;
    let warnings = omitted::truncate(held.iter().rev().map(|hold| hold.warning(&job.name)).collect());
    if expired.is_empty() {
        return Ok(Completion { summary: String::new(), warnings });
    }
    session.set_activity("removing expired restore points");
    session.task::<()>(Task::Forget(expired)).await?;
    Ok(Completion { summary: "removed expired restore points".to_owned(), warnings })
}

/// Lists the repository's restic snapshots. Those of earlier releases have no tags that name their volumes, so these tags are
/// filled in from each snapshot's index.
async fn list_with_volume_tags(session: &mut Session) -> Result<Vec<ResticSnapshot>> {
    let (mut all, series) = (session.list().await?, session.job.series());
    for saved in &mut all {
        if saved.run().is_some_and(|(_, own)| own == series) && VolumeStats::from_snapshot(saved).is_none() {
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
