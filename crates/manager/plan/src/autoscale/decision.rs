//! Computes a job's count from its rule, its recent samples and the time, and gives the reason.

use super::{
    history::{DROP_MARGIN, History, SMOOTHING},
    job::ObservedJob,
    meter::{Gap, ONE, Sample},
};
use api::{
    Span, Timestamp,
    resource::{
        Autoscaler,
        autoscaler::{MetricLoad, ScalingState},
    },
};

/// How far the demand may be from the count before the count changes, in percent.
const TOLERANCE: u64 = 10;
/// The most instances that one step adds, unless doubling the job adds more.
const STEP: u32 = 4;
/// The longest time for which a step waits for the instances of the previous one. One that never gets ready must not stop scaling.
const STEP_TIMEOUT: Span = Span::seconds(60);
/// The age from which the latest sample no longer justifies a change.
const STALE_AFTER: Span = Span::seconds(5);

/// The count that a job should have, and why.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Decision {
    pub count: u32,
    pub state: ScalingState,
    pub message: String,
    /// The number of instances that the load needs, whatever the rule's limits are.
    pub desired: Option<u32>,
    pub load: Vec<MetricLoad>,
}

impl Decision {
    fn new(count: u32, state: ScalingState, message: impl Into<String>) -> Self {
        Self { count, state, message: message.into(), desired: None, load: Vec::new() }
    }

    fn based_on(self, sample: Option<&Sample>) -> Self {
        let Some(sample) = sample.filter(|sample| !sample.load.is_empty()) else { return self };
        Self { desired: Some(instances(sample.need)), load: sample.load.clone(), ..self }
    }
}

/// Decides how many instances a job has. `history` is absent if the job has not been sampled.
pub fn decide(rule: &Autoscaler, job: &ObservedJob, history: Option<&History>, now: Timestamp) -> Decision {
    if let Some(decision) = without_samples(rule, job) {
        return decision;
    }
    let latest = history.and_then(|history| history.samples.back()).filter(|latest| now.since(latest.at) < STALE_AFTER);
    let decision = match history.zip(latest) {
        Some((history, latest)) => {
            let inputs = Inputs { rule, job, history, latest, now };
            inputs.sleep().or_else(|| inputs.rise()).or_else(|| inputs.fall()).unwrap_or_else(|| inputs.hold())
        }
        None if rule.targets().is_empty() => fixed(rule, job),
        None => Decision::new(job.count, ScalingState::Measuring, "the load has not been measured yet"),
    };
    if job.unplaced == 0 || decision.count != job.count {
        return decision;
    }
    let (unplaced, count, reason) = (job.unplaced, job.count, &job.unplaced_reason);
    let message = format!("no server has room for {unplaced} of {count} instances ({reason}); {}", decision.message);
    Decision { state: ScalingState::NoRoom, message, ..decision }
}

/// Returns the decisions that do not depend on the load.
fn without_samples(rule: &Autoscaler, job: &ObservedJob) -> Option<Decision> {
    let limited = rule.clamp(job.count);
    if job.stopped {
        return Some(Decision::new(job.count, ScalingState::Stopped, "the job is stopped, so the rule does nothing"));
    }
    if limited != job.count {
        let state = if limited > job.count { ScalingState::ScalingUp } else { ScalingState::ScalingDown };
        return Some(Decision::new(limited, state, format!("the rule allows {} to {} instances", rule.awake_min(), rule.max)));
    }
    let wake = |reason: String| Decision::new(rule.awake_min(), ScalingState::ScalingUp, reason);
    (job.count == 0).then(|| match &job.sleep_obstacle {
        _ if job.held_connections > 0 => wake("a request is waiting".to_owned()),
        Some(obstacle) => wake(format!("the job cannot sleep: {obstacle}")),
        None => Decision::new(0, ScalingState::Asleep, "the job is idle, and the next request starts it"),
    })
}

/// Returns the decision of a rule that has no target, and so only one count while the job is awake.
fn fixed(rule: &Autoscaler, job: &ObservedJob) -> Decision {
    Decision::new(job.count, ScalingState::Steady, format!("the rule keeps the count at {}", rule.max))
}

