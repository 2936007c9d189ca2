//! Definitions: the part of a job or container that users write, without its name and without what the manager records.

use super::{
    ContainerSpec, Follow, Offers, PlacementRules, PodTemplate, Power, Schedule, TaskRules, UpdateRules, Vip, is_default,
};
use crate::primitives::name::Name;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::net::Ipv4Addr;

/// Every setting of a job.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct JobDefinition {
    /// The number of instances. If absent, an existing job keeps its number, and a new one has 1.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub count: Option<u32>,
    /// The template of each instance.
    pub template: PodTemplate,
    /// The constraints and strategy for placing instances.
    #[serde(default, skip_serializing_if = "is_default")]
    pub placement: PlacementRules,
    /// The settings for rolling upgrades.
    #[serde(default, skip_serializing_if = "is_default")]
    pub update: UpdateRules,
    /// A virtual address that balances connections across all instances.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub vip: Option<Vip>,
    /// The services and checks that each instance registers for service discovery.
    #[serde(default, skip_serializing_if = "is_default")]
    pub offers: Offers,
    /// If set, the job is upgraded when its image's tag changes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub follow: Option<Follow>,
    /// If set, each instance runs to completion instead of being kept running.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub task: Option<TaskRules>,
    /// If set, the job runs as a task at these times.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub schedule: Option<Schedule>,
    /// Whether the job runs no instances and starts no scheduled runs.
    #[serde(default, skip_serializing_if = "is_default")]
    pub stopped: bool,
}

impl JobDefinition {
    /// Creates the definition of a job with default settings.
    pub fn new(template: PodTemplate) -> Self {
        Self {
            count: None,
            template,
            placement: PlacementRules::default(),
            update: UpdateRules::default(),
            vip: None,
            offers: Offers::default(),
            follow: None,
            task: None,
            schedule: None,
            stopped: false,
        }
    }
}

/// Every setting of a standalone container.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct ContainerDefinition {
    /// The template of the pod to run.
    pub template: PodTemplate,
    /// The requested server. If absent, the planner chooses one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub server: Option<Name>,
    /// The requested address. If absent, the planner chooses one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub address: Option<Ipv4Addr>,
    /// Containers and jobs that this container must not share a server with.
    #[serde(default, skip_serializing_if = "is_default")]
    pub avoid: Vec<Name>,
    /// Host names outside the cluster's domain that resolve to the container's server.
    #[serde(default, skip_serializing_if = "is_default")]
    pub hosts: Vec<String>,
    /// The services and checks that the container registers for service discovery.
    #[serde(default, skip_serializing_if = "is_default")]
    pub offers: Offers,
    /// Whether the container is stopped.
    #[serde(default, skip_serializing_if = "is_default")]
    pub stopped: bool,
}

impl ContainerSpec {
    /// Returns the container's settings.
    pub fn definition(&self) -> ContainerDefinition {
        ContainerDefinition {
            template: PodTemplate::clone(&self.template),
            server: self.server.clone(),
            address: self.address,
            avoid: self.avoid.clone(),
            hosts: self.hosts.clone(),
            offers: self.offers.clone(),
            stopped: self.power == Power::Off,
        }
    }
}
