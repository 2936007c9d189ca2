//! Metrics of backups. The timestamp of something that never happened is 0, so that an alert on age also catches a backup that
//! never worked.

use api::backup::BackupView;
use std::collections::BTreeSet;
use wire::metrics::{Page, seconds};

pub fn write_metrics(page: &mut Page, BackupView { name, every, next, status, .. }: &BackupView) {
    let mut own = page.with_labels(&[("name", name.as_str())]);
    let (saved, proven) = (seconds(status.saved.unwrap_or_default()), seconds(status.proven.unwrap_or_default()));
    let took = status.run.as_ref().map_or(0.0, |run| run.took.duration().as_secs_f64());
    own.gauge("roost_backup_failing", "1 when the last run, proof or prune failed", status.failure().is_some());
    let held: BTreeSet<_> = status.held.iter().map(|hold| &hold.point).collect();
    own.gauge("roost_backup_held_points", "Restore points that are held because a volume lost its data", held.len() as f64);
    own.gauge("roost_backup_paused", "1 when the schedule is paused", next.is_none());
    own.gauge("roost_backup_interval_seconds", "Time between two runs", every.duration().as_secs_f64());
    own.gauge("roost_backup_duration_seconds", "How long the last run took", took);
    own.gauge("roost_backup_size_bytes", "Size of the newest restore point", status.size.unwrap_or_default().0 as f64);
    own.gauge("roost_backup_saved_timestamp_seconds", "Time of the newest complete restore point", saved);
    own.gauge("roost_backup_proven_timestamp_seconds", "When a proof last succeeded", proven);
}
