//! Policies, which limit the connections of instances that are selected by label.

use super::{Kind, Record, Records, Resource, Spec, vservice::TargetPort};
use crate::{Name, object::LabelSelector, project::ProjectScope, spec::Protocol};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

pub use crate::network::policies::PolicyRange;

/// The label that every project has, with its name as the value.
pub const PROJECT_LABEL: &str = "kubernetes.io/metadata.name";
/// The maximum number of rules of one policy. Each has its own sets in a server's firewall.
const MAX_RULES: usize = 128;
/// The maximum number of peers, ranges, exceptions and ports of one policy. A new connection may be compared with each.
const MAX_ENTRIES: usize = 4096;

/// Limits the connections of instances. In a direction that any policy limits, an instance has only the connections that a
/// rule of one of its policies allows.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Policy {
    /// Selects instances of the policy's project by the labels of their template. Default: all.
    #[serde(default)]
    pub selector: LabelSelector,
    /// The allowed incoming connections. An empty list allows none. Without a list, the policy does not limit them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ingress: Option<Vec<PolicyRule>>,
    /// The allowed outgoing connections. An empty list allows none. Without a list, the policy does not limit them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub egress: Option<Vec<PolicyRule>>,
}

/// Allows connections with peers and address ranges. A rule that has neither applies to every address.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct PolicyRule {
    /// The instances at the other end.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub peers: Vec<PolicyPeer>,
    /// The addresses at the other end.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub ranges: Vec<PolicyRange>,
    /// The destination ports. Default: all ports and protocols.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub ports: Vec<PolicyPort>,
}

/// The instances at the other end of a connection.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct PolicyPeer {
    /// Selects instances by the labels of their template. Default: all.
    #[serde(default)]
    pub selector: LabelSelector,
    /// Selects the instances' projects by label. Default: the policy's own project.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub projects: Option<LabelSelector>,
}

/// One or more destination ports.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct PolicyPort {
    /// A number, or one of the destination's `named_ports`. Default: all ports of the protocol.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub port: Option<TargetPort>,
    /// The last port of a range that starts at `port`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last: Option<u16>,
    /// TCP or UDP.
    #[serde(default)]
    pub protocol: Protocol,
}

impl PolicyPort {
    fn is_valid(&self) -> bool {
        match &self.port {
            None => self.last.is_none(),
            Some(TargetPort::Number(first)) => *first > 0 && self.last.is_none_or(|last| last >= *first),
            Some(TargetPort::Name(name)) => self.last.is_none() && TargetPort::parse(name) == self.port,
        }
    }
}

impl Policy {
    /// Returns a record's spec if it is a policy.
    pub const fn of(record: &Record) -> Option<&Self> {
        if let Spec::Policy(spec) = &record.spec { Some(spec) } else { None }
    }

    /// Returns the policies in a scope, with their stored names.
    pub fn in_scope(records: &Records, scope: ProjectScope) -> impl Iterator<Item = (&Name, &Self)> {
        records.in_scope(Kind::Policy, scope).filter_map(|record| Some((&record.name, Self::of(record)?)))
    }

    /// Returns the rules of both directions.
    pub fn rules(&self) -> impl Iterator<Item = &PolicyRule> {
        self.ingress.iter().chain(&self.egress).flatten()
    }
}

impl Resource for Policy {
    fn validate(&self) -> Vec<String> {
        let ranges = || self.rules().flat_map(|rule| &rule.ranges);
        let entries =
            self.rules().map(|rule| rule.peers.len() + rule.ports.len()).chain(ranges().map(|one| 1 + one.except.len()));
        let checks = [
            (
                self.ingress.is_none() && self.egress.is_none(),
                "a policy needs ingress or egress, where an empty list allows nothing",
            ),
            (self.rules().count() > MAX_RULES, "a policy has at most 128 rules"),
            (entries.sum::<usize>() > MAX_ENTRIES, "a policy has at most 4096 peers, ranges and ports"),
            (
                ranges().any(|one| !one.except.iter().all(|part| one.range.contains(part))),
                "an exception must lie within its range",
            ),
            (
                !self.rules().flat_map(|rule| &rule.ports).all(PolicyPort::is_valid),
                "a policy's port is a name, a number from 1 to 65535, or an ascending range of numbers",
            ),
        ];
        checks.into_iter().filter(|(is_broken, _)| *is_broken).map(|(_, message)| message.to_owned()).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn each_mistake_has_one_message() {
        let errors = |spec| crate::json::from_value::<Policy>(spec).unwrap().validate();
        assert!(errors(json!({"ingress": [], "egress": [{"ports": [{}, {"port": "http"}, {"port": 1, "last": 9}]}]})).is_empty());
        for (spec, message) in [
            (json!({}), "ingress or egress"),
            (json!({"egress": [{"ports": [{"port": 9, "last": 1}]}]}), "ascending"),
            (json!({"egress": [{"ports": [{"port": "http", "last": 90}]}]}), "ascending"),
            (json!({"ingress": [{"ranges": [{"range": "::/0", "except": ["10.0.0.0/8"]}]}]}), "within its range"),
        ] {
            assert!(matches!(errors(spec).as_slice(), [only] if only.contains(message)), "{message}");
        }
    }
}
