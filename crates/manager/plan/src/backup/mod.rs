//! Decisions about backups: when one is due, what it saves, what has expired, and how it is restored.

pub mod advice;
pub mod choice;
pub mod consolidate;
pub mod contents;
mod hold;
pub mod job;
pub mod lineage;
pub mod log;
pub mod maintenance;
pub mod omitted;
pub mod path;
#[cfg(test)]
mod restore_tests;
pub mod restored_container;
pub mod retention;

use api::{
    Span, Timestamp,
    backup::{Outcome, Status},
    resource::Backup,
};

/// The delay before a failed run is retried, unless the next scheduled run comes sooner.
const RETRY_DELAY: Span = Span::seconds(900);

/// Returns when the next backup run is due. Any number of missed runs results in a single catch-up run. Damage that was
/// found since the last run started also brings the next one forward, because the newest restore point may be lost. So does a gap
/// in a database's log.
pub fn next_run(spec: &Backup, status: &Status) -> Timestamp {
    match &status.run {
        None => Timestamp(0),
        Some(last @ Outcome { at, took, error: Some(_), .. }) if !has_saved(last, status) => {
            at.after(*took).after(spec.every.min(RETRY_DELAY))
        }
        Some(last) => {
            let found = status.damage.as_ref().and_then(|damage| damage.repair_due).filter(|found| *found >= last.at);
            let scheduled = last.at.after(spec.every).min(log::run_due(status, last.at).unwrap_or(Timestamp(u64::MAX)));
            found.map_or(scheduled, |found| found.after(RETRY_DELAY).min(scheduled))
        }
    }
}

/// Whether a run has saved a complete restore point, as one does in which only an after hook fails. Such a run is not repeated
/// early, because the points of the repetitions would make all older ones expire within hours.
fn has_saved(run: &Outcome, status: &Status) -> bool {
    status.saved.is_some_and(|saved| run.at < saved && saved <= run.at.after(run.took))
}

/// Whether the newest restore point is due for a test restore (a proof).
pub fn is_proof_due(spec: &Backup, status: &Status) -> bool {
    let is_after =
        |saved: Timestamp, last: &Outcome| saved > last.at && (last.error.is_some() || saved.since(last.at) >= spec.prove_every);
    status.saved.is_some_and(|saved| status.proof.as_ref().is_none_or(|last| is_after(saved, last)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use api::{
        Error,
        backup::{RepositoryDamage, Subject},
    };

    #[test]
    fn damage_brings_one_run_forward() {
        let spec = Backup::new(Subject::Cluster, "/b".into());
        let next = |last_run| {
            let run = Some(Outcome { at: Timestamp(last_run), ..Outcome::default() });
            let damage = Some(RepositoryDamage { repair_due: Some(Timestamp(20)), ..RepositoryDamage::default() });
            next_run(&spec, &Status { run, damage, ..Status::default() })
        };
        assert_eq!([next(10), next(30)], [Timestamp(20).after(RETRY_DELAY), Timestamp(30).after(spec.every)]);
    }

    #[test]
    fn a_failed_run_that_has_saved_a_complete_point_is_not_repeated_early() {
        let spec = Backup::new(Subject::Cluster, "/b".into());
        let next = |saved| {
            let run = Some(Outcome { at: Timestamp(10), took: Span(5), error: Some(Error::failed("no")), ..Outcome::default() });
            next_run(&spec, &Status { run, saved: Some(Timestamp(saved)), ..Status::default() })
        };
        assert_eq!(next(12), Timestamp(10).after(spec.every));
        assert_eq!([next(9), next(99)], [Timestamp(15).after(RETRY_DELAY); 2]);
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
        assert_eq!(next_run(&spec, &status(failed(), 10)), Timestamp(10).after(RETRY_DELAY));
        let cases = [status(None, 59), status(None, 60), status(failed(), 9), status(failed(), 11)];
        assert_eq!(cases.map(|status| is_proof_due(&spec, &status)), [false, true, false, true]);
    }
}
