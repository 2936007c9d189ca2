//! The autoscaler resource: a rule that sets the number of instances of the job with the same name.

pub use model::report::load::{LOAD_PATH, LoadQuery, LoadReading};

use super::{RecordView, Resource};
use crate::{
    primitives::quantity::{Bytes, Cpu, Span, Timestamp},
    spec::JobSpec,
};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The manager's path that lists every rule with its status.
pub const STATUS_PATH: &str = "/v1/autoscalers:status";

/// The CPU target of a rule that can add instances and names no target, in percent.
pub const DEFAULT_CPU: u32 = 70;
/// The highest target for a resource that has a limit, in percent. Use cannot exceed the limit, so above this target it could
/// never leave the tolerance.
pub const MAX_PERCENT_OF_LIMIT: u32 = 90;
/// The highest CPU target, in percent of one core.
const MAX_CPU: u32 = 6_400;
/// The highest target for connections and for requests per second.
const MAX_PER_INSTANCE: u32 = 1_000_000;
/// The longest warm-up. No instance of a new job counts during it.
const MAX_WARMUP: Span = Span::seconds(3_600);
/// The longest delay before scaling down or to zero. The manager keeps the peaks of that period in memory.
const MAX_DELAY: Span = Span::seconds(86_400);

/// The default of [`Autoscaler::warmup`].
pub const DEFAULT_WARMUP: Span = Span::seconds(30);
/// The default of [`Autoscaler::down_after`].
pub const DEFAULT_DOWN_AFTER: Span = Span::seconds(300);

/// Sets the number of instances of the job with the same name from its load. The target that needs the most instances wins.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Autoscaler {
    /// The fewest instances that the job has while it is awake. With `zero_after` it may be 0, which has the effect of 1.
    #[serde(default = "default_min")]
    pub min: u32,
    /// The most instances that the job may have.
    pub max: u32,
    /// The target CPU use of an instance, in percent of its CPU limit, or of one core if it has no limit.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cpu: Option<u32>,
    /// The target memory use of an instance, in percent of its memory limit.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub memory: Option<u32>,
    /// The target number of established connections for each instance.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub connections: Option<u32>,
    /// The target number of requests per second for each instance, counted at the job's load balancers and sites.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub requests: Option<u32>,
    /// How long an instance must have been healthy before its use counts as demand.
    #[serde(default = "default_warmup")]
    pub warmup: Span,
    /// How long the load must stay low before instances are removed.
    #[serde(default = "default_down_after")]
    pub down_after: Span,
    /// If set, the job runs no instances once it has been idle this long, and the next request starts it again.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub zero_after: Option<Span>,
    /// If set, `cpu` and `memory` are percentages of these amounts instead of the instance's limits, and may exceed 100.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub basis: Option<LoadBasis>,
    /// If set, limits how fast instances are removed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub down_pace: Option<DownPace>,
}

/// The most instances that are removed in one period: the larger of a number and a share.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct DownPace {
    /// The number.
    pub instances: u32,
    /// The share of the job's instances in percent, which is rounded up.
    pub percent: u32,
    /// The length of the period.
    pub period: Span,
}

impl DownPace {
    /// Returns the lowest count that one step may lead to.
    pub fn floor(self, count: u32) -> u32 {
        count.saturating_sub(self.instances.max(count.saturating_mul(self.percent.min(100)).div_ceil(100)))
    }
}

/// The use of one instance that counts as 100%.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct LoadBasis {
    /// The CPU use. Default: the instance's reservation, or one core if it has none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cpu: Option<Cpu>,
    /// The memory use. Default: the instance's reservation.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub memory: Option<Bytes>,
}

const fn default_min() -> u32 {
    1
}

const fn default_warmup() -> Span {
    DEFAULT_WARMUP
}

const fn default_down_after() -> Span {
    DEFAULT_DOWN_AFTER
}

