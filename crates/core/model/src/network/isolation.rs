//! What a server needs to know to keep the packets and DNS names of projects apart.

use crate::{
    InstanceId, OrdMap,
    project::{InboundRule, ProjectId},
    spec::Protocol,
};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::{
    collections::{BTreeMap, BTreeSet},
    net::Ipv4Addr,
};

/// The entry in `ServerFacts::features` of a server that can run the pods of any project.
pub const FEATURE: &str = "projects";

/// What to do about a connection or a lookup that the isolation of projects blocks.
pub const REMEDY: &str =
    "admit this namespace with `roost project set <other> --allow-from <this>`, or all with `roost project isolation off`";

/// The projects that a server knows. It is empty in a cluster without projects, and otherwise includes the default project.
pub type ProjectNetworks = OrdMap<ProjectId, ProjectNetwork>;

/// A project's addresses, and who else may connect to them.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct ProjectNetwork {
    /// The project's name. It is empty if the project was deleted.
    pub name: String,
    /// The pods' addresses that the server needs, each with the value `true`. The default project lists none.
    #[schemars(with = "BTreeMap<Ipv4Addr, bool>")]
    pub addresses: OrdMap<Ipv4Addr, bool>,
    /// The other projects that may connect.
    pub inbound: Vec<InboundRule>,
    /// The addresses of the shared web servers that have a site of the project.
    pub proxies: BTreeSet<Ipv4Addr>,
}

/// The input of a server's firewall between projects.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProjectFilter {
    /// The project of each known address outside the default project.
    pub members: BTreeMap<Ipv4Addr, ProjectId>,
    /// The server's own pods outside the default project, and its shared web servers.
    pub pods: BTreeMap<InstanceId, LocalPod>,
    pub grants: BTreeSet<Grant>,
}

/// A pod on this server.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LocalPod {
    pub project: ProjectId,
    /// The addresses that the pod should have, and those that it still has.
    pub addresses: BTreeSet<Ipv4Addr>,
}

/// Permits connections to a project.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Grant {
    pub from: Grantee,
    pub to: ProjectId,
    /// The port in the container, or `None` for all ports and protocols.
    pub port: Option<(Protocol, u16)>,
}

/// The pods that a [`Grant`] is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Grantee {
    Project(ProjectId),
    /// A shared web server.
    Proxy(Ipv4Addr),
    /// The pods of all projects.
    Any,
}

/// Tells a server's DNS server which project a client is in, and whose names it may resolve.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DnsClients {
    /// The project of each address of this server's pods. Any other client is in the default project.
    pub pods: BTreeMap<Ipv4Addr, ProjectId>,
    /// The addresses of the server itself, which resolves all names.
    pub server: Vec<Ipv4Addr>,
    pub projects: ProjectNetworks,
}

impl DnsClients {
    pub fn project_of(&self, client: Ipv4Addr) -> ProjectId {
        self.pods.get(&client).copied().unwrap_or_default()
    }

    /// Whether a client may resolve the names of a project.
    pub fn may_resolve(&self, client: Ipv4Addr, project: ProjectId) -> bool {
        let own = self.project_of(client);
        let admits = |other: &ProjectNetwork| {
            other.proxies.contains(&client) || other.inbound.iter().any(|rule| rule.from == own || *rule == InboundRule::ANY)
        };
        own == project || self.server.contains(&client) || self.projects.get(&project).is_some_and(admits)
    }
}
