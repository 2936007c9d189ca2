//! Who is where, for the few names that somebody must not share a server with.

use super::Servers;
use crate::workload::expand;
use api::{Name, Snapshot, noun::Kind};
use std::collections::HashMap;

/// Servers that hold an instance of a name, kept only for names that an `avoid` rule concerns.
#[derive(Default)]
pub(crate) struct Holders<'a> {
    /// Both ways: who avoids whom is the same as by whom one is avoided. Only a managed database ignores who avoids it.
    enemies: HashMap<&'a str, Vec<&'a Name>>,
    servers: HashMap<&'a str, Servers>,
}

impl<'a> Holders<'a> {
    pub fn new(snapshot: &'a Snapshot) -> Self {
        let mut made = Self::default();
        for workload in expand(snapshot) {
            for other in workload.avoids().iter().filter(|other| *other != workload.name) {
                made.add_pair(workload.name, other);
                made.servers.entry(other.as_str()).or_default();
                // A database goes where its data is, also when its replica is promoted beside the app that avoids it.
                if !matches!(snapshot.owners.get(other), Some((Kind::Db, _))) {
                    made.add_pair(other, workload.name);
                }
            }
        }
        made
    }

    fn add_pair(&mut self, one: &'a Name, other: &'a Name) {
        let enemies = self.enemies.entry(one.as_str()).or_default();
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
    pub fn enemies(&self, name: &Name) -> &[&'a Name] {
        self.enemies.get(name.as_str()).map_or(&[], Vec::as_slice)
    }

    /// Is an instance of `name` there?
    pub fn is_on(&self, name: &Name, server: usize) -> bool {
        self.servers.get(name.as_str()).is_some_and(|servers| servers.contains(&server))
    }
}
