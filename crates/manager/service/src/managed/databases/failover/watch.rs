//! What the leader remembers of one database between two probes.

use api::{Span, failure_detection::Delays};
use base::env::{steady_millis, timer};
use plan::db_failover::SilentFailovers;
use std::time::Duration;
use tokio::time::Instant;

/// How long a probe of a quiet primary may take without counting as late.
const NORMAL_PROBE: Duration = Duration::from_millis(500);

/// Since when each condition of a [`plan::db_failover::Observation`] has held, and what became of the data that the replica has set
/// aside.
#[derive(Default)]
pub struct Watch {
    /// The placement times of the primary and the replica that the conditions are about.
    subject: [u64; 2],
    pub(super) silent: Since,
    pub(super) unlinked: Since,
    pub(super) stalled: Since,
    pub(super) alone: Since,
    /// The last commit that the replica has named while the primary was in doubt, and when it first did.
    commit: Option<(String, Instant)>,
    /// The delays of the probes, of the replica's acknowledgements and of the leader's own timer.
    delays: Delays,
    /// When the next probe is due.
    pub(super) due: Option<Instant>,
    /// The time of the last fail-over from a silent primary, and the number of those in a row.
    failovers: Option<(Instant, u32)>,
    pub(super) is_retired: bool,
    pub(super) retire_failed: Option<Instant>,
}

/// Since when a condition has held.
#[derive(Clone, Copy, Default)]
pub(super) struct Since(Option<Instant>);

impl Since {
    /// Records whether the condition held at the time `at`, and returns for how long it has by now.
    pub(super) fn track(&mut self, holds: bool, at: Instant) -> Option<Span> {
        self.0 = holds.then(|| self.0.unwrap_or(at));
        self.0.map(|since| Span::of(since.elapsed()))
    }
}

impl Watch {
    /// Starts a round of checks. What is known of other containers, or from before a stop, is void.
    pub(super) fn begin(&mut self, subject: [u64; 2], is_stopped: bool) {
        if let Some(due) = self.due.take() {
            self.record_delay(due.elapsed());
        }
        if self.subject != subject || is_stopped {
            *self = Self { subject, delays: self.delays, failovers: self.failovers, ..Self::default() };
        }
    }

    fn record_delay(&mut self, delay: Duration) {
        self.delays.record(steady_millis(), Span::of(delay));
    }

    pub(super) fn delay(&self) -> Span {
        self.delays.recent(steady_millis())
    }

    /// Records a probe that was answered. If a synchronous replica acknowledges commits again, its pause was a delay too.
    pub(super) fn record_answer(&mut self, took: Duration, is_synchronous_and_linked: bool) {
        self.record_delay(took.saturating_sub(NORMAL_PROBE));
        if let Some(since) = self.unlinked.0.filter(|_| is_synchronous_and_linked) {
            self.record_delay(since.elapsed());
        }
    }

    /// Records the replica's name for the last commit, and returns for how long that has been the last. `None` forgets it.
    pub(super) fn track_commit(&mut self, named: Option<String>) -> Option<Span> {
        let known = self.commit.take();
        self.commit = named.map(|named| known.filter(|(before, _)| *before == named).unwrap_or((named, timer())));
        self.commit.as_ref().map(|(_, since)| Span::of(since.elapsed()))
    }

    pub(super) fn failovers(&self) -> Option<SilentFailovers> {
        self.failovers.map(|(last, count)| SilentFailovers { count, since_last: Span::of(last.elapsed()) })
    }

    pub(super) fn count_failover(&mut self) {
        self.failovers = Some((timer(), self.failovers().map_or(0, SilentFailovers::in_a_row) + 1));
    }
}
