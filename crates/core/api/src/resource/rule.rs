//! The rule resource: allows or denies connections from one network to another. Without a rule, networks are isolated.

use super::Resource;
use crate::{primitives::name::Name, spec::Protocol};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Allows or denies connections from the containers of one network to those of another. Replies are always allowed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Rule {
    /// Whether to allow or deny. If several rules match, `deny` wins.
    pub action: Action,
    /// The source network. `default` is the cluster's default network.
    pub from: Name,
    /// The destination network.
    pub to: Name,
    /// The destination port. Default: all ports and protocols. UDP and ICMP then pass in both directions, because they are
    /// connectionless.
    #[serde(default)]
    pub port: Option<u16>,
    /// The protocol of `port`. Default: `tcp`.
    #[serde(default)]
    pub protocol: Protocol,
}

/// The action of a network rule.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Action {
    /// Allows the connections.
    Allow,
    /// Denies connections that another rule allows.
    Deny,
}

impl Action {
    /// Returns the name that users type.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Allow => "allow",
            Self::Deny => "deny",
        }
    }
}

impl Resource for Rule {
    fn validate(&self) -> Vec<String> {
        let same =
            (self.from == self.to).then(|| format!("a rule needs two different networks, but {} is named twice", self.from));
        same.into_iter().chain((self.port == Some(0)).then(|| "port 0 is not valid: use 1 to 65535".to_owned())).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_rule_is_between_two_networks() {
        let rule = |text: &str| crate::json::from_str::<Rule>(text).unwrap().validate().len();
        assert_eq!(rule(r#"{"action": "allow", "from": "blue", "to": "red", "port": 53, "protocol": "udp"}"#), 0);
        assert_eq!(rule(r#"{"action": "deny", "from": "blue", "to": "blue", "port": 0}"#), 2);
    }
}
