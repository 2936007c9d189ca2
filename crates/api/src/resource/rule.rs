//! Rules: who reaches whom from one network to another. Without any, nobody does.

use super::Resource;
use crate::{primitives::name::Name, spec::Protocol};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Lets containers of one network connect to those of another, or keeps them from it. Answers always come back.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Rule {
    /// What it does. Where several hold, `deny` does.
    pub action: Action,
    /// The network of who connects; `default` is the cluster's own.
    pub from: Name,
    /// The network of who is connected to.
    pub to: Name,
    /// Only this port. Default: all ports and protocols. UDP and ICMP then pass both ways, since they have no connections.
    #[serde(default)]
    pub port: Option<u16>,
    /// What the port is of. Default: `tcp`.
    #[serde(default)]
    pub protocol: Protocol,
}

/// What a rule does.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Action {
    /// Lets through.
    Allow,
    /// Keeps out what another rule lets through.
    Deny,
}

impl Action {
    /// As people write it.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Allow => "allow",
            Self::Deny => "deny",
        }
    }
}

impl Resource for Rule {
    fn validate(&self) -> Vec<String> {
        let same = (self.from == self.to).then(|| format!("a rule is between two networks, and {} is one", self.from));
        same.into_iter().chain((self.port == Some(0)).then(|| "port 0 is none: use 1 to 65535".to_owned())).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_rule_is_between_two_networks() {
        let rule = |text: &str| serde_json::from_str::<Rule>(text).unwrap().validate().len();
        assert_eq!(rule(r#"{"action": "allow", "from": "blue", "to": "red", "port": 53, "protocol": "udp"}"#), 0);
        assert_eq!(rule(r#"{"action": "deny", "from": "blue", "to": "blue", "port": 0}"#), 2);
    }
}
