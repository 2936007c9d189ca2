//! The fleet resource: a group of servers that a provider creates and deletes on demand.

pub mod protocol;
mod state;
mod status;

pub use state::{FleetState, KindFailure, Machine, Phase, ReleasedMachine, Size};
pub use status::{FleetServer, FleetStatus, STATUS_PATH};

use super::Resource;
use crate::{primitives::quantity::Span, reader::content};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// The default of [`Fleet::up_after`].
pub const DEFAULT_UP_AFTER: Span = Span::seconds(10);
/// The default of [`Fleet::down_after`].
pub const DEFAULT_DOWN_AFTER: Span = Span::seconds(600);
/// The most servers in one fleet. The fleet's state is one stored value, and each decision plans the whole cluster.
pub const SERVERS_MAX: u32 = 200;
/// The built-in provider that joins listed machines.
pub const SPARE: &str = "spare";
/// The built-in provider that creates servers in the manager's sandbox.
pub const SANDBOX: &str = "sandbox";
/// The label that names the fleet of a server, and of a machine at its provider.
pub const FLEET_LABEL: &str = "roost-fleet";
/// The label that identifies the cluster of a machine at its provider.
pub const CLUSTER_LABEL: &str = "roost-cluster";

/// A group of servers that grows when instances have no room, and shrinks when its servers are no longer needed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Fleet {
    /// What creates the machines: `spare`, `sandbox`, the `NAME` of a program `roost-provider-NAME` on the manager, or the
    /// absolute path of a program there.
    pub provider: String,
    /// The fewest servers that the fleet has.
    #[serde(default)]
    pub min: u32,
    /// The most servers that the fleet may have, including those that are being added or removed.
    pub max: u32,
    /// The provider's kinds of machine that the fleet may use, the preferred one first. If empty, it may use any, and prefers
    /// the cheapest.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub kinds: Vec<String>,
    /// How long instances must have had no room before servers are added.
    #[serde(default = "default_up_after")]
    pub up_after: Span,
    /// How long a server must have been unneeded before it is drained and removed.
    #[serde(default = "default_down_after")]
    pub down_after: Span,
    /// The labels of new servers, beside `roost-fleet`.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub server_labels: BTreeMap<String, String>,
    /// Whether new servers join as workers, which have no administrator's rights.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub worker: bool,
    /// The provider's names of the SSH keys that new machines accept.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub ssh_keys: Vec<String>,
    /// The provider's name of the private network that new machines are attached to.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub network: Option<String>,
    /// For `spare`: the machines in order of preference, each as `[USER@]HOST` for SSH.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub machines: Vec<String>,
    /// For `spare`: a program and its arguments that switch a machine on. The machine's host is appended.
    #[serde(default, skip_serializing_if = "Vec::is_empty", serialize_with = "content::sensitive")]
    pub power_on: Vec<String>,
    /// For `spare`: a program and its arguments that switch a machine off. The machine's host is appended.
    #[serde(default, skip_serializing_if = "Vec::is_empty", serialize_with = "content::sensitive")]
    pub power_off: Vec<String>,
    /// Whether the fleet neither adds nor removes machines.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub paused: bool,
}

const fn default_up_after() -> Span {
    DEFAULT_UP_AFTER
}

const fn default_down_after() -> Span {
    DEFAULT_DOWN_AFTER
}

impl Fleet {
    /// Creates a fleet with these limits and the default times.
    pub fn new(provider: &str, min: u32, max: u32) -> Self {
        Self {
            provider: provider.to_owned(),
            min,
            max,
            kinds: Vec::new(),
            up_after: DEFAULT_UP_AFTER,
            down_after: DEFAULT_DOWN_AFTER,
            server_labels: BTreeMap::new(),
            worker: false,
            ssh_keys: Vec::new(),
            network: None,
            machines: Vec::new(),
            power_on: Vec::new(),
            power_off: Vec::new(),
            paused: false,
        }
    }