/// Everything that a decision about an awake and sampled job depends on.
struct Inputs<'a> {
    rule: &'a Autoscaler,
    job: &'a ObservedJob,
    history: &'a History,
    latest: &'a Sample,
    now: Timestamp,
}

impl Inputs<'_> {
    fn sleep(&self) -> Option<Decision> {
        let (job, idle_time) = (self.job, self.rule.zero_after?);
        let is_known = self.latest.had_requests.is_some() && self.latest.connections.is_some() && self.history.count == job.count;
        let is_needed = job.held_connections > 0 || job.rolling_out || job.sleep_obstacle.is_some();
        (is_known && !is_needed && self.latest.at.since(self.history.active) >= idle_time)
            .then(|| Decision::new(0, ScalingState::Asleep, format!("no request or connection for {}", exact(idle_time))))
    }

    fn rise(&self) -> Option<Decision> {
        let sample = self.high_sample().filter(|_| !self.is_stepping(self.latest))?;
        let (desired, serving) = (instances(sample.need), self.latest.counted);
        let count = desired.min(self.rule.max).min(serving.saturating_add(serving.max(STEP)));
        let limit = match count {
            _ if count == desired => String::new(),
            _ if count == self.rule.max => format!(", but the maximum is {count}"),
            _ => format!(", and one step goes as far as {count}"),
        };
        let decision = Decision::new(count, ScalingState::ScalingUp, describe(sample) + &limit);
        (count > self.job.count).then(|| decision.based_on(Some(sample)))
    }

    /// Returns the sample that shows that the job needs more instances.
    fn high_sample(&self) -> Option<&Sample> {
        let is_high = |sample: &Sample| sample.need > share(self.job.count, 100 + TOLERANCE);
        let mut last = self.history.last_three()?;
        // If the instances were saturated before the last step and still are, one sample is proof enough.
        if last.iter().all(|sample| sample.saturated) {
            return Some(self.latest).filter(|latest| is_high(latest));
        }
        last.sort_by_key(|sample| sample.need);
        let [lowest, median, _] = last;
        is_high(lowest).then_some(median)
    }

    /// Whether instances that the last step has asked for are missing from a sample.
    fn is_stepping(&self, sample: &Sample) -> bool {
        let is_recent = self.history.raised.is_some_and(|raised| self.now.since(raised) < STEP_TIMEOUT);
        self.history.count < self.job.count || is_recent && sample.counted + self.job.unplaced < self.job.count
    }

    fn fall(&self) -> Option<Decision> {
        let delay = self.rule.down_after;
        self.time_until_fall().filter(|left| left.0 == 0 && self.latest.gap.is_none() && self.history.count == self.job.count)?;
        let needed = instances(self.history.peak(delay, self.latest.at)?);
        let count = needed.max(self.rule.awake_min());
        let floor = self.rule.down_pace.map_or(0, |pace| pace.floor(self.job.count));
        let limit = match count {
            _ if floor > count => format!(", but one step leaves at least {floor}"),
            _ if count > needed => format!(", but the minimum is {count}"),
            _ => String::new(),
        };
        let count = count.max(floor);
        let message = format!("the highest load of the last {} needed {}{limit}", exact(delay), format_instances(needed));
        (count < self.job.count).then(|| Decision::new(count, ScalingState::ScalingDown, message).based_on(self.history.median()))
    }

    /// Returns how much longer the demand must stay low before the count falls, or `None` if it is not low.
    fn time_until_fall(&self) -> Option<Span> {
        let count = self.job.count;
        // The demand must be outside the tolerance, and must round to fewer instances.
        let fewer = u64::from(count.saturating_sub(1)) * ONE;
        let enough = share(count, 100 - TOLERANCE).min(fewer + slack(fewer) + 1);
        self.history.median().filter(|median| median.need < enough && count > self.rule.awake_min())?;
        let low_since = self.history.last_reached(enough).unwrap_or_default().max(self.history.known_since);
        let pace = self.rule.down_pace;
        pace.is_none_or(|pace| pace.floor(count) < count).then_some(())?;
        let next_step = pace.zip(self.history.lowered).map(|(pace, at)| at.after(pace.period)).unwrap_or_default();
        Some(low_since.after(self.rule.down_after).after(DROP_MARGIN).max(next_step).since(self.latest.at))
    }

    /// Explains why the count stays as it is.
    fn hold(&self) -> Decision {
        let (count, max, high) = (self.job.count, self.rule.max, self.high_sample());
        let Some(sample) = high.or(self.history.median()).filter(|sample| !sample.load.is_empty()) else {
            return if self.rule.targets().is_empty() { fixed(self.rule, self.job) } else { self.unmeasured() };
        };
        let load = describe(sample);
        // A sample from before the new instances served would understate how many the load needs.
        let is_stepping = self.is_stepping(self.history.last_three().map_or(self.latest, |[oldest, ..]| oldest));
        let (state, message) = if is_stepping || high.is_some() && count < max {
            (ScalingState::ScalingUp, format!("{load}; not all of the {count} instances are ready and measured yet"))
        } else if high.is_some() && instances(sample.need) > max {
            (ScalingState::AtMaximum, format!("{load}, but the maximum is {max}"))
        } else if let Some(left) = self.time_until_fall() {
            let left = Span::seconds(left.0.div_ceil(1_000));
            (ScalingState::ScalingDown, format!("{load}; the count falls in {left} if the load stays low"))
        } else if instances(sample.need) < count && count == self.rule.awake_min() {
            (ScalingState::Steady, format!("{load}, but the minimum is {count}"))
        } else {
            (ScalingState::Steady, load)
        };
        Decision::new(count, state, message).based_on(Some(sample))
    }

    fn unmeasured(&self) -> Decision {
        let is_lasting = self.now.since(self.history.began) >= SMOOTHING;
        let failing = if is_lasting { ScalingState::NoSamples } else { ScalingState::Measuring };
        let (state, reason) = match self.latest.gap {
            None | Some(Gap::FirstReading) => (ScalingState::Measuring, "there are too few samples yet".to_owned()),
            Some(Gap::NoInstance) => (ScalingState::Measuring, "no instance is ready".to_owned()),
            Some(Gap::WarmUp) => {
                (ScalingState::Measuring, format!("no instance has finished its warm-up of {}", exact(self.rule.warmup)))
            }
            Some(Gap::NoMemoryLimit) => (failing, "the rule has a memory target, but the job has no memory limit".to_owned()),
            Some(Gap::Proxy) => (failing, "a load balancer or web server does not report its requests".to_owned()),
            Some(Gap::Agent) => (failing, "a server does not report the load of its instances".to_owned()),
        };
        Decision::new(self.job.count, state, format!("{reason}, so the count is held"))
    }
}

