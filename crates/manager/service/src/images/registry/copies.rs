//! Decides which servers keep the registry's content, and which are asked for it.
//!
//! The replication of images covers only what servers can run. Indexes, other platforms and artefacts would be lost with the leader
//! that received them, so the server of every manager gets all pushed manifests with their blobs.

use super::{Registry, registry_error, repositories::tagged_images};
use api::{ClusterState, Name, Timestamp, cluster::server::Liveness, image::registry::OciError};
use cluster::CachedState;
use std::collections::BTreeSet;
use wire::client::Client;

/// The number of servers up to which those that merely have some image are also asked for a blob.
const SERVERS_MAX: usize = 16;

/// A pushed manifest, and a server that must have it. Copies sort in the order of their pushes.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ManifestCopy {
    pushed: Timestamp,
    pub repository: String,
    pub digest: String,
    pub media_type: String,
    pub server: Name,
}

impl Registry {
    /// Returns a client for the agent of a server.
    pub fn agent(&self, server: &Name) -> Result<Client, OciError> {
        self.agents.of(&self.cluster.state(), server).map_err(registry_error)
    }

    /// Returns the servers of the other managers that are alive.
    pub fn other_managers(&self) -> Vec<Name> {
        let state = self.cluster.state();
        live_managers(&state).filter(|name| *name != self.cluster.server()).cloned().collect()
    }

    /// Waits until there are manifests that a manager may lack, and returns the copies that must exist.
    pub async fn wanted_copies(&self) -> BTreeSet<ManifestCopy> {
        self.cluster.wait_for(|cached| Some(wanted_copies(cached)).filter(|copies| !copies.is_empty())).await
    }

    /// Waits until a server is not alive.
    pub async fn wait_until_away(&self, server: &Name) {
        self.cluster.wait_for(|cached| (cached.state.liveness(server) != Liveness::Alive).then_some(())).await;
    }

    /// Removes a new copy if its manifest was deleted meanwhile, because that deletion has missed it.
    pub async fn discard_if_deleted(&self, copy: &ManifestCopy) {
        if self.pushed_media_type(&copy.repository, &copy.digest).is_none() {
            self.images.remove_unused_content(&copy.digest).await;
        }
    }
}

fn live_managers(state: &ClusterState) -> impl Iterator<Item = &Name> {
    state.managers().into_iter().map(|server| &server.name).filter(move |name| state.liveness(name) == Liveness::Alive)
}

fn wanted_copies(cached: &CachedState) -> BTreeSet<ManifestCopy> {
    let mut copies = BTreeSet::new();
    if cached.manifests.is_empty() || !cached.state.has_had_other_managers() {
        return copies;
    }
    for server in live_managers(&cached.state) {
        copies.extend(cached.manifests.iter().filter_map(|(key, record)| {
            Some(ManifestCopy {
                pushed: record.pushed,
                repository: key.split_once('@')?.0.to_owned(),
                digest: record.held.digest.clone(),
                media_type: record.held.media_type.clone(),
                server: server.clone(),
            })
        }));
    }
    copies
}

/// Returns the servers to ask for a blob, in order: `own`, the other managers, a holder of each image in the repository, and then
/// other servers that have images.
pub(super) fn source_servers<'a>(cached: &'a CachedState, own: &'a Name, repository: &str) -> Vec<&'a Name> {
    let state = &cached.state;
    let mut servers = vec![own];
    servers.extend(live_managers(state).filter(|name| *name != own));
    let mut missing: BTreeSet<&String> = tagged_images(cached, repository).map(|(_, record)| &record.digest).collect();
    let mut others = Vec::new();
    for (name, report) in state.reports.iter().filter(|(name, _)| state.liveness(name) != Liveness::Lost) {
        let before = missing.len();
        if before > 0 && state.liveness(name) == Liveness::Alive {
            for digest in &report.images {
                missing.remove(digest);
            }
        }
        if report.images.is_empty() || servers.contains(&name) {
            continue;
        }
        if missing.len() < before { servers.push(name) } else { others.push(name) }
    }
    // Just after a takeover, the other managers may not have made contact yet.
    let managers = state.managers().into_iter().map(|server| &server.name);
    let unknown = managers.filter(|name| *name != own && state.liveness(name) == Liveness::Unknown);
    others.truncate(SERVERS_MAX.saturating_sub(servers.len()));
    servers.into_iter().chain(others).chain(unknown).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use api::{cluster::managers::MemberRole, image::registry::ManifestRecord, report::Report};
    use cluster::sample;
    use serde_json::json;
    use std::sync::Arc;

    fn name(text: &str) -> Name {
        text.parse().unwrap()
    }

    fn promote_s2(state: &mut ClusterState) {
        Arc::make_mut(state.servers.get_mut("s2").unwrap()).manager = true;
        Arc::make_mut(&mut state.membership).members = ["s1", "s2"].map(|server| (name(server), MemberRole::Manager)).into();
    }

    #[tokio::test]
    async fn every_live_manager_gets_a_pushed_manifest() {
        let mut cached = sample::cluster().await.cached();
        let held = json!({"digest": "sha256:aa", "media_type": "chart", "size": 1, "runs": {"nothing": "a chart"}});
        let record: ManifestRecord = api::json::from_value(json!({"held": held, "pushed": 1})).unwrap();
        cached.manifests.insert("charts@sha256:aa".to_owned(), Arc::new(record));
        let servers = |cached: &CachedState| wanted_copies(cached).into_iter().map(|copy| copy.server).collect::<Vec<_>>();
        assert!(servers(&cached).is_empty());
        promote_s2(&mut cached.state);
        assert_eq!(servers(&cached), [name("s1"), name("s2")]);
        cached.state.liveness.insert(name("s1"), Liveness::Lost);
        assert_eq!(servers(&cached), [name("s2")]);
    }

    #[tokio::test]
    async fn a_new_leader_finds_the_holder_of_an_image_among_many_servers() {
        let (mut cached, own) = (sample::cluster().await.cached(), name("s2"));
        promote_s2(&mut cached.state);
        cached.state.liveness.insert(name("s1"), Liveness::Lost);
        for number in 2..100 {
            let (server, digest) = (name(&format!("s{number}")), if number == 98 { "sha256:00" } else { "sha256:ff" });
            let report =
                Report { images: [digest.to_owned()].into_iter().collect(), ..Report::clone(&cached.state.reports["s1"]) };
            cached.state.reports.insert(server.clone(), Arc::new(report));
            cached.state.liveness.insert(server, Liveness::Alive);
        }
        let servers = source_servers(&cached, &own, "web");
        assert_eq!((servers[0].as_str(), servers[1].as_str(), servers.len()), ("s2", "s98", SERVERS_MAX));
        assert!(!servers.contains(&&name("s1")));
    }
}
