//! Requests that make and change jobs.

use super::ChangeSummary;
use crate::{
    primitives::{name::Name, quantity::Span},
    spec::PodTemplate,
};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// Make a job. `base` may be a container, whose template is taken, or an image.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct JobRequest {
    /// A container or an image.
    pub base: String,
    /// Name of the job; the base's last part when absent.
    #[serde(default)]
    pub name: Option<Name>,
    /// As typed, so that `-1` gets a sentence.
    pub count: i64,
    /// Changes to the base's template; its image is ignored.
    pub template: Option<PodTemplate>,
    /// Where instances go.
    #[serde(default)]
    pub placement: crate::spec::PlacementRules,
    /// How upgrades proceed.
    #[serde(default)]
    pub update: crate::spec::UpdateRules,
    /// One address for all instances.
    #[serde(default)]
    pub vip: Option<crate::spec::Vip>,
    /// Only say what would be done.
    #[serde(default)]
    pub dry_run: bool,
}

/// Scale a job.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ScaleRequest {
    /// The number, or the difference.
    pub count: i64,
    /// `count` is a difference.
    #[serde(default)]
    pub relative: bool,
    /// New group.
    #[serde(default)]
    pub group: Option<Name>,
    /// New limit of instances on one server.
    #[serde(default)]
    pub per_server: Option<u32>,
    /// Only say what would be done.
    #[serde(default)]
    pub dry_run: bool,
}

/// Upgrade a job.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct UpgradeRequest {
    /// New image; the base looked at afresh when absent.
    #[serde(default)]
    pub image: Option<String>,
    /// Wait between batches.
    #[serde(default)]
    pub interval: Option<Span>,
    /// Instances at a time.
    #[serde(default)]
    pub parallel: Option<u32>,
    /// How long new instances must stay healthy, in this upgrade. When absent, at least ten seconds; a rollback to what ran
    /// before is not watched.
    #[serde(default)]
    pub monitor: Option<Span>,
    /// Environment added or replaced.
    #[serde(default)]
    pub env: BTreeMap<String, String>,
    /// Replaces the command.
    #[serde(default)]
    pub command: Option<Vec<String>>,
    /// Replaces the limits that it names. The others stay.
    #[serde(default)]
    pub limits: Option<crate::spec::Limits>,
    /// Configs and secrets to add. One replaces the file at its path.
    #[serde(default)]
    pub files: Vec<crate::spec::ProjectedFile>,
    /// Configs and secrets to take away first.
    #[serde(default)]
    pub remove_files: Vec<crate::spec::Source>,
    /// Go back to this revision instead (0: the one before).
    #[serde(default)]
    pub rollback: Option<u32>,
    /// Only say what would be done.
    #[serde(default)]
    pub dry_run: bool,
}

impl UpgradeRequest {
    /// Whether it adds or removes configs or secrets.
    pub const fn changes_files(&self) -> bool {
        !self.files.is_empty() || !self.remove_files.is_empty()
    }
}

/// What making a job answers.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "JobMade")]
pub struct JobCreated {
    /// Its name, which follows from its base if none was given.
    pub name: Name,
    /// What was written.
    #[serde(flatten)]
    pub changed: ChangeSummary,
}
