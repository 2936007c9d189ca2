//! Turns the counters of a job's instances and proxies into one sample of the job's demand.
//!
//! Amounts are integers in thousandths of their target's unit, so an amount divided by its target is a number of instances, in
//! thousandths too.

use super::job::{Instance, ObservedJob};
use crate::traffic::RequestCounter;
use api::{
    Cpu, InstanceId, Timestamp,
    resource::{
        Autoscaler,
        autoscaler::{LoadReading, Metric, MetricLoad},
    },
};
use std::collections::BTreeMap;

/// The amount that stands for one instance, connection or request per second.
pub(super) const ONE: u64 = 1_000;
/// The amount that stands for all of an instance's limit.
const FULL: u64 = 100 * ONE;
/// The mean CPU use from which instances count as saturated. Their real demand may then be far higher.
const SATURATED: u64 = 90 * ONE;
/// What a CPU target refers to if the instance has no CPU limit.
const ONE_CORE: Cpu = Cpu(1_000);

/// The counters that one round of polling has returned for a job.
#[derive(Clone, Debug, Default)]
pub struct Readings {
    /// The counters of the instances whose agents have answered.
    pub instances: BTreeMap<InstanceId, LoadReading>,
    /// The request counters of the job's proxies, if all of them have answered.
    pub requests: Option<Vec<RequestCounter>>,
}

/// The reason why a sample does not show all of a job's demand. A later variant takes precedence.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Gap {
    /// A rate needs two readings.
    FirstReading,
    /// No instance has finished its warm-up.
    WarmUp,
    /// No instance is ready.
    NoInstance,
    /// The rule has a memory target, but the job's memory limit was removed.
    NoMemoryLimit,
    /// A proxy has not reported its requests.
    Proxy,
    /// An agent has not reported the load of an instance.
    Agent,
}

/// A job's demand during one sampling interval.
#[derive(Clone, Debug, Default)]
pub(super) struct Sample {
    pub at: Timestamp,
    /// The number of instances that would meet every target, in thousandths. With a gap, it is only a lower bound.
    pub need: u64,
    /// The metrics that could be measured, starting with the one that needs the most instances.
    pub load: Vec<MetricLoad>,
    pub gap: Option<Gap>,
    /// The number of instances that served at both ends of the interval.
    pub counted: u32,
    /// Whether the warm instances ran at their CPU limit.
    pub saturated: bool,
    /// Whether the proxies passed on any request, if that is known.
    pub had_requests: Option<bool>,
    /// The established connections of all instances, if they are known.
    pub connections: Option<u64>,
}

/// The previous readings of a job, from which rates are computed.
#[derive(Clone, Debug, Default)]
pub(super) struct Meter {
    instances: BTreeMap<InstanceId, Tracked>,
    requests: Option<(Timestamp, BTreeMap<InstanceId, u64>)>,
    /// When the previous sample was taken.
    sampled: Option<Timestamp>,
}

/// What the meter remembers about one instance.
#[derive(Clone, Copy, Debug)]
struct Tracked {
    restarts: u32,
    /// When the instance became ready. A readiness check that fails for a while does not reset it, because overload causes that.
    ready_since: Timestamp,
    /// When the instance was last seen serving.
    seen: Timestamp,
    reading: Option<LoadReading>,
}

/// How long an instance that has stopped serving is remembered, in milliseconds.
const REMEMBER_MILLIS: u64 = 300_000;

/// One instance's use during a sampling interval.
struct Usage {
    is_warm: bool,
    /// Whether the instance served at the start of the interval.
    is_counted: bool,
    has_reading: bool,
    cpu: Option<u64>,
    memory: Option<u64>,
    connections: Option<u64>,
}

impl Meter {
    /// Computes a sample from new readings, and keeps them for the next one.
    pub fn sample(&mut self, rule: &Autoscaler, job: &ObservedJob, readings: &Readings, now: Timestamp) -> Sample {
        let used: Vec<Usage> = job.serving.iter().map(|one| self.usage(rule, one, readings, now)).collect();
        self.instances.retain(|_, tracked| now.since(tracked.seen).0 < REMEMBER_MILLIS);
        self.sampled = Some(now);
        let rate = self.request_rate(readings.requests.as_deref(), now);
        let mut sample = Sample {
            at: now,
            counted: u32::try_from(used.iter().filter(|one| one.is_counted).count()).unwrap_or(u32::MAX),
            saturated: job.serving.iter().all(|one| one.cpu_limit.is_some())
                && warm_mean(&used, |one| one.cpu).is_some_and(|mean| mean >= SATURATED),
            had_requests: rate.ok().map(|rate| rate > 0),
            connections: used.iter().map(|one| one.connections).sum(),
            gap: used.is_empty().then_some(Gap::NoInstance),
            ..Sample::default()
        };
        for (metric, target) in rule.targets() {
            let (total, gap) = match metric {
                Metric::Cpu => warm_total(&used, |one| one.cpu),
                Metric::Memory if job.serving.iter().any(|one| one.memory_limit.is_none()) => (None, Some(Gap::NoMemoryLimit)),
                Metric::Memory => warm_total(&used, |one| one.memory),
                Metric::Connections => (
                    Some(used.iter().filter_map(|one| one.connections).sum()),
                    sample.connections.is_none().then_some(Gap::Agent),
                ),
                Metric::Requests => (rate.ok(), rate.err()),
            };
            sample.gap = sample.gap.max(gap);
            if let Some(total) = total {
                sample.add(metric, target, total, used.len());
            }
        }
        sample
    }

