//! The rules and records of the built-in registry, which serves the cluster's images, and the settings for external registries.
//!
//! Names, tags and manifests are records in the cluster's store. Content is in the content store of the manager's server, and the
//! adapter for the OCI distribution protocol forwards it to the agents that this module chooses. With several managers,
//! pushed content is copied to the server of each.

mod access;
mod content;
mod copies;
mod manifests;
mod projects;
mod repositories;
mod settings;

pub use access::{Action, RegistryCaller};
pub use copies::ManifestCopy;
pub use manifests::{PushedManifest, referenced_digests};
pub use projects::check_prefix_is_free;
pub use settings::RegistryChange;

use crate::{
    access::tokens::Tokens,
    images::{Images, PruneBlocker},
    infrastructure::{agents::Agents, servers::Servers},
};
use api::{
    Error, Kind,
    image::registry::{Code, OciError},
};
use cluster::Cluster;
use std::sync::Arc;
use wire::{client::Client, identity::ClusterAuthority};

/// The service for the built-in registry. Cheap to clone.
#[derive(Clone)]
pub struct Registry {
    pub(crate) cluster: Cluster,
    pub(crate) agents: Agents,
    pub(crate) images: Images,
    pub(crate) servers: Servers,
    pub(crate) tokens: Tokens,
    pub(crate) authority: Arc<ClusterAuthority>,
}

/// A server that may have a blob.
#[derive(Clone)]
pub struct BlobSource {
    pub agent: Client,
    /// Whether this is the manager's server, whose content store backs the registry.
    pub is_own: bool,
}

impl Registry {
    /// Returns a client for the agent on the manager's server, whose content store backs the registry.
    pub fn own_agent(&self) -> Result<Client, OciError> {
        self.agents.of(&self.cluster.state(), self.cluster.server()).map_err(registry_error)
    }

    /// Returns the servers that may have a blob of a repository, starting with this manager's.
    pub fn blob_sources(&self, repository: &str) -> Vec<BlobSource> {
        let (cached, own) = (self.cluster.cached(), self.cluster.server());
        let (state, servers) = (&cached.state, copies::source_servers(&cached, own, repository).into_iter());
        servers.filter_map(|name| Some(BlobSource { agent: self.agents.of(state, name).ok()?, is_own: name == own })).collect()
    }

    /// Returns the servers that are asked when a caller reads a blob or tests whether it exists.
    ///
    /// For a test by a client that may push, only the manager's server counts. That client skips the upload if the blob exists,
    /// and a pushed manifest needs its content on this server.
    pub fn blob_sources_for(&self, caller: &RegistryCaller, repository: &str, action: Action) -> Vec<BlobSource> {
        let mut sources = self.blob_sources(repository);
        sources.retain(|source| source.is_own || action != Action::Test || !caller.may_push());
        sources
    }

    /// Blocks pruning. A push holds the result from the arrival of a manifest until its record is stored.
    pub async fn block_pruning(&self) -> PruneBlocker {
        self.images.block_pruning().await
    }
}

/// Returns the error for an unknown blob.
pub fn unknown_blob(digest: &str) -> OciError {
    OciError::new(Code::BlobUnknown, format!("there is no blob {digest}"))
}

/// Converts an API error to a registry error.
pub fn registry_error(error: Error) -> OciError {
    let code = match error.kind {
        Kind::Conflict | Kind::NotAllowed => Code::Denied,
        _ => Code::Unknown,
    };
    OciError::new(code, error.message)
}
