//! The names that a pod gives its ports.

use super::Protocol;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// A port of a pod that virtual services and policies can refer to by name. Naming a port does not publish it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct NamedPort {
    /// The name, such as `http`. If several ports have the same name and protocol, the first one is used.
    pub name: String,
    /// The port in the pod.
    pub port: u16,
    /// TCP or UDP.
    #[serde(default)]
    pub protocol: Protocol,
}

impl NamedPort {
    /// Returns the number of the port with this name and protocol.
    pub fn find(ports: &[Self], name: &str, protocol: Protocol) -> Option<u16> {
        ports.iter().find(|one| one.name == name && one.protocol == protocol).map(|one| one.port)
    }

    /// Whether a port can have this name, which becomes a label of a DNS name.
    pub fn is_name(name: &str) -> bool {
        (1..=63).contains(&name.len()) && name.bytes().all(|byte| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'-'))
    }

    /// Returns the validation error, if any.
    pub fn problem(&self) -> Option<String> {
        let message = "a named port needs a number from 1 to 65535, and a name of lower-case letters, digits and hyphens";
        (self.port == 0 || !Self::is_name(&self.name)).then(|| message.to_owned())
    }
}
