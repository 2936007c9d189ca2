//! Decisions about the upkeep of a repository: whose locks are dead, what a check means, and which restore points may be removed.

use api::{
    ClusterState, Error, Name, Result, Timestamp,
    backup::{BackupForget, Findings, Point, RepositoryDamage, ResticSnapshot, Series, Status},
    cluster::server::Liveness,
};
use std::collections::BTreeSet;

/// What is known about the machine that has written a lock.
#[derive(Debug, PartialEq, Eq)]
pub enum LockHolder {
    /// It is a server that is lost, or that has been deleted.
    Dead,
    /// It may be one of these servers, on which restic can tell whether the lock's process still runs.
    Servers(Vec<Name>),
}

/// Identifies the machine with this host name. A deleted server is recognised by the snapshots that it has saved, unless it has
/// also saved some for another cluster or with restic alone.
pub fn lock_holder(state: &ClusterState, hostname: &str, snapshots: &[ResticSnapshot]) -> LockHolder {
    let all = state.servers.values();
    let named: Vec<_> = all.filter(|one| one.facts.hostname.as_deref().unwrap_or(one.name.as_str()) == hostname).collect();
    let is_dead = if named.is_empty() {
        let founded = state.cluster.as_ref().map(|cluster| cluster.created);
        let saved: Vec<_> = snapshots.iter().filter(|saved| saved.hostname == hostname).collect();
        !saved.is_empty()
            && saved.iter().all(|saved| saved.cluster().is_some_and(|cluster| Some(cluster) == founded))
            && state.servers.keys().all(|server| server.as_str() != hostname)
    } else {
        named.iter().all(|server| state.liveness(&server.name) == Liveness::Lost)
    };
    // A worker must not get the repository's passphrase by reporting another machine's host name.
    let trusted = named.iter().filter(|server| !server.worker && state.liveness(&server.name) == Liveness::Alive);
    if is_dead { LockHolder::Dead } else { LockHolder::Servers(trusted.map(|server| server.name.clone()).collect()) }
}

/// Returns what is known after a check of the repository. Data that a repair has already found to be lost needs no other repair.
pub fn after_check(known: &RepositoryDamage, findings: Option<&Findings>, now: Timestamp) -> RepositoryDamage {
    let (repair_due, snapshots) = match findings {
        None => (None, BTreeSet::new()),
        Some(found) if found.has_bad_files => (known.repair_due.or(Some(now)), known.snapshots.clone()),
        Some(found) => {
            let is_new = !found.snapshots.is_subset(&known.snapshots);
            (known.repair_due.or(is_new.then_some(now)), found.snapshots.clone())
        }
    };
    RepositoryDamage { updated: known.updated, repair_due, snapshots }
}

/// Returns a warning if snapshots that lack data are still in the repository. It names only the points of the backup's subject.
pub fn damage_warning(series: &Series, damage: &RepositoryDamage, snapshots: &[ResticSnapshot]) -> Option<String> {
    if !snapshots.iter().any(|saved| damage.affects(&saved.id)) {
        return None;
    }
    let points = Point::from_snapshots(snapshots);
    let own = points.iter().filter(|point| point.series.subject == series.subject && damage.affects_point(point));
    let (ids, name) = (own.map(|point| point.id.as_str()).collect::<Vec<_>>().join(" "), &series.backup);
    Some(if ids.is_empty() {
        "the repository has other damaged snapshots, and frees no space until they are removed".to_owned()
    } else {
        format!(
            "some restore points are damaged, and the repository frees no space until they expire; \
             to remove them now: roost backup forget {name} {ids}"
        )
    })
}

/// Returns the restore points that a request removes. `points` are those of the backup's subject, with their marks.
pub fn choose_points(series: &Series, status: &Status, points: &[Point], asked: &BackupForget) -> Result<Vec<Point>> {
    if asked.points.is_empty() {
        return Err(Error::usage("name at least one restore point"));
    }
    let ids: BTreeSet<&String> = asked.points.iter().collect();
    let chosen = ids.iter().map(|id| Point::find(points, id)).collect::<Result<Vec<_>>>()?;
    let is_intact = |point: &Point| point.series == *series && point.is_intact();
    let leaves_one = points.iter().any(|point| is_intact(point) && !ids.contains(&point.id));
    for point in chosen.iter().filter(|_| !asked.force) {
        let protections = [
            (point.series != *series, "was saved by another backup or cluster"),
            (point.held, "is held, because it is the last with the data of a volume"),
            (is_intact(point) && !leaves_one, "is among the last that are complete"),
            (is_intact(point) && status.proven_point.as_ref() == Some(&point.id), "is the last that was proven"),
        ];
        if let Some((_, why)) = protections.into_iter().find(|(applies, _)| *applies) {
            return Err(Error::conflict(format!("restore point {} {why}", point.id)).hint("add --force to remove it for good"));
        }
    }
    Ok(chosen)
}

