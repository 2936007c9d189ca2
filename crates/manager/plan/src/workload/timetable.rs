//! Decides what a schedule does at one moment: which runs start, wait or are skipped.
//!
//! All times here are on the wall clock. The timetable remembers how far the schedule has been dealt with, so a clock that goes
//! back repeats nothing.

use crate::workload::cron::Times;
use api::{
    Span, Timestamp,
    spec::{CatchUp, JobSpec, Overlap, Schedule, SkippedRun, Timetable},
};

/// The maximum number of runs that are caught up, that are queued, or that overlap. As many skipped times are remembered.
const BACKLOG_MAX: usize = 10;
/// A run that would start later than this after its time counts as missed.
const ON_TIME: Span = Span::seconds(60);
/// A shorter start deadline counts as this one, because no run starts in the very millisecond of its time.
const MIN_START_DEADLINE: Span = Span::seconds(1);
/// If a timetable is further ahead of the clock than this, the clock was wrong when it was written. Starting the job again or
/// changing its schedule then discards that time.
const PLAUSIBLE_LEAD: Span = Span::seconds(86_400);

/// What a schedule does now.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Decision {
    /// The job's new timetable.
    pub timetable: Timetable,
    /// The scheduled times whose runs start.
    pub start: Vec<Timestamp>,
    /// Whether the scheduled runs that have not ended are stopped.
    pub replaces: bool,
    /// The scheduled times that get no run.
    pub skipped: Vec<SkippedRun>,
}

impl Decision {
    /// Records that a scheduled time gets no run.
    pub fn skip(&mut self, at: Timestamp, reason: &str) {
        let (skipped, all) = (SkippedRun { at, reason: reason.to_owned() }, &mut self.timetable.skipped);
        all.push(skipped.clone());
        all.drain(..all.len().saturating_sub(BACKLOG_MAX));
        self.skipped.push(skipped);
    }

    /// Applies the overlap rule to the times that are due. `active` runs have not ended.
    fn admit(&mut self, due: &[Timestamp], overlap: Overlap, active: usize) {
        let is_busy = active > 0 || !self.timetable.queue.is_empty();
        for &at in due {
            match overlap {
                Overlap::Skip if is_busy => self.skip(at, "the previous run had not ended"),
                Overlap::Allow if active + self.start.len() >= BACKLOG_MAX => self.skip(at, "ten runs had not ended"),
                Overlap::Allow => self.start.push(at),
                Overlap::Replace => {
                    for older in std::mem::replace(&mut self.timetable.queue, vec![at]) {
                        self.skip(older, "a later run replaced it");
                    }
                    self.replaces = true;
                }
                Overlap::Skip | Overlap::Queue if self.timetable.queue.len() >= BACKLOG_MAX => {
                    self.skip(at, "ten runs were queued")
                }
                Overlap::Skip | Overlap::Queue => self.timetable.queue.push(at),
            }
        }
    }

    /// Returns the times up to `now` that get a run, oldest first, and records the others as missed.
    fn take_due(&mut self, spec: &JobSpec, schedule: &Schedule, now: Timestamp) -> Vec<Timestamp> {
        let Ok(times) = Times::parse(schedule) else { return Vec::new() };
        let handled = std::mem::replace(&mut self.timetable.handled, now);
        self.timetable.next = times.next(now);
        let all: Vec<Timestamp> = times.preceding(now).take_while(|at| *at > handled).take(2 * BACKLOG_MAX).collect();
        let deadline = schedule.start_deadline.or(spec.task.as_ref().and_then(|task| task.deadline));
        let late = all.first().map(|latest| now.since(*latest)).unwrap_or_default();
        let wanted = match schedule.catch_up {
            CatchUp::All => BACKLOG_MAX,
            CatchUp::Latest => usize::from(late < ON_TIME || deadline.is_none_or(|deadline| late <= deadline)),
            CatchUp::None => usize::from(late < ON_TIME),
        };
        let timely = all.iter().take_while(|at| !is_too_late(schedule, **at, now)).count();
        let (due, missed) = all.split_at(wanted.min(timely));
        missed.iter().rev().for_each(|at| self.skip(*at, "it was missed"));
        due.iter().rev().copied().collect()
    }
}

/// Whether the start deadline of the run for the time `at` has passed.
fn is_too_late(schedule: &Schedule, at: Timestamp, now: Timestamp) -> bool {
    schedule.start_deadline.is_some_and(|deadline| now.since(at) > deadline.max(MIN_START_DEADLINE))
}

/// Decides what a job's schedule does at `now`, while `active` of its scheduled runs have not ended. Returns `None` if nothing
/// changes. A schedule that is new, changed or started again begins at `now`, and makes up for nothing.
pub fn decide(spec: &JobSpec, active: usize, now: Timestamp) -> Option<Decision> {
    let is_enabled = !spec.stopped && (spec.count > 0 || spec.placement.global);
    let schedule = spec.schedule.as_ref().filter(|_| is_enabled);
    let times = schedule.map(|schedule| format!("{} {}", schedule.cron, schedule.zone()));
    let before = spec.timetable.clone().unwrap_or_default();
    if before.times != times {
        let handled = if before.handled.since(now) > PLAUSIBLE_LEAD { now } else { before.handled.max(now) };
        let next = schedule.and_then(|schedule| Times::parse(schedule).ok()?.next(handled));
        return Some(Decision {
            timetable: Timetable { times, handled, next, queue: Vec::new(), ..before },
            ..Decision::default()
        });
    }
    let (schedule, mut decision) = (schedule?, Decision { timetable: before, ..Decision::default() });
    let late: Vec<_> = decision.timetable.queue.extract_if(.., |at| is_too_late(schedule, *at, now)).collect();
    late.into_iter().for_each(|at| decision.skip(at, "its start deadline had passed"));
    if decision.timetable.next.is_some_and(|next| next <= now) {
        let due = decision.take_due(spec, schedule, now);
        decision.admit(&due, schedule.overlap, active);
    }
    if active == 0 && !decision.timetable.queue.is_empty() {
        decision.start.push(decision.timetable.queue.remove(0));
    }
    Some(decision).filter(|decision| Some(&decision.timetable) != spec.timetable.as_ref())
}
