//! The bodies of the routes for projects.

use super::{ProjectId, ProjectSettings};
use crate::{Bytes, Cpu, Name, Timestamp, object::ObjectMeta, spec::Protocol};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::fmt;

/// A project with its usage.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ProjectView {
    /// The project's name.
    pub name: Name,
    /// The number from which the stored names of its objects are derived.
    pub id: ProjectId,
    /// When the project was created.
    pub created: Timestamp,
    /// Its quota and permissions.
    pub settings: ProjectSettings,
    /// The rules of `settings.inbound`, with the names of the projects.
    pub allow_from: Vec<AllowedProject>,
    /// What counts against the quota.
    pub usage: ProjectUsage,
    /// Whether the project is being deleted.
    pub deleting: bool,
    /// The project's UID and labels. The default project has none until its settings change.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub metadata: Option<ObjectMeta>,
}

/// The sum of what a project has requested.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ProjectUsage {
    /// The CPU limits of all instances.
    pub cpu: Cpu,
    /// The memory limits of all instances.
    pub memory: Bytes,
    /// The number of containers and instances of jobs.
    pub instances: u64,
    /// The sizes of all volumes and their copies.
    pub storage: Bytes,
    /// The number of published ports.
    pub ports: u64,
}

/// An inbound rule that names the other project.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct AllowedProject {
    /// The project whose containers may connect.
    pub project: Name,
    /// The destination port. Default: all ports and protocols.
    #[serde(default)]
    pub port: Option<u16>,
    /// The protocol of `port`. Default: `tcp`.
    #[serde(default)]
    pub protocol: Protocol,
}

impl fmt::Display for AllowedProject {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.project)?;
        self.port.map_or(Ok(()), |port| write!(f, ":{}", self.protocol.format_port(port)))
    }
}

/// A request to create a project or to replace its settings.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct ProjectRequest {
    /// The complete settings.
    pub settings: ProjectSettings,
    /// Replaces `settings.inbound`.
    pub allow_from: Option<Vec<AllowedProject>>,
    /// Refuse the request if the project exists.
    pub create: bool,
    /// Refuse the request unless the project's metadata has this generation. A project without metadata has 0.
    pub generation: Option<u64>,
}

/// The cluster's setting for the network between projects.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[schemars(rename = "ProjectIsolation")]
pub struct Isolation {
    /// Whether a project's containers can connect only to the projects that admit them.
    pub enabled: bool,
}

impl fmt::Display for Isolation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(if self.enabled {
            "isolation is on: containers reach only the projects that admit theirs"
        } else {
            "isolation is off: containers reach all projects"
        })
    }
}
