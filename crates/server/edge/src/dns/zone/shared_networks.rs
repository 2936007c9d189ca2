//! Resolves the names of a stack's pods for all clients that share an additional network with them.

use super::Zone;
use ipnet::Ipv4Net;
use model::{assignment::NameTable, project::ProjectId};
use std::{collections::BTreeMap, net::Ipv4Addr};

/// The names that stacks have in each additional network, with their addresses there.
pub(super) type NetworkNames = BTreeMap<(ProjectId, Ipv4Net), BTreeMap<String, Vec<Ipv4Addr>>>;

impl Zone {
    /// Looks up a name in the first of the client's networks that has it.
    pub(super) fn find_in_networks(&self, name: &str) -> Option<&[Ipv4Addr]> {
        let table = self.names.as_ref()?;
        self.client_networks.iter().flatten().find_map(|network| {
            let all = self.derived.network_names.get_or_init(|| self.network_names(table));
            all.get(&(self.project_of(self.client.into()), *network))?.get(name).map(Vec::as_slice)
        })
    }

    /// Looks up a name in the client's networks, unless one of its cluster-wide addresses is in those.
    pub(super) fn find_nearer(&self, name: &str, cluster_wide: &[Ipv4Addr]) -> Option<&[Ipv4Addr]> {
        let is_near = |address: &Ipv4Addr| self.client_networks.contains(&self.network_of(*address));
        self.find_in_networks(name).filter(|_| !cluster_wide.iter().any(is_near))
    }

    fn network_names(&self, table: &NameTable) -> NetworkNames {
        let mut all = NetworkNames::new();
        for (stack, names) in &table.stacks {
            for (name, address) in names.iter().flat_map(|(name, addresses)| addresses.iter().map(move |one| (name, *one))) {
                let Some(network) = self.network_of(address) else { continue };
                all.entry((stack.project(), network)).or_default().entry(name.clone()).or_default().push(address);
            }
        }
        all
    }
}
