//! The requests and results of rebalancing, which moves job instances to servers that have fewer of them.

use crate::{Error, Name, Result, Span, operation::OperationResult, spec::InstanceMove, view::ChangeSummary};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The path at which a rebalance is started.
pub const PATH: &str = "/v1/rebalance";
/// The path of the setting that makes the manager rebalance by itself.
pub const SETTINGS_PATH: &str = "/v1/rebalance/settings";
/// The most instances that one rebalance moves. Its record lists them all, and is written again for each.
pub const MAX_MOVES: usize = 1_000;
/// The default of [`RebalanceSettings::after`].
pub const DEFAULT_AFTER: Span = Span::seconds(300);
/// The shortest [`RebalanceSettings::after`]. It exceeds the time in which the manager notices that a server is lost again.
pub const MIN_AFTER: Span = Span::seconds(10);
/// The longest [`RebalanceSettings::after`].
pub const MAX_AFTER: Span = Span::seconds(86_400);

/// A request to even out the instances of jobs.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct RebalanceRequest {
    /// The jobs whose instances may move. Default: all.
    pub jobs: Vec<Name>,
}

/// The response to a rebalance request. No operation is started if nothing has to move.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RebalanceResponse {
    /// The summary and the operation's id.
    #[serde(flatten)]
    pub change: ChangeSummary,
    /// The moves that are expected, and the jobs that are left alone.
    pub report: RebalanceReport,
}

/// What a rebalance does. It is also the `value` of the operation's result.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct RebalanceReport {
    /// The moves, in order.
    pub moves: Vec<InstanceMove>,
    /// The jobs that cannot move, or that stay uneven.
    pub left_alone: Vec<UnmovedJob>,
    /// Whether the limit of 1,000 moves was reached, so that another rebalance may move more.
    pub truncated: bool,
}

impl RebalanceReport {
    /// Reads the report from the result of a rebalance operation.
    pub fn of_result(result: OperationResult) -> Result<Self> {
        crate::json::from_value(result.value.unwrap_or_default())
            .map_err(|error| Error::failed(format!("the result of the rebalance is not understood: {error}")))
    }

    /// Returns one line for each job that is left alone, and one if the limit of moves was reached.
    pub fn notes(&self) -> Vec<String> {
        let jobs = self.left_alone.iter().map(|one| format!("job {} is left alone: {}", one.job, one.reason));
        let limit = self.truncated.then(|| format!("one rebalance makes at most {MAX_MOVES} moves: repeat it for the rest"));
        jobs.chain(limit).collect()
    }
}

/// A job that a rebalance leaves alone.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct UnmovedJob {
    /// The job.
    pub job: Name,
    /// Why none of its instances move, or no more of them.
    pub reason: String,
}

/// Whether the manager rebalances by itself.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct RebalanceSettings {
    /// Whether the manager rebalances by itself.
    pub automatic: bool,
    /// How long a server must have been in service before instances move to it, from 10 seconds to a day. It is also the time
    /// between two checks. Default: the current value, or 5 minutes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub after: Option<Span>,
}

impl RebalanceSettings {
    /// Returns the time to store in place of `current`, or `None` to turn automatic rebalancing off.
    pub fn resolve(self, current: Option<Span>) -> Result<Option<Span>> {
        match (self.automatic, self.after) {
            (false, None) => Ok(None),
            (false, Some(_)) => Err(Error::usage("a waiting time applies only if automatic rebalancing is on")),
            (true, None) => Ok(current.or(Some(DEFAULT_AFTER))),
            (true, Some(after)) if (MIN_AFTER..=MAX_AFTER).contains(&after) => Ok(Some(after)),
            (true, Some(after)) => {
                Err(Error::usage(format!("rebalancing cannot wait for {after}: use {MIN_AFTER} to {MAX_AFTER}")))
            }
        }
    }
}

impl std::fmt::Display for RebalanceSettings {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self.after {
            Some(after) => write!(f, "automatic rebalancing is on, onto servers that have been in service for {after}"),
            None => write!(f, "automatic rebalancing is {}", if self.automatic { "on" } else { "off" }),
        }
    }
}
