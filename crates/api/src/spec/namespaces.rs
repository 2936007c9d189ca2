//! What a pod shares with its server, and what it is told of names.

use super::is_default;
use crate::{Error, error::Result, primitives::name::Name};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::{
    net::{IpAddr, Ipv4Addr},
    str::FromStr,
};

/// The network a pod is in.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum NetworkMode {
    /// The cluster's: an address of its own that everybody in it reaches.
    #[default]
    Cluster,
    /// None but its own loopback.
    None,
    /// The server's own: no address of its own, no published ports, and the ports of its programs are the server's.
    Host,
    /// Those it is attached to, and not the cluster's.
    Attached,
}

/// A network that a pod is in, beside the one of its mode.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Attachment {
    /// The network.
    pub network: Name,
    /// Asked-for address; the planner chooses when absent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub address: Option<Ipv4Addr>,
    /// Further names that lead to it there.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub aliases: Vec<Name>,
}

impl Attachment {
    /// Most networks of one pod beside the one of its mode: names of links have room for so many.
    pub const MAX_PER_POD: usize = 7;
}

/// Names of a pod, and how it finds out about others'.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
#[schemars(rename = "Naming")]
pub struct DnsOptions {
    /// Host name inside. Default: its name in the cluster.
    pub hostname: Option<String>,
    /// Further names that lead to it in the cluster's DNS.
    pub aliases: Vec<Name>,
    /// Further lines of `/etc/hosts`.
    pub hosts: Vec<HostEntry>,
    /// DNS servers instead of the cluster's. Names of the cluster are then not known inside.
    pub servers: Vec<IpAddr>,
    /// Search domains instead of the cluster's.
    pub search: Vec<String>,
    /// Options of resolv.conf(5) beside ours: `ndots:2`.
    pub options: Vec<String>,
}

/// Longest host name that the kernel takes (`HOST_NAME_MAX`).
const HOSTNAME_MAX: usize = 64;
/// More DNS servers than these are not asked (resolv.conf(5), `MAXNS`).
const SERVERS_MAX: usize = 3;
/// Most entries of one kind.
const ENTRIES_MAX: usize = 256;

impl DnsOptions {
    /// What is wrong with it, a sentence each.
    pub fn validate(&self) -> Vec<String> {
        let host = |text: &str| !text.is_empty() && text.bytes().all(|b| b.is_ascii_alphanumeric() || b"._-".contains(&b));
        let hostname = self.hostname.iter().filter(|name| !host(name) || name.len() > HOSTNAME_MAX);
        let hostname =
            hostname.map(|name| format!("{name:?} is not a host name: use 1 to {HOSTNAME_MAX} letters, digits and .-"));
        let hosts = self.hosts.iter().filter(|entry| !host(&entry.name));
        let hosts = hosts.map(|entry| format!("{:?} is not a host name for /etc/hosts", entry.name));
        let words = self.search.iter().chain(&self.options);
        let words = words.filter(|word| word.is_empty() || word.contains(|c: char| c.is_whitespace() || c.is_control()));
        let words = words.map(|word| format!("{word:?} is not one word, as resolv.conf has them: give several one by one"));
        let servers = (self.servers.len() > SERVERS_MAX)
            .then(|| format!("{} DNS servers are too many: no more than {SERVERS_MAX} are ever asked", self.servers.len()));
        let most = [self.hosts.len(), self.aliases.len(), self.search.len(), self.options.len()].into_iter().max();
        let many = most.filter(|most| *most > ENTRIES_MAX);
        let many = many.map(|most| format!("{most} names of one kind are too many: at most {ENTRIES_MAX}"));
        hostname.chain(hosts).chain(words).chain(servers).chain(many).collect()
    }
}

/// A line of `/etc/hosts`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct HostEntry {
    /// Host name.
    pub name: String,
    /// Its address. None: the server's, as seen from inside (`host-gateway` in Docker).
    pub address: Option<IpAddr>,
}

impl FromStr for HostEntry {
    type Err = Error;
    /// `db:10.0.0.7`, `db=10.0.0.7`, `host.docker.internal:host-gateway`.
    fn from_str(text: &str) -> Result<Self> {
        let wrong = || Error::usage(format!("{text:?} is not a host and its address: write it as db:10.0.0.7"));
        let (name, address) = text.split_once('=').or_else(|| text.split_once(':')).ok_or_else(wrong)?;
        let plain = |byte: u8| byte.is_ascii_alphanumeric() || b"._-".contains(&byte);
        if name.is_empty() || !name.bytes().all(plain) {
            return Err(wrong());
        }
        let address = match address.trim_matches(['[', ']']) {
            "host-gateway" => None,
            address => Some(address.parse().map_err(|_| wrong())?),
        };
        Ok(Self { name: name.to_owned(), address })
    }
}

/// Namespaces of the server that a pod is in, instead of its own.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
#[schemars(rename = "Shared")]
pub struct HostNamespaces {
    /// It sees all processes of the server.
    pub pid: bool,
    /// It shares memory and queues with all processes of the server.
    pub ipc: bool,
    /// Its host name is the server's.
    pub uts: bool,
    /// It sees the control groups of the whole server, and its own by the name that the server has for it.
    #[serde(skip_serializing_if = "is_default")]
    pub cgroups: bool,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn invalid_dns_options_are_rejected() {
        let errors = |text: &str| serde_json::from_str::<DnsOptions>(text).unwrap().validate();
        let fine = r#"{"hostname": "web.example.org", "aliases": ["db"], "hosts": [{"name": "a_b", "address": "::1"}],
            "servers": ["9.9.9.9"], "search": ["."], "options": ["ndots:2"]}"#;
        assert_eq!(errors(fine), Vec::<String>::new());
        for bad in [
            r#"{"hostname": ""}"#,
            r#"{"hostname": "a b"}"#,
            r#"{"hosts": [{"name": "a\n10.0.0.1 b", "address": "::1"}]}"#,
            r#"{"search": ["a b"]}"#,
            r#"{"options": ["ndots:1\nnameserver 6.6.6.6"]}"#,
            r#"{"servers": ["1.1.1.1", "1.1.1.2", "1.1.1.3", "1.1.1.4"]}"#,
        ] {
            assert_eq!(errors(bad).len(), 1, "{bad}: {:?}", errors(bad));
        }
    }

    #[test]
    fn hosts_as_docker_writes_them() {
        let host = |text: &str| text.parse::<HostEntry>().ok().map(|host| (host.name, host.address.map(|a| a.to_string())));
        assert_eq!(host("db:10.0.0.7"), Some(("db".to_owned(), Some("10.0.0.7".to_owned()))));
        assert_eq!(host("db=10.0.0.7"), Some(("db".to_owned(), Some("10.0.0.7".to_owned()))));
        assert_eq!(host("six:2001:db8::1"), Some(("six".to_owned(), Some("2001:db8::1".to_owned()))));
        assert_eq!(host("six:[::1]"), Some(("six".to_owned(), Some("::1".to_owned()))));
        assert_eq!(host("host.docker.internal:host-gateway"), Some(("host.docker.internal".to_owned(), None)));
        for bad in ["db", "db:", ":10.0.0.7", "db:x", "a b:10.0.0.7"] {
            assert_eq!(host(bad), None, "{bad}");
        }
    }
}