/// Makes a backup's status stop referring to the `removed` restore points. `left` are the others, oldest first.
pub fn note_removal(status: &mut Status, series: &Series, removed: &[Point], left: &[Point]) {
    let is_removed = |id: &String| removed.iter().any(|point| point.id == *id);
    status.held.retain(|hold| !is_removed(&hold.point));
    if status.proven_point.as_ref().is_some_and(is_removed) {
        (status.proven, status.proven_point) = (None, None);
    }
    if removed.iter().any(|point| point.series == *series && Some(point.time) == status.saved) {
        let newest = left.iter().rfind(|point| point.series == *series && point.complete);
        (status.saved, status.size) = (newest.map(|point| point.time), newest.map(|point| point.size));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn series(backup: &str) -> Series {
        Series { cluster: Timestamp(1), backup: backup.into(), subject: "volume/data".into() }
    }

    /// Returns three points of the backup `own`, and then one of another backup. Their ids and times count from 1.
    fn points() -> Vec<Point> {
        let snapshot = |(time, backup): (u64, &str)| {
            let tags = [series(backup).tags(Timestamp(time)), vec![Point::closing_tag(1)]].concat();
            ResticSnapshot { id: format!("{time:08}"), hostname: "s1".into(), tags }
        };
        Point::from_snapshots(&[(1, "own"), (2, "own"), (3, "own"), (4, "other")].map(snapshot))
    }

    #[test]
    fn only_force_removes_a_protected_point() {
        let (mut points, status) = (points(), Status { proven_point: Some("00000003".into()), ..Status::default() });
        points[0].held = true;
        let choose = |points: &[Point], times: &[u64], force| {
            let asked = BackupForget { points: times.iter().map(|time| format!("{time:08}")).collect(), force };
            choose_points(&series("own"), &status, points, &asked).map(|chosen| chosen.len()).map_err(|error| error.message)
        };
        assert_eq!(choose(&points, &[2, 2], false), Ok(1));
        for (time, why) in [(1, "is held"), (3, "last that was proven"), (4, "another backup")] {
            assert!(choose(&points, &[time], false).unwrap_err().contains(why), "{why}");
            assert_eq!(choose(&points, &[time], true), Ok(1));
        }
        assert!(choose(&points, &[], true).is_err() && choose(&points, &[2, 5], true).is_err());
        points[0].complete = false;
        points[2].damaged = true;
        assert!(choose(&points, &[2], false).unwrap_err().contains("last that are complete"));
        assert_eq!(choose(&points, &[3], false), Ok(1));
    }

    #[test]
    fn the_status_falls_back_to_the_newest_point_that_is_left() {
        let (mut left, proven_point) = (points(), Some("00000003".to_owned()));
        let mut status = Status { saved: Some(Timestamp(3)), proven: Some(Timestamp(3)), proven_point, ..Status::default() };
        let removed = [left.remove(2)];
        note_removal(&mut status, &series("own"), &removed, &left);
        assert_eq!((status.saved, status.proven, status.proven_point), (Some(Timestamp(2)), None, None));
    }

    #[test]
    fn only_new_damage_asks_for_a_repair() {
        let ids = |ids: &[&str]| ids.iter().map(|id| (*id).to_owned()).collect::<BTreeSet<_>>();
        let known = RepositoryDamage { snapshots: ids(&["a", "b"]), ..RepositoryDamage::default() };
        let due = |known: &RepositoryDamage, has_bad_files, lacking: &[&str]| {
            let findings = Findings { has_bad_files, snapshots: ids(lacking), details: Vec::new() };
            after_check(known, Some(&findings), Timestamp(9)).repair_due
        };
        assert_eq!(due(&known, false, &["a"]), None);
        assert_eq!([due(&known, false, &["a", "c"]), due(&known, true, &[])], [Some(Timestamp(9)); 2]);
        let waiting = RepositoryDamage { repair_due: Some(Timestamp(5)), ..known };
        assert_eq!([due(&waiting, false, &["a"]), due(&waiting, true, &[])], [Some(Timestamp(5)); 2]);
        assert_eq!(after_check(&waiting, None, Timestamp(9)), RepositoryDamage::default());
    }
}
