//! Decides from the agent's observations whether its server or a pod is overloaded, and what it is short of.
//!
//! A high use of a resource is no evidence. The server is overloaded if the agent's own work is late. A pod is overloaded if its
//! CPU limit holds it back all the time, or if its health check is late while it waits for a resource.

use driver::counters::{Reading, Waits};
use model::{Cpu, InstanceId, Span, failure_detection::Delays, problem::Problem};
use std::{
    collections::{BTreeMap, VecDeque},
    fmt,
    time::Duration,
};
use tokio::time::Instant;

/// The server is overloaded after [`LATE_EVENTS`] late timers or writes within this time, and until there has been none for as long.
const SERVER_WINDOW: Duration = Duration::from_secs(60);
const LATE_EVENTS: usize = 3;
/// How long a pod counts as overloaded after the last evidence. It spans several measurements.
const POD_WINDOW: Duration = Duration::from_secs(15);
/// The fewest quota periods from which throttling is judged. That is a second at the default period.
const MIN_PERIODS: u64 = 10;

/// What a server or a pod lacks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Shortage {
    CpuLimit(Cpu),
    Cpu,
    Memory,
    Disk,
    /// Programs are late, and the kernel has seen none of them wait.
    Stalls,
}

impl Shortage {
    /// Returns the resource for which processes have waited a third of the time between two readings. Memory comes first, because
    /// a lack of it also causes waits for the disk.
    pub fn between(before: Waits, after: Waits, elapsed: Duration) -> Option<Self> {
        let all = [
            (before.memory, after.memory, Self::Memory),
            (before.disk, after.disk, Self::Disk),
            (before.cpu, after.cpu, Self::Cpu),
        ];
        all.into_iter().find(|(before, after, _)| after.saturating_sub(*before) > elapsed / 3).map(|(_, _, shortage)| shortage)
    }

    /// Returns the shortage of a container that has used up its quota in nine of ten periods between two readings.
    pub fn of_quota(before: &Reading, after: &Reading, limit: Cpu) -> Option<Self> {
        let periods = after.periods.saturating_sub(before.periods);
        let throttled = after.throttled_periods.saturating_sub(before.throttled_periods);
        (periods >= MIN_PERIODS && throttled * 10 >= periods * 9).then_some(Self::CpuLimit(limit))
    }
}

impl fmt::Display for Shortage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::CpuLimit(limit) => write!(f, "it needs more than its CPU limit of {limit}"),
            Self::Cpu => f.write_str("its programs wait for a processor"),
            Self::Memory => f.write_str("its programs wait for memory"),
            Self::Disk => f.write_str("its programs wait for the disk"),
            Self::Stalls => {
                f.write_str("its programs stand still for seconds, as on a host that gives it too little processor time")
            }
        }
    }
}

/// What the agent has recently seen of overload.
#[derive(Default)]
pub struct Evidence {
    /// The lateness of the agent's own timers, on the boot clock.
    delays: Delays,
    /// The latest late timers and writes, each with the server's waits at that time.
    late: VecDeque<(Instant, Waits)>,
    server: Option<Shortage>,
    pods: BTreeMap<InstanceId, (Instant, Shortage)>,
    /// The problems for the report.
    pub problems: Vec<Problem>,
}

impl Evidence {
    /// Records by how much one of the agent's timers was late.
    pub fn record_delay(&mut self, delay: Duration) {
        self.delays.record(base::env::boot_millis(), Span::of(delay));
    }

    /// Returns the longest recent lateness of the agent's timers.
    pub fn recent_delay(&self) -> Span {
        self.delays.recent(base::env::boot_millis())
    }

    /// Records that a timer or a write was very late. `suspect` is the shortage if the kernel's waits show none.
    pub fn record_late(&mut self, now: Instant, waits: Waits, suspect: Shortage) {
        self.late.push_back((now, waits));
        if self.late.len() >= LATE_EVENTS
            && let Some((first, before)) = self.late.pop_front().filter(|(first, _)| now - *first <= SERVER_WINDOW)
        {
            self.server = Some(Shortage::between(before, waits, now - first).unwrap_or(suspect));
        }
    }

    /// Records a pod's shortage. A CPU limit explains why a pod waits for the processor, so it stays the cause.
    pub fn record_pod(&mut self, now: Instant, id: InstanceId, shortage: Shortage) {
        if shortage != Shortage::Cpu || !matches!(self.pods.get(&id), Some((_, Shortage::CpuLimit(_)))) {
            self.pods.insert(id, (now, shortage));
        }
    }

    /// Forgets old evidence, and returns the shortages of the server and of its pods.
    pub fn shortages(&mut self, now: Instant) -> (Option<Shortage>, Vec<(InstanceId, Shortage)>) {
        self.server.take_if(|_| self.late.back().is_none_or(|(last, _)| now - *last > SERVER_WINDOW));
        self.pods.retain(|_, (seen, _)| now - *seen <= POD_WINDOW);
        (self.server, self.pods.iter().map(|(id, (_, shortage))| (*id, *shortage)).collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    #[tokio::test]
    async fn a_server_is_overloaded_from_its_third_late_timer_in_a_minute_until_a_quiet_minute() {
        let (began, mut evidence) = (base::env::timer(), Evidence::default());
        let mut late_at = |second: u32| {
            evidence.record_late(
                began + second * SECOND,
                Waits { memory: second * SECOND, ..Waits::default() },
                Shortage::Stalls,
            );
            evidence.shortages(began + second * SECOND).0
        };
        assert_eq!([0, 100, 110, 120].map(&mut late_at), [None, None, None, Some(Shortage::Memory)]);
        assert_eq!([180, 181].map(|second| evidence.shortages(began + second * SECOND).0), [Some(Shortage::Memory), None]);
    }

    #[test]
    fn short_waits_and_occasional_throttling_are_no_shortage() {
        let waited = |cpu| Shortage::between(Waits::default(), Waits { cpu, ..Waits::default() }, 9 * SECOND);
        assert_eq!([waited(2 * SECOND), waited(4 * SECOND)], [None, Some(Shortage::Cpu)]);
        let throttled = |periods, throttled_periods| {
            Shortage::of_quota(&Reading::default(), &Reading { periods, throttled_periods, ..Reading::default() }, Cpu(500))
        };
        assert_eq!([throttled(50, 30), throttled(2, 2), throttled(50, 48)], [None, None, Some(Shortage::CpuLimit(Cpu(500)))]);
    }
}
