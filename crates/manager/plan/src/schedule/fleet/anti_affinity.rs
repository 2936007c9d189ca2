//! Tracks where workloads run, in order to enforce `avoid` (anti-affinity) rules.

use super::ServerSet;
use crate::{planner::cluster_view::ClusterView, workload::claimants};
use api::{Name, resource::Kind};
use std::collections::HashMap;

/// The `avoid` rules between workloads, and the servers of each workload. Only workloads that appear in a rule are tracked.
#[derive(Default)]
pub(crate) struct AntiAffinity<'a> {
    /// The workloads that each workload must not share a server with. Rules apply in both directions, except that a managed
    /// database ignores the rules of workloads that avoid it.
    avoided: HashMap<&'a str, Vec<&'a Name>>,
    servers: HashMap<&'a str, ServerSet>,
}

impl<'a> AntiAffinity<'a> {
    pub fn new(view: &ClusterView<'a>) -> Self {
        let mut made = Self::default();
        for workload in claimants(view.state, view.placements()) {
            for other in workload.avoids().iter().filter(|other| *other != workload.name) {
                made.add_pair(workload.name, other);
                made.servers.entry(other.as_str()).or_default();
                // A database must run where its data is, even if its replica is promoted on the server of an app that avoids it.
                if !matches!(view.state.owners.get(other), Some((Kind::Db, _))) {
                    made.add_pair(other, workload.name);
                }
            }
        }
        made
    }

    fn add_pair(&mut self, one: &'a Name, other: &'a Name) {
        let enemies = self.avoided.entry(one.as_str()).or_default();
        if !enemies.contains(&other) {
            enemies.push(other);
        }
        self.servers.entry(one.as_str()).or_default();
    }

    /// Records that an instance of the workload `name` is on `server`.
    pub fn add(&mut self, name: &Name, server: usize) {
        if let Some(servers) = self.servers.get_mut(name.as_str()) {
            servers.insert(server);
        }
    }

    /// Returns the workloads that must not share a server with `name`.
    pub fn avoided_by(&self, name: &Name) -> &[&'a Name] {
        self.avoided.get(name.as_str()).map_or(&[], Vec::as_slice)
    }

    /// Returns the workloads that any other must not share a server with, in any order and with repetitions.
    pub fn all_avoided(&self) -> impl Iterator<Item = &'a Name> {
        self.avoided.values().flatten().copied()
    }

    /// Whether an instance of the workload `name` is on `server`.
    pub fn is_on(&self, name: &Name, server: usize) -> bool {
        self.servers.get(name.as_str()).is_some_and(|servers| servers.contains(&server))
    }
}