    fn validate_spare(&self) -> Vec<String> {
        let mut errors = Vec::new();
        if self.provider != SPARE {
            if !(self.machines.is_empty() && self.power_on.is_empty() && self.power_off.is_empty()) {
                errors.push("only the provider spare takes machines and commands to power them on and off".to_owned());
            }
            return errors;
        }
        if self.machines.len() < self.max.max(1) as usize {
            errors.push(format!(
                "the provider spare needs at least {} machines for this maximum, and {} are listed",
                self.max.max(1),
                self.machines.len()
            ));
        }
        if !self.kinds.is_empty() {
            errors.push("the provider spare has no kinds: list its machines in order of preference".to_owned());
        }
        let is_destination = |text: &str| {
            text.split('@').all(is_word)
                && text.matches(':').count() != 1
                && text.chars().all(|c| c.is_ascii_alphanumeric() || "@.:-_".contains(c))
        };
        let invalid = self.machines.iter().filter(|machine| !is_destination(machine));
        errors.extend(invalid.map(|machine| format!("{machine:?} is not a machine: write [USER@]HOST")));
        if self.machines.iter().collect::<BTreeSet<_>>().len() != self.machines.len() {
            errors.push("a machine is listed twice".to_owned());
        }
        if !self.power_off.is_empty() && self.power_on.is_empty() {
            errors.push("machines that are powered off need a command to power them on".to_owned());
        }
        errors
    }
}

/// Whether a text can be passed to a program as one argument without being taken for an option.
fn is_word(text: &str) -> bool {
    !text.is_empty() && text.len() <= 255 && !text.starts_with('-') && !text.chars().any(char::is_control)
}

impl Resource for Fleet {
    fn validate(&self) -> Vec<String> {
        let mut errors = Vec::new();
        if crate::spec::validate::provider_program(&self.provider).is_some() {
            errors.push(format!(
                "{:?} is not a provider: use spare, sandbox, the NAME of a program roost-provider-NAME, or an absolute path",
                self.provider
            ));
        }
        if self.min > self.max {
            errors.push(format!("the minimum of {} servers is above the maximum of {}", self.min, self.max));
        }
        if self.max > SERVERS_MAX {
            errors.push(format!("a fleet has at most {SERVERS_MAX} servers, not {}", self.max));
        }
        let words = self.kinds.iter().chain(&self.ssh_keys).chain(&self.network);
        errors.extend(words.filter(|word| !is_word(word)).map(|word| format!("{word:?} is not a kind, SSH key or network")));
        for (key, value) in &self.server_labels {
            if !is_word(key) || key.contains('=') || value.chars().any(char::is_control) {
                errors.push(format!("{key:?} with the value {value:?} is not a label"));
            } else if key == FLEET_LABEL || key == CLUSTER_LABEL {
                errors.push(format!("Roost sets the label {key} itself"));
            }
        }
        errors.extend(self.validate_spare());
        errors
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_provider_and_the_maximum_are_required() {
        let fleet: Fleet = crate::json::from_value(serde_json::json!({"provider": "hetzner", "max": 3})).unwrap();
        assert_eq!(fleet, Fleet::new("hetzner", 0, 3));
        assert_eq!(fleet.validate(), [""; 0]);
    }

    #[test]
    fn each_mistake_is_named() {
        let words = |text: &str| text.split(' ').map(str::to_owned).collect::<Vec<_>>();
        let spare = |machines: &str| Fleet { machines: words(machines), ..Fleet::new(SPARE, 0, 2) };
        assert_eq!(spare("a root@10.0.0.2").validate(), [""; 0]);
        let cases = [
            (Fleet::new("../x", 0, 1), "is not a provider"),
            (Fleet::new("x", 2, 1), "above the maximum"),
            (Fleet::new("x", 0, 201), "at most 200"),
            (Fleet { kinds: words("--help"), ..Fleet::new("x", 0, 1) }, "is not a kind"),
            (Fleet { machines: words("a"), ..Fleet::new("x", 0, 1) }, "only the provider spare"),
            (Fleet { server_labels: [(FLEET_LABEL.into(), "a".into())].into(), ..Fleet::new("x", 0, 1) }, "itself"),
            (spare("a"), "at least 2 machines"),
            (spare("a a"), "twice"),
            (spare("a b:22"), "is not a machine"),
            (spare("a -oProxyCommand"), "is not a machine"),
            (Fleet { power_off: words("off"), ..spare("a b") }, "power them on"),
        ];
        for (fleet, expected) in cases {
            let errors = fleet.validate();
            assert!(errors.len() == 1 && errors[0].contains(expected), "{errors:?}");
        }
    }
}
