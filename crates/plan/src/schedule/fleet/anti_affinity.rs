//! Who is where, for the few names that somebody must not share a server with.

use super::ServerSet;
use crate::workload::workloads;
use api::{ClusterState, Name, resource::Kind};
use std::collections::HashMap;

/// Servers that hold an instance of a name, kept only for names that an `avoid` rule concerns.
#[derive(Default)]
pub(crate) struct AntiAffinity<'a> {
    /// Both ways: who avoids whom is the same as by whom one is avoided. Only a managed database ignores who avoids it.
    avoided: HashMap<&'a str, Vec<&'a Name>>,
    servers: HashMap<&'a str, ServerSet>,
}

impl<'a> AntiAffinity<'a> {
    pub fn new(state: &'a ClusterState) -> Self {
        let mut made = Self::default();
        for workload in workloads(state) {
            for other in workload.avoids().iter().filter(|other| *other != workload.name) {
                made.add_pair(workload.name, other);
                made.servers.entry(other.as_str()).or_default();
                // A database goes where its data is, also when its replica is promoted beside the app that avoids it.
                if !matches!(state.owners.get(other), Some((Kind::Db, _))) {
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

    /// Records that an instance of `name` is there.
    pub fn add(&mut self, name: &Name, server: usize) {
        if let Some(servers) = self.servers.get_mut(name.as_str()) {
            servers.insert(server);
        }
    }

    /// The names that `name` must not meet.
    pub fn avoided_by(&self, name: &Name) -> &[&'a Name] {
        self.avoided.get(name.as_str()).map_or(&[], Vec::as_slice)
    }

    /// Is an instance of `name` there?
    pub fn is_on(&self, name: &Name, server: usize) -> bool {
        self.servers.get(name.as_str()).is_some_and(|servers| servers.contains(&server))
    }
}
