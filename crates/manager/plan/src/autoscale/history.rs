//! The recent samples of one job, and the peaks of its demand.

use super::{
    job::ObservedJob,
    meter::{Meter, Readings, Sample},
};
use api::{Span, Timestamp, resource::Autoscaler};
use std::collections::VecDeque;

/// How often a job with a rule is sampled.
pub const SAMPLE_INTERVAL: Span = Span::seconds(1);
/// The period whose median is the smoothed demand.
pub(super) const SMOOTHING: Span = Span::seconds(10);
/// The number of samples in a row that make a rise or an open connection count. It is also the fewest that have a median.
pub(super) const CONFIRMATIONS: usize = 3;
/// How much longer than `down_after` the demand must be low. A drop passes through values in between, and without this margin
/// the count would follow them one by one.
pub(super) const DROP_MARGIN: Span = Span::seconds(3);

/// What is known about a job's load under one rule. A new history knows no low demand and no idle time, so a manager that has
/// restarted waits the full time again.
#[derive(Clone, Debug)]
pub struct History {
    meter: Meter,
    /// The samples of the last [`SMOOTHING`], oldest first.
    pub(super) samples: VecDeque<Sample>,
    /// Each smoothed demand that no later one has reached, with its time. The demands therefore descend.
    peaks: VecDeque<(Timestamp, u64)>,
    pub(super) began: Timestamp,
    /// The job's count at the latest sample.
    pub(super) count: u32,
    /// When the count last rose.
    pub(super) raised: Option<Timestamp>,
    /// When the count last fell.
    pub(super) lowered: Option<Timestamp>,
    /// The time since which the demand has been known throughout, and the count has not risen.
    pub(super) known_since: Timestamp,
    /// When the job last had a request or a connection, or was being upgraded or rolled back.
    pub(super) active: Timestamp,
}

impl History {
    /// Creates an empty history for a job with `count` instances.
    pub fn new(count: u32, now: Timestamp) -> Self {
        let (meter, samples, peaks) = Default::default();
        Self { meter, samples, peaks, began: now, count, raised: None, lowered: None, known_since: now, active: now }
    }

    /// Adds the sample that these readings give.
    pub fn record(&mut self, rule: &Autoscaler, job: &ObservedJob, readings: &Readings, now: Timestamp) {
        self.samples.retain(|sample| now.since(sample.at) < SMOOTHING);
        self.samples.push_back(self.meter.sample(rule, job, readings, now));
        if job.count > self.count {
            (self.raised, self.known_since) = (Some(now), now);
        }
        self.lowered = (job.count < self.count).then_some(now).or(self.lowered);
        self.count = job.count;
        match self.median().map(|sample| sample.need) {
            Some(median) => {
                let sustained = self.last_three().and_then(|last| last.iter().map(|sample| sample.need).min());
                self.add_peak(median.max(sustained.unwrap_or(0)), Span(rule.down_after.0 + DROP_MARGIN.0), now);
            }
            None => self.known_since = now,
        }
        // One sample can catch the connection of a health check, so only connections that stay open count.
        let is_connected = self.last_three().is_some_and(|last| last.iter().all(|sample| sample.connections > Some(0)));
        let is_needed = job.held_connections > 0 || job.rolling_out;
        if is_connected || is_needed || self.samples.back().is_some_and(|last| last.had_requests == Some(true)) {
            self.active = now;
        }
    }

    fn add_peak(&mut self, need: u64, kept: Span, now: Timestamp) {
        while self.peaks.back().is_some_and(|(_, earlier)| *earlier <= need) {
            self.peaks.pop_back();
        }
        while self.peaks.front().is_some_and(|(at, _)| now.since(*at) > kept) {
            self.peaks.pop_front();
        }
        self.peaks.push_back((now, need));
    }

    /// Returns the highest smoothed demand of the last `period`.
    pub(super) fn peak(&self, period: Span, now: Timestamp) -> Option<u64> {
        self.peaks.iter().find(|(at, _)| now.since(*at) <= period).map(|(_, need)| *need)
    }

    /// Returns when the smoothed demand was last at least `need`.
    pub(super) fn last_reached(&self, need: u64) -> Option<Timestamp> {
        self.peaks.iter().take_while(|(_, peak)| *peak >= need).last().map(|(at, _)| *at)
    }

    /// Returns the complete sample with the median demand, unless there are too few.
    pub(super) fn median(&self) -> Option<&Sample> {
        let mut complete: Vec<&Sample> = self.samples.iter().filter(|sample| sample.gap.is_none()).collect();
        complete.sort_by_key(|sample| sample.need);
        complete.get(complete.len() / 2).copied().filter(|_| complete.len() >= CONFIRMATIONS)
    }

    /// Returns the last three samples, oldest first.
    pub(super) fn last_three(&self) -> Option<[&Sample; CONFIRMATIONS]> {
        let first = self.samples.len().checked_sub(CONFIRMATIONS)?;
        Some(std::array::from_fn(|at| &self.samples[first + at]))
    }
}
