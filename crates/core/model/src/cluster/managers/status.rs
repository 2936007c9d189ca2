//! The response of `roost cluster status`.

use super::{MemberRole, host::StoreHealth};
use crate::Name;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::net::IpAddr;

/// The state of the cluster's control plane.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ClusterStatus {
    /// The leader. It is absent if the manager that answers has no quorum.
    pub leader: Option<Name>,
    /// The kind of store in use.
    pub store: StoreKind,
    /// How many more members can fail before changes become impossible.
    pub tolerated_failures: u32,
    /// The managers and witnesses, including those that are joining or leaving.
    pub members: Vec<MemberView>,
    /// What the leader is doing, or waiting for, to reach the requested members. It is absent when nothing is left to do.
    pub pending: Option<String>,
    /// Why the last promotion was withdrawn.
    pub failure: Option<String>,
    /// One sentence for each condition that needs attention.
    pub warnings: Vec<String>,
    /// What a rotation of the CA is doing or waiting for. It is absent when none is running.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rotation: Option<String>,
}

/// Where the cluster's state is kept.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum StoreKind {
    /// In a file of the only manager.
    Embedded,
    /// In etcd, on every member.
    Etcd,
}

/// A manager or a witness.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct MemberView {
    /// The member's server.
    pub server: Name,
    /// The address at which the other members reach it.
    pub address: IpAddr,
    /// Whether it is a manager or a witness.
    pub role: MemberRole,
    /// What it is doing.
    pub state: MemberState,
    /// Whether etcd counts the member as a voter. It is absent with the embedded store, and if no etcd that knows answers.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub votes: Option<bool>,
    /// The state of the member's etcd, if it has one that answers.
    pub store: Option<StoreHealth>,
}

/// What a manager or a witness is doing.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum MemberState {
    Leader,
    /// The member votes, and is in contact with a majority.
    Follower,
    /// The second of two members, which keeps a copy and does not vote.
    Standby,
    Joining,
    Leaving,
    /// The member runs, but is not in contact with a majority.
    NoQuorum,
    Unreachable,
}

impl ClusterStatus {
    /// Whether a promotion to `role` is complete, or a demotion if that is `None`.
    pub fn has_reached(&self, server: &Name, role: Option<MemberRole>) -> bool {
        let member = self.members.iter().find(|member| member.server == *server);
        let works =
            |member: &MemberView| matches!(member.state, MemberState::Leader | MemberState::Follower | MemberState::Standby);
        self.leader.is_some() && self.pending.is_none() && member.map(|member| member.role) == role && member.is_none_or(works)
    }
}