    fn usage(&mut self, rule: &Autoscaler, instance: &Instance, readings: &Readings, now: Timestamp) -> Usage {
        let before = self.instances.get(&instance.id).copied().filter(|before| before.restarts == instance.restarts);
        // An instance that is ready when sampling begins, for example after a manager's restart, has usually been so for long.
        let first_ready = if self.sampled.is_none() { instance.placed } else { now };
        let ready_since = before.map_or(first_ready, |before| before.ready_since);
        let continued = before.filter(|before| Some(before.seen) == self.sampled);
        let (previous, reading) = (continued.and_then(|before| before.reading), readings.instances.get(&instance.id).copied());
        let tracked = Tracked { restarts: instance.restarts, ready_since, seen: now, reading: reading.or(previous) };
        self.instances.insert(instance.id, tracked);
        let memory = reading.zip(instance.memory_limit).filter(|_| continued.is_some());
        Usage {
            is_warm: now.since(ready_since) >= rule.warmup,
            is_counted: continued.is_some(),
            has_reading: reading.is_some(),
            cpu: previous.zip(reading).and_then(|(previous, reading)| cpu_share(instance, previous, reading)),
            memory: memory.and_then(|(reading, limit)| reading.memory.0.saturating_mul(FULL).checked_div(limit.0)),
            connections: reading.and_then(|reading| reading.connections).map(|count| u64::from(count) * ONE),
        }
    }

    /// Returns the requests per second since the proxies last answered.
    fn request_rate(&mut self, counters: Option<&[RequestCounter]>, now: Timestamp) -> Result<u64, Gap> {
        let counters = counters.ok_or(Gap::Proxy)?;
        let totals = counters.iter().map(|counter| (counter.source, counter.total)).collect();
        let (then, before) = self.requests.replace((now, totals)).ok_or(Gap::FirstReading)?;
        // A counter that has gone back belongs to a proxy that has restarted. Of a proxy that was not read before, the total may
        // cover any time, so it shows only that there was a request.
        let increase = |counter: &RequestCounter| match before.get(&counter.source) {
            Some(earlier) => counter.total.checked_sub(*earlier).unwrap_or(counter.total),
            None => counter.total.min(1),
        };
        let requests = counters.iter().map(increase).fold(0, u64::saturating_add);
        Ok(requests.saturating_mul(ONE * 1_000).div_ceil(now.since(then).0.max(1)))
    }
}

impl Sample {
    /// Adds the total amount of one metric, which `instances` instances share.
    fn add(&mut self, metric: Metric, target: u32, total: u64, instances: usize) {
        let need = total / u64::from(target.max(1));
        let current = (total / instances.max(1) as u64).saturating_add(ONE / 2) / ONE;
        let load = MetricLoad { metric, current: u32::try_from(current).unwrap_or(u32::MAX), target };
        self.load.insert(if need > self.need { 0 } else { self.load.len() }, load);
        self.need = self.need.max(need);
    }
}

/// Returns the share of its CPU that an instance has used between two readings.
fn cpu_share(instance: &Instance, previous: LoadReading, reading: LoadReading) -> Option<u64> {
    let whole = instance.cpu_limit.or(instance.cpu_basis).unwrap_or(ONE_CORE);
    let (micros, millis) = (reading.cpu_micros.checked_sub(previous.cpu_micros)?, reading.uptime.checked_sub(previous.uptime)?);
    let share = micros.saturating_mul(FULL).checked_div(millis.saturating_mul(whole.0.into()))?;
    // The kernel grants a quota for each 100 ms, so an interval can contain one grant more than its length suggests.
    Some(if instance.cpu_limit.is_some() { share.min(FULL) } else { share })
}

fn warm_mean(used: &[Usage], amount: impl Fn(&Usage) -> Option<u64>) -> Option<u64> {
    let warm: Vec<u64> = used.iter().filter(|one| one.is_warm).filter_map(amount).collect();
    warm.iter().sum::<u64>().checked_div(warm.len() as u64)
}

/// Sums a resource over all instances. One that is warming up counts with at most the mean of the warm ones, so the cost of its
/// start is not demand. It never counts with more than it uses, because it may not have its share of the traffic yet.
fn warm_total(used: &[Usage], amount: impl Fn(&Usage) -> Option<u64> + Copy) -> (Option<u64>, Option<Gap>) {
    let unread = used.iter().any(|one| !one.has_reading).then_some(Gap::Agent);
    let Some(mean) = warm_mean(used, amount) else {
        let gap = if used.iter().any(|one| one.is_warm) { Gap::FirstReading } else { Gap::WarmUp };
        return (None, unread.or(Some(gap)));
    };
    let counted = used.iter().filter_map(|one| amount(one).map(|own| if one.is_warm { own } else { own.min(mean) }));
    (Some(counted.sum()), unread)
}
