//! Judges a guard's trial by the responses of the old and the new instances.

use super::frontends::{frontends_of, proxy_instances};
pub use crate::resource::proxy::backends::guarded::{Trial, trial};
use crate::resource::proxy::backends::{proxy_records, selection::leads_to};
use api::{ClusterState, Name, network::request_counters::CounterReadings, plan::Placement, resource::Kind};
use std::collections::BTreeSet;

/// The evidence that a verdict needs. If both revisions fail equally often, one look at the counters finds that much with a
/// probability of at most e^-11, which is one in 60,000.
const EVIDENCE_MIN: f64 = 11.0;
/// How much higher the new revision's rate of errors must be: this factor, plus [`RATE_MARGIN`].
const RATE_FACTOR: f64 = 1.5;
const RATE_MARGIN: f64 = 0.005;

/// The responses of one revision.
#[derive(Clone, Copy)]
struct Responses {
    all: u32,
    errors: u32,
}

/// Returns the instances of the web servers whose sites lead to a job.
pub fn web_servers<'a>(state: &'a ClusterState, job: &Name) -> Vec<&'a Placement> {
    let Some(job) = state.jobs.get(job) else { return Vec::new() };
    let records = proxy_records(state).filter(|record| record.spec.kind() == Kind::Webserver);
    let serving = records.filter(|record| frontends_of(record).iter().any(|frontend| leads_to(state, &frontend.backend, job)));
    serving.flat_map(|record| proxy_instances(state, record)).collect()
}

impl Trial {
    /// Returns the names of the trial's counters.
    pub fn counters(&self) -> BTreeSet<Name> {
        [&self.old.responses, &self.old.errors, &self.new.responses, &self.new.errors].into_iter().cloned().collect()
    }

    /// Returns the responses of the old and of the new revision.
    fn responses(&self, readings: &CounterReadings) -> [Responses; 2] {
        let sum = |name: &Name| {
            let total = readings.values().filter_map(|own| own.get(name.as_str())).fold(0, |sum, one| one.saturating_add(sum));
            u32::try_from(total).unwrap_or(u32::MAX)
        };
        // The two counters of a revision are flushed separately, so its errors may be ahead.
        [&self.old, &self.new]
            .map(|side| Responses { all: sum(&side.responses).max(sum(&side.errors)), errors: sum(&side.errors) })
    }

    /// Returns why the new revision has failed the trial, if these readings show that.
    pub fn failure(&self, readings: &CounterReadings) -> Option<String> {
        let [old, new] = self.responses(readings);
        is_clearly_worse(old, new).then(|| compare(old, new))
    }

    /// Returns why the new revision must not pass yet: it has failed most of its few requests, and the old one none.
    pub fn doubt(&self, readings: &CounterReadings) -> Option<String> {
        let [old, new] = self.responses(readings);
        (old.all > 0 && old.errors == 0 && new.errors > 1 && new.errors > new.all / 2).then(|| compare(old, new))
    }
}

fn compare(old: Responses, new: Responses) -> String {
    format!(
        "the new version answered {} of {} requests with a 5xx status or too late, and the old one {} of {}",
        new.errors, new.all, old.errors, old.all
    )
}

/// Whether the new revision has more of the errors than its share of the requests explains. The evidence is the exponent of the
/// Chernoff bound for that many errors.
fn is_clearly_worse(old: Responses, new: Responses) -> bool {
    if old.all == 0 || new.errors == 0 {
        return false;
    }
    let [old_all, old_errors, new_all, new_errors] = [old.all, old.errors, new.all, new.errors].map(f64::from);
    let common_rate = (old_errors + new_errors) / (old_all + new_all);
    let term = |errors: f64, all: f64| if errors > 0.0 { errors * (errors / (common_rate * all)).ln() } else { 0.0 };
    new_errors / new_all >= RATE_FACTOR * old_errors / old_all + RATE_MARGIN
        && term(new_errors, new_all) + term(old_errors, old_all) >= EVIDENCE_MIN
}

#[cfg(test)]
mod tests {
    use super::*;

    fn is_worse((old_errors, old_all): (u32, u32), (errors, all): (u32, u32)) -> bool {
        is_clearly_worse(Responses { all: old_all, errors: old_errors }, Responses { all, errors })
    }

    #[test]
    fn a_verdict_needs_enough_errors_and_a_clear_difference() {
        assert!(is_worse((0, 225), (5, 25)) && is_worse((90, 9_000), (200, 1_000)));
        assert!(!is_worse((0, 27), (3, 3)), "three errors can be chance");
        assert!(!is_worse((0, 0), (50, 50)), "there is nothing to compare with");
        assert!(!is_worse((1_800, 9_000), (210, 1_000)), "both fail alike");
        assert!(!is_worse((0, 900_000), (20, 100_000)), "the difference is certain, but tiny");
    }

    #[test]
    fn a_revision_that_fails_as_often_as_the_old_one_passes() {
        for (seed, percent) in (0..200).zip([1, 5, 20, 50].into_iter().cycle()) {
            let [mut old, mut new] = [Responses { all: 0, errors: 0 }; 2];
            let mut random: u64 = seed;
            for request in 0..5_000 {
                random = random.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
                let side = if request % 10 == 0 { &mut new } else { &mut old };
                (side.all, side.errors) = (side.all + 1, side.errors + u32::from((random >> 33) % 100 < percent));
                assert!(!is_clearly_worse(old, new), "seed {seed}, request {request}");
            }
        }
    }
}
