//! What a pod has of its Kubernetes service account, and the mount and variables that follow from it.

use model::{
    assignment::NetworkAssignment,
    spec::{
        BundleMount, BundleSource, ContainerTemplate,
        service_account::{API_PORT, AUTHORITY_KEY, DIRECTORY, TokenFile, api_address},
    },
};
use serde::{Deserialize, Serialize};
use std::{collections::BTreeMap, path::Path, sync::Arc};
use tokio::time::Instant;
use wire::client::Client;

/// Returns the client of the current leader, and the trusted CAs in PEM.
pub type Issuer = Arc<dyn Fn() -> (Client, String) + Send + Sync>;

/// The content of a pod's files. The next agent finds it on the tmpfs of projected files.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Credentials {
    /// A number that changes with the other fields.
    pub version: u64,
    pub namespace: String,
    pub authority: String,
    /// Whether containers get a token unasked. The manager's first answer decides, unless the template does.
    pub automount: Option<bool>,
    /// The tokens by [`TokenFile::key`].
    pub tokens: BTreeMap<String, String>,
}

/// A pod's credentials with the times of their renewal.
pub struct PodAccount {
    pub credentials: Arc<Credentials>,
    pub asked_at: Instant,
    pub renew_at: Instant,
}

impl Credentials {
    /// Returns the mount that a container gets unasked. It cannot be added later, so it is also made while that is undecided.
    pub fn automatic_mount(&self, container: &ContainerTemplate) -> Option<BundleMount> {
        let mounts = container.mounts.iter().chain(&container.scratch_mounts).chain(&container.slot_mounts);
        let mut targets = mounts.map(|one| &one.target).chain(container.bundle_mounts.iter().map(|one| &one.target));
        if self.automount == Some(false) || targets.any(|target| Path::new(target) == Path::new(DIRECTORY)) {
            return None;
        }
        let file = |path: &str, text: &str| BundleSource::Text { path: path.to_owned(), text: text.to_owned(), mode: None };
        Some(BundleMount {
            target: DIRECTORY.to_owned(),
            sources: vec![file(AUTHORITY_KEY, &self.authority), file("namespace", &self.namespace)],
            tokens: vec![TokenFile::automatic()],
            ..BundleMount::default()
        })
    }
}

/// Returns the variables with the address of the Kubernetes API.
pub fn variables(network: &NetworkAssignment) -> Vec<(String, String)> {
    let (host, port) = (api_address(network.range).to_string(), API_PORT.to_string());
    let url = format!("tcp://{host}:{port}");
    let all: [(&str, &str); 8] = [
        ("SERVICE_HOST", &host),
        ("SERVICE_PORT", &port),
        ("SERVICE_PORT_HTTPS", &port),
        ("PORT", &url),
        ("PORT_443_TCP", &url),
        ("PORT_443_TCP_ADDR", &host),
        ("PORT_443_TCP_PORT", &port),
        ("PORT_443_TCP_PROTO", "tcp"),
    ];
    all.iter().map(|(name, value)| (format!("KUBERNETES_{name}"), (*value).to_owned())).collect()
}
