//! Decides which snapshots of a backup have expired.
//!
//! The rules by count and by period match those of `restic forget`. A restore point with the last copy of a volume's data is kept
//! as well (see [`super::hold`]).

use super::{
    hold::{self, Finding, Inventory},
    log::Archive,
};
use api::{
    Timestamp,
    backup::{Hold, Period, Point, ResticSnapshot, Series, Status},
    resource::Backup,
};
use std::collections::BTreeSet;

/// The result of applying the retention rules.
#[derive(Debug)]
pub struct Expiry {
    /// The ids of the snapshots to remove.
    pub expired: Vec<String>,
    /// The holds, oldest first. Each keeps a restore point that has the last copy of a volume's data.
    pub held: Vec<Hold>,
}

/// The inputs of the retention rules, other than the snapshots themselves.
#[derive(Clone, Copy)]
pub struct Retention<'a> {
    /// Identifies the snapshots of this backup and cluster. No other snapshot expires.
    pub series: &'a Series,
    /// The backup's spec, which sets how many restore points to keep.
    pub spec: &'a Backup,
    /// The backup's status, which records the restore point that last passed a test restore, and the holds that were released.
    pub status: &'a Status,
    /// The current time. Restore points with a later time were created with a wrong clock. They are kept and do not count towards
    /// the limits.
    pub now: Timestamp,
}

impl Retention<'_> {
    /// Applies the retention rules. An incomplete or damaged restore point never causes an intact one to expire, and the one
    /// that last passed a test restore is always kept.
    pub fn apply(self, snapshots: &[ResticSnapshot]) -> Expiry {
        let own = Point::from_snapshots(snapshots).into_iter().filter(|point| point.series == *self.series);
        let (points, future): (Vec<_>, Vec<_>) = own.partition(|point| point.time <= self.now);
        let is_damaged = |point: &Point| self.status.damage.as_ref().is_some_and(|damage| damage.affects_point(point));
        let complete: Vec<_> =
            points.iter().rev().filter(|point| point.complete && !is_damaged(point)).map(|point| point.time).collect();
        let mut kept = retained_by_policy(&complete, self.spec);
        let proven = points.iter().filter(|point| self.status.proven_point.as_ref() == Some(&point.id));
        kept.extend(points.iter().rev().take(self.spec.keep as usize).chain(proven).chain(&future).map(|point| point.time));
        let inventories: Vec<_> = points.iter().map(|point| Inventory::new(point, snapshots)).collect();
        let findings = self.findings(&inventories);
        kept.extend(findings.iter().map(|finding| finding.hold.time));
        keep_witnesses(&mut kept, &inventories, &findings);
        let is_expired =
            |saved: &&ResticSnapshot| saved.run().is_some_and(|(time, own)| own == *self.series && !kept.contains(&time));
        // Points that are kept for their day, week or month, or are held, keep no log.
        let oldest = complete.iter().take(self.spec.keep as usize).min().copied();
        let log = Archive::new(snapshots, &self.status.damage.clone().unwrap_or_default()).expired(self.series, oldest);
        Expiry {
            expired: snapshots.iter().filter(is_expired).map(|saved| saved.id.clone()).chain(log).collect(),
            held: findings.into_iter().map(|finding| finding.hold).collect(),
        }
    }

    fn findings<'p>(self, inventories: &[Inventory<'p>]) -> Vec<Finding<'p>> {
        let mut all = hold::find_losses(&inventories.iter().collect::<Vec<_>>());
        all.retain(|Finding { hold, .. }| Some(hold.time) > self.status.released && hold.until.is_none_or(|end| end > self.now));
        let holds: Vec<_> = all.iter().map(|finding| finding.hold.clone()).collect();
        all.retain(|finding| !hold::is_superseded(&finding.hold, &holds));
        all
    }
}

/// Adds to `kept` each restore point that is the only remaining evidence of a data loss, such as the one that shows a volume
/// empty before it filled up again. Losses are detected afresh in every run, so without that evidence the restore point with the
/// lost data would expire.
fn keep_witnesses(kept: &mut BTreeSet<Timestamp>, inventories: &[Inventory<'_>], findings: &[Finding<'_>]) {
    // Each iteration except the last adds one finding's witness to `kept`, so the number of findings bounds the loop.
    for _ in findings {
        let remaining = hold::find_losses(&inventories.iter().filter(|one| kept.contains(&one.point.time)).collect::<Vec<_>>());
        let is_forgotten = |finding: &&Finding<'_>| {
            !kept.contains(&finding.witness.time) && remaining.iter().all(|other| other.hold != finding.hold)
        };
        let Some(forgotten) = findings.iter().find(is_forgotten) else { return };
        kept.insert(forgotten.witness.time);
    }
}

/// Returns the times of the restore points that the backup's `keep*` settings retain. `times` is ordered newest first.
///
/// A setting of N keeps the newest restore point in each of the last N periods, such as days, that have one. If fewer than N
/// periods have one, the oldest restore point is kept too.
fn retained_by_policy(times: &[Timestamp], spec: &Backup) -> BTreeSet<Timestamp> {
    let mut kept: BTreeSet<_> = times.iter().copied().take(spec.keep as usize).collect();
    for (period, count) in [(Period::Day, spec.keep_daily), (Period::Week, spec.keep_weekly), (Period::Month, spec.keep_monthly)]
    {
        let periods = times.chunk_by(|newer, older| period.number(*newer) == period.number(*older));
        kept.extend(periods.filter_map(<[_]>::first).chain(times.last()).take(count as usize));
    }
    kept
}

#[cfg(test)]
mod tests;
