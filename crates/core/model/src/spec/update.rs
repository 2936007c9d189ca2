//! The rules by which a job's instances are replaced.

use super::{ContainerTemplate, HealthCheck, PodTemplate, is_default};
use crate::{
    Timestamp,
    primitives::quantity::{Percent, Span},
};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The settings for a job's rolling upgrades.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct UpdateRules {
    /// The delay between replacing one batch of instances and the next.
    #[serde(default)]
    pub interval: Span,
    /// The number of instances to replace at a time. Default: a quarter of the job, and at least one.
    #[serde(default)]
    pub parallel: Option<u32>,
    /// How long new instances must stay healthy. The first batch must stay healthy this long before the next starts, and all
    /// instances must before the upgrade is complete. If absent, [`UpdateRules::monitor_time`] provides the default.
    #[serde(default)]
    pub monitor: Option<Span>,
    /// How many instances an upgrade may run above the job's count. A percentage is rounded up. Default: 0 if `unavailable` is set.
    #[serde(default, skip_serializing_if = "is_default")]
    pub surge: Option<Portion>,
    /// How many instances may be unavailable in an upgrade. A percentage is rounded down, or up in a global job. The limit is at
    /// least 1 if `surge` is 0, and for instances that must stop before their replacements start.
    #[serde(default, skip_serializing_if = "is_default")]
    pub unavailable: Option<Portion>,
    /// How long an instance must be ready before it counts as available.
    #[serde(default, skip_serializing_if = "is_default")]
    pub min_ready: Span,
    /// Stops all old instances, and starts the new ones when those are gone.
    #[serde(default, skip_serializing_if = "is_default")]
    pub recreate: bool,
    /// Starts an instance only when all lower slots are available, and removes instances from the highest slot down. It implies
    /// `exclusive`.
    #[serde(default, skip_serializing_if = "is_default")]
    pub ordered: bool,
    /// Starts an instance only when the previous one of its slot is gone. Upgrades go from the highest slot down.
    #[serde(default, skip_serializing_if = "is_default")]
    pub exclusive: bool,
    /// The slots from 1 to this number keep their revision in an upgrade.
    #[serde(default, skip_serializing_if = "is_default")]
    pub partition: u32,
    /// Gives a slot the new revision only when its instance is replaced for another reason.
    #[serde(default, skip_serializing_if = "is_default")]
    pub on_replacement: bool,
    /// Lets an upgrade continue after it has failed, instead of returning to the previous revision.
    #[serde(default, skip_serializing_if = "is_default")]
    pub no_rollback: bool,
    /// Starts a new instance beside the old one although both use the same local volumes. The program must allow that.
    #[serde(default, skip_serializing_if = "is_default")]
    pub share_volumes: bool,
    /// Tries the first new instances on a share of the requests of the job's sites.
    #[serde(default, skip_serializing_if = "is_default")]
    pub guard: Option<Guard>,
}

/// The trial of a new revision. The upgrade is rolled back if that revision gives clearly more 5xx responses than the old one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Guard {
    /// How long the trial lasts once the first new instances are healthy.
    pub time: Span,
    /// The percentage of the requests that the new instances get, from 1 to 50.
    #[serde(default = "Guard::default_share")]
    pub share: u8,
}

impl Guard {
    /// The largest share. The old instances must get enough requests for a comparison.
    pub const SHARE_MAX: u8 = 50;

    /// Returns the share that applies if none is given.
    pub const fn default_share() -> u8 {
        10
    }
}

/// A guard's verdict against an upgrade.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct GuardFailure {
    /// When the upgrade started, which tells it from later ones.
    pub upgrade: Timestamp,
    /// The counts of responses that led to the verdict.
    pub message: String,
}

impl UpdateRules {
    /// The default time for which new instances must stay healthy in an upgrade, unless their checks need longer. Most failures
    /// that follow a successful start occur within it.
    pub const DEFAULT_MONITOR_TIME: Span = Span::seconds(10);

    /// Returns how many of a job's `count` instances are replaced at a time.
    pub fn batch_size(&self, count: u32) -> u32 {
        let usual = if self.is_exclusive() { 1 } else { count / 4 };
        self.parallel.or(self.unavailable.map(|limit| limit.rounded_down(count))).unwrap_or(usual).max(1)
    }

    /// Whether a slot must never have two instances.
    pub const fn is_exclusive(&self) -> bool {
        self.exclusive || self.ordered
    }

    /// Whether an upgrade leaves the instance of this slot alone.
    pub const fn keeps(&self, slot: u32) -> bool {
        self.on_replacement || slot <= self.partition
    }

    /// Whether replacements follow [`Self::limits`] instead of proceeding in batches.
    pub const fn has_limits(&self) -> bool {
        self.surge.is_some() || self.unavailable.is_some() || self.recreate || self.is_exclusive() || self.keeps(1)
    }

    /// Returns the limits for a job of `count` instances. They are never both 0.
    pub fn limits(&self, count: u32, is_global: bool) -> UpdateLimits {
        let stops_first = self.unavailable.is_some() || self.recreate || self.is_exclusive();
        let usual = if stops_first { 0 } else { self.batch_size(count) };
        let surge = self.surge.map_or(usual, |limit| limit.rounded_up(count));
        let round = if is_global { Portion::rounded_up } else { Portion::rounded_down };
        let unavailable = self.unavailable.map_or(0, |limit| round(limit, count));
        UpdateLimits { surge, unavailable: unavailable.max(u32::from(surge == 0)) }
    }

    /// Returns how long new instances of a template are monitored. The default is [`Self::DEFAULT_MONITOR_TIME`], or the time
    /// that the slowest check needs to detect a failure if that is longer.
    pub fn monitor_time(&self, template: &PodTemplate) -> Span {
        let slowest =
            template.containers.iter().flat_map(ContainerTemplate::checks).map(HealthCheck::failure_detection_time).max();
        self.monitor.unwrap_or_else(|| Self::DEFAULT_MONITOR_TIME.max(slowest.unwrap_or_default()))
    }
}

/// The limits of an upgrade, as numbers of instances.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct UpdateLimits {
    pub surge: u32,
    pub unavailable: u32,
}

/// A part of a job's instances.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Portion {
    /// A number of instances.
    Count(u32),
    /// A percentage of the job's count.
    Percent(u32),
}

impl Portion {
    /// Parses a count such as `2`, or a percentage such as `25%`.
    pub fn parse(text: &str) -> Option<Self> {
        text.parse().map(Self::Count).or_else(|_| text.parse().map(|Percent(percent)| Self::Percent(percent))).ok()
    }

    /// Returns the number of instances out of `all`, rounded up.
    pub const fn rounded_up(self, all: u32) -> u32 {
        match self {
            Self::Count(count) => count,
            Self::Percent(percent) => all.saturating_mul(percent).div_ceil(100),
        }
    }

    /// Returns the number of instances out of `all`, rounded down.
    pub const fn rounded_down(self, all: u32) -> u32 {
        match self {
            Self::Count(count) => count,
            Self::Percent(percent) => all.saturating_mul(percent) / 100,
        }
    }
}