impl Autoscaler {
    /// Creates a rule with these limits, the default times and no target.
    pub const fn new(min: u32, max: u32) -> Self {
        Self {
            min,
            max,
            cpu: None,
            memory: None,
            connections: None,
            requests: None,
            warmup: DEFAULT_WARMUP,
            down_after: DEFAULT_DOWN_AFTER,
            zero_after: None,
            basis: None,
            down_pace: None,
        }
    }

    /// Returns the fewest instances of a job that is not asleep.
    pub fn awake_min(&self) -> u32 {
        self.min.max(1)
    }

    /// Returns the count within the rule's limits that is closest to `count`. A job that may sleep stays at 0.
    pub fn clamp(&self, count: u32) -> u32 {
        if count == 0 && self.zero_after.is_some() { 0 } else { count.max(self.awake_min()).min(self.max) }
    }

    /// Returns the metrics that have a target, each with its target.
    pub fn targets(&self) -> Vec<(Metric, u32)> {
        let all = [
            (Metric::Cpu, self.cpu),
            (Metric::Memory, self.memory),
            (Metric::Connections, self.connections),
            (Metric::Requests, self.requests),
        ];
        all.into_iter().filter_map(|(metric, target)| Some((metric, target?))).collect()
    }

    /// Lists the targets, as in `cpu 50%, connections 100`.
    pub fn describe_targets(&self) -> String {
        let described =
            self.targets().into_iter().map(|(metric, target)| format!("{} {target}{}", metric.as_str(), metric.unit()));
        described.collect::<Vec<_>>().join(", ")
    }

    fn validate_limits(&self) -> Option<String> {
        let (min, max) = (self.min, self.max);
        if !(1..=JobSpec::COUNT_MAX).contains(&max) {
            Some(format!("the maximum must be between 1 and {} instances, not {max}", JobSpec::COUNT_MAX))
        } else if min > max {
            Some(format!("the minimum of {min} instances is above the maximum of {max}"))
        } else if min == 0 && self.zero_after.is_none() {
            Some("a minimum of 0 needs an idle time after which the job sleeps: add one, as in --zero-after 15m".to_owned())
        } else {
            None
        }
    }
}

impl Resource for Autoscaler {
    fn validate(&self) -> Vec<String> {
        let mut errors: Vec<String> = self.validate_limits().into_iter().collect();
        for (metric, target) in self.targets() {
            let most = match metric {
                Metric::Cpu => MAX_CPU,
                Metric::Memory if self.basis.is_some() => MAX_CPU,
                Metric::Memory => MAX_PERCENT_OF_LIMIT,
                Metric::Connections | Metric::Requests => MAX_PER_INSTANCE,
            };
            if !(1..=most).contains(&target) {
                let (word, unit) = (metric.as_str(), metric.unit());
                errors.push(format!("the {word} target must be between 1{unit} and {most}{unit}, not {target}{unit}"));
            }
        }
        if self.warmup > MAX_WARMUP {
            errors.push(format!("the warm-up must be at most {MAX_WARMUP}"));
        }
        let delays = [("delay before scaling down", Some(self.down_after)), ("idle time before sleeping", self.zero_after)];
        for (what, delay) in delays {
            if delay.is_some_and(|delay| !(Span::seconds(1)..=MAX_DELAY).contains(&delay)) {
                errors.push(format!("the {what} must be between 1s and {MAX_DELAY}"));
            }
        }
        errors
    }
}

/// A quantity that a rule can have a target for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "AutoscalerMetric")]
#[serde(rename_all = "snake_case")]
pub enum Metric {
    /// CPU use, in percent.
    Cpu,
    /// Memory use, in percent.
    Memory,
    /// Established connections.
    Connections,
    /// Requests per second.
    Requests,
}

impl Metric {
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Cpu => "cpu",
            Self::Memory => "memory",
            Self::Connections => "connections",
            Self::Requests => "requests",
        }
    }

    /// Returns the text that follows a value of this metric.
    pub const fn unit(self) -> &'static str {
        match self {
            Self::Cpu | Self::Memory => "%",
            Self::Connections => "",
            Self::Requests => "/s",
        }
    }
}

