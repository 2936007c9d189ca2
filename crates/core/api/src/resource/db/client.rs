//! The clients of a database that are allowed by name instead of by address.

use crate::{Error, Name, Result};
use serde::{Deserialize, Serialize};
use std::{fmt, str::FromStr};

/// Containers that may connect to a database, whatever their addresses are.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub enum DbClient {
    /// Every container of the cluster.
    Cluster,
    /// The containers in a network.
    Network(Name),
    /// The containers on a server.
    Server(Name),
    /// The instances of a job.
    Job(Name),
    /// A container, or the containers of a managed service.
    Container(Name),
    /// A name without a kind prefix. The manager resolves it to one of the other variants before storing it.
    Named(Name),
}

impl DbClient {
    /// Returns the name of the client's job, network, server or container.
    pub const fn name(&self) -> Option<&Name> {
        match self {
            Self::Cluster => None,
            Self::Network(name) | Self::Server(name) | Self::Job(name) | Self::Container(name) | Self::Named(name) => Some(name),
        }
    }
}

impl FromStr for DbClient {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self> {
        let client = match text.split_once(':') {
            None if text == "cluster" => Some(Self::Cluster),
            None => text.parse().ok().map(Self::Named),
            Some(("network", name)) => name.parse().ok().map(Self::Network),
            Some(("server", name)) => name.parse().ok().map(Self::Server),
            Some(("job", name)) => name.parse().ok().map(Self::Job),
            Some(("container", name)) => name.parse().ok().map(Self::Container),
            Some(_) => None,
        };
        client.ok_or_else(|| {
            Error::usage(format!(
                "{text:?} is not a range or a client: write 10.0.4.0/24, job:NAME, container:NAME, network:NAME, server:NAME or cluster"
            ))
        })
    }
}

impl fmt::Display for DbClient {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Cluster => f.write_str("cluster"),
            Self::Network(name) => write!(f, "network:{name}"),
            Self::Server(name) => write!(f, "server:{name}"),
            Self::Job(name) => write!(f, "job:{name}"),
            Self::Container(name) => write!(f, "container:{name}"),
            Self::Named(name) => write!(f, "{name}"),
        }
    }
}

impl TryFrom<String> for DbClient {
    type Error = Error;

    fn try_from(text: String) -> Result<Self> {
        text.parse()
    }
}

impl From<DbClient> for String {
    fn from(client: DbClient) -> Self {
        client.to_string()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_client_is_printed_as_it_is_typed() {
        for text in ["cluster", "job:web", "job:cluster", "network:blue", "server:s1", "container:c1", "web"] {
            assert_eq!(text.parse::<DbClient>().unwrap().to_string(), text);
        }
        for text in ["", "job:", "jobs:web", "web/1", "10.0.1/24", "job:a b", "job:a:b", "fd00::/64"] {
            assert!(text.parse::<DbClient>().is_err(), "{text}");
        }
    }
}
