//! Decisions about backups: when one is due, and which snapshots have expired.

pub mod copy;
pub mod gather;
pub mod survey;

use api::{
    Span, Timestamp,
    backup::{Outcome, Point, Saved, Series, Status},
    noun::Backup,
};

/// A failed run is repeated after this time, unless the schedule is sooner.
const RETRY: Span = Span::seconds(900);

/// When the next run is due. Runs that were missed are made up for by one.
pub fn next_run(spec: &Backup, status: &Status) -> Timestamp {
    match &status.run {
        None => Timestamp(0),
        Some(Outcome { at, took, error: Some(_), .. }) => at.after(*took).after(spec.every.min(RETRY)),
        Some(last) => last.at.after(spec.every),
    }
}

/// Whether the newest restore point should be proven now.
pub fn is_proof_due(spec: &Backup, status: &Status) -> bool {
    let is_after =
        |saved: Timestamp, last: &Outcome| saved > last.at && (last.error.is_some() || saved.since(last.at) >= spec.prove_every);
    status.saved.is_some_and(|saved| status.proof.as_ref().is_none_or(|last| is_after(saved, last)))
}

/// The snapshots of a series that are no longer needed. Incomplete points never displace complete ones, and the last proven one stays.
pub fn expired(snapshots: &[Saved], series: &Series, keep: u32, proven: Option<&str>) -> Vec<String> {
    let points: Vec<_> = Point::all(snapshots).into_iter().filter(|point| point.series == *series).rev().collect();
    let complete = points.iter().filter(|point| point.complete).take(keep as usize);
    let others = points.iter().take(keep as usize).chain(points.iter().filter(|point| Some(point.id.as_str()) == proven));
    let kept: Vec<_> = complete.chain(others).map(|point| point.time).collect();
    let is_expired = |saved: &&Saved| saved.run().is_some_and(|(time, own)| own == *series && !kept.contains(&time));
    snapshots.iter().filter(is_expired).map(|saved| saved.id.clone()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use api::{Error, backup::Subject};

    fn series(cluster: u64) -> Series {
        Series { cluster: Timestamp(cluster), backup: "b".into(), subject: "cluster".into() }
    }

    fn saved(cluster: u64, time: u64, parts: Option<usize>) -> Saved {
        let tags = series(cluster).tags(Timestamp(time)).into_iter().chain(parts.map(Point::closing_tag)).collect();
        Saved { id: format!("{time:08}"), hostname: format!("s{time}"), tags }
    }

    #[test]
    fn expiry_spares_what_is_foreign_proven_or_the_newest_complete() {
        let foreign = [Saved::default(), saved(2, 1, Some(1))];
        let own = [(2, Some(1)), (3, Some(1)), (4, Some(1)), (5, Some(2)), (6, Some(2)), (7, None)];
        let all = [&foreign[..], &own.map(|(time, parts)| saved(1, time, parts))].concat();
        assert_eq!(expired(&all, &series(1), 1, Some("00000002")), ["00000003", "00000005", "00000007"]);
    }

    #[test]
    fn failures_are_retried_before_the_schedule_says_so() {
        let spec = Backup { prove_every: Span(50), ..Backup::new(Subject::Cluster, "/b".into()) };
        let status = |error: Option<Error>, saved| {
            let last = Some(Outcome { at: Timestamp(10), error, ..Outcome::default() });
            Status { run: last.clone(), proof: last, saved: Some(Timestamp(saved)), ..Status::default() }
        };
        let failed = || Some(Error::failed("no"));
        assert_eq!(next_run(&spec, &status(None, 10)), Timestamp(10).after(spec.every));
        assert_eq!(next_run(&spec, &status(failed(), 10)), Timestamp(10).after(RETRY));
        let cases = [status(None, 59), status(None, 60), status(failed(), 9), status(failed(), 11)];
        assert_eq!(cases.map(|status| is_proof_due(&spec, &status)), [false, true, false, true]);
    }
}