/// Returns a percentage of a number of instances, in thousandths.
fn share(count: u32, percent: u64) -> u64 {
    u64::from(count) * ONE * percent / 100
}

/// Returns the part of a demand that is put down to measuring errors: 2 %, and at most half an instance. Without it, a demand of
/// exactly 16 instances would often round to 17.
fn slack(need: u64) -> u64 {
    (need / 50).min(ONE / 2)
}

/// Rounds a demand up to whole instances.
fn instances(need: u64) -> u32 {
    u32::try_from((need - slack(need)).div_ceil(ONE)).unwrap_or(u32::MAX)
}

fn format_instances(count: u32) -> String {
    if count == 1 { "1 instance".to_owned() } else { format!("{count} instances") }
}

/// Describes the metric that needs the most instances.
fn describe(sample: &Sample) -> String {
    let Some(MetricLoad { metric, current, target }) = sample.load.first() else { return String::new() };
    let (word, unit, needed) = (metric.as_str(), metric.unit(), format_instances(instances(sample.need)));
    let at_least = if sample.saturated || sample.gap.is_some() { "at least " } else { "" };
    format!("the load per instance is {word} {current}{unit} and the target is {target}{unit}, which needs {at_least}{needed}")
}

/// Formats a setting without rounding it to minutes or hours.
fn exact(span: Span) -> String {
    match span.0 / 1_000 {
        seconds if seconds > 60 && !seconds.is_multiple_of(60) => format!("{seconds}s"),
        seconds if seconds > 3_600 && !seconds.is_multiple_of(3_600) => format!("{}m", seconds / 60),
        _ => span.to_string(),
    }
}