/// What a rule is doing.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum ScalingState {
    /// The count matches the load.
    Steady,
    /// The load is not known yet, for example because the instances are warming up.
    Measuring,
    /// Instances are being added.
    ScalingUp,
    /// The load is low, and instances are removed if it stays so.
    ScalingDown,
    /// The load needs more instances than the maximum, or than the project's quota allows.
    AtMaximum,
    /// Some instances fit on no server.
    NoRoom,
    /// The load cannot be measured, so the count is held.
    NoSamples,
    /// The job has no instances until a request arrives.
    Asleep,
    /// The job is stopped.
    Stopped,
}

impl ScalingState {
    pub const ALL: [Self; 9] = [
        Self::Steady,
        Self::Measuring,
        Self::ScalingUp,
        Self::ScalingDown,
        Self::AtMaximum,
        Self::NoRoom,
        Self::NoSamples,
        Self::Asleep,
        Self::Stopped,
    ];

    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Steady => "steady",
            Self::Measuring => "measuring",
            Self::ScalingUp => "scaling-up",
            Self::ScalingDown => "scaling-down",
            Self::AtMaximum => "at-maximum",
            Self::NoRoom => "no-room",
            Self::NoSamples => "no-samples",
            Self::Asleep => "asleep",
            Self::Stopped => "stopped",
        }
    }
}

/// The current value of one metric of a rule.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct MetricLoad {
    /// The metric.
    pub metric: Metric,
    /// The mean value for one ready instance, in the unit of the target.
    pub current: u32,
    /// The rule's target.
    pub target: u32,
}

/// What a rule has measured and decided. The manager keeps it in memory only.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct AutoscalerStatus {
    /// What the rule is doing.
    pub state: ScalingState,
    /// The reason for the state, in one sentence.
    pub message: String,
    /// The job's number of instances.
    pub count: u32,
    /// The number of instances that receive traffic.
    pub ready: u32,
    /// The number of instances that the load needs, whatever the rule's limits are. It is absent while the load is unknown.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub desired: Option<u32>,
    /// The metrics that could be measured.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub load: Vec<MetricLoad>,
    /// The number of times that the rule has changed the count since the manager started.
    #[serde(default)]
    pub changes: u32,
    /// When the latest of those changes was made.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_changed: Option<Timestamp>,
    /// The latest of those changes, with its reason.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_change: Option<String>,
}

/// A rule with its status.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct AutoscalerView {
    /// The stored rule.
    #[serde(flatten)]
    pub rule: RecordView,
    /// What the rule has measured and decided.
    pub status: AutoscalerStatus,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_beyond_the_limits_are_refused() {
        let valid = Autoscaler { cpu: Some(50), ..Autoscaler::new(2, 20) };
        assert_eq!(valid.validate(), Vec::<String>::new());
        for (rule, message) in [
            (Autoscaler::new(0, 3), "--zero-after"),
            (Autoscaler::new(4, 3), "above the maximum of 3"),
            (Autoscaler::new(1, 100_001), "between 1 and 100000"),
            (Autoscaler { cpu: Some(0), ..valid }, "cpu target must be between 1% and 6400%"),
            (Autoscaler { memory: Some(91), ..valid }, "between 1% and 90%"),
            (Autoscaler { requests: Some(0), ..valid }, "requests target"),
            (Autoscaler { warmup: Span::seconds(3_601), ..valid }, "at most 1h"),
            (Autoscaler { down_after: Span(0), ..valid }, "scaling down must be between 1s and 24h"),
            (Autoscaler { zero_after: Some(Span(u64::MAX)), ..valid }, "before sleeping"),
        ] {
            let errors = rule.validate();
            assert!(errors.len() == 1 && errors[0].contains(message), "{errors:?}");
        }
    }

    #[test]
    fn only_a_job_that_may_sleep_stays_at_zero() {
        let rule = Autoscaler::new(2, 5);
        assert_eq!([0, 3, 9].map(|count| rule.clamp(count)), [2, 3, 5]);
        let rule = Autoscaler { zero_after: Some(Span::seconds(60)), ..rule };
        assert_eq!([0, 1, 9].map(|count| rule.clamp(count)), [0, 2, 5]);
    }
}
