//! Persists the last endpoints of peers behind NAT.
//!
//! Such a peer does not notice that this server has restarted until its session expires, minutes later. Meanwhile the peer's
//! keepalives hold the NAT mapping open, so this server can start a new session by sending to the saved endpoint.

use model::network::wireguard::PublicKey;
use std::{collections::BTreeMap, fs, net::SocketAddr, path::PathBuf};

/// The directory of saved endpoints, with one file for each interface that has peers behind NAT.
pub struct Endpoints(pub PathBuf);

impl Endpoints {
    fn file(&self, link: &str) -> PathBuf {
        self.0.join(format!("{link}.endpoints"))
    }

    /// Loads a link's saved endpoints. A missing or damaged file yields none, which only delays the first session.
    pub fn load(&self, link: &str) -> BTreeMap<PublicKey, SocketAddr> {
        fs::read(self.file(link)).ok().and_then(|bytes| serde_json::from_slice(&bytes).ok()).unwrap_or_default()
    }

    /// Replaces a link's saved endpoints. A failure is only logged.
    pub fn save(&self, link: &str, endpoints: &BTreeMap<PublicKey, SocketAddr>) {
        if endpoints.is_empty() {
            let _ = fs::remove_file(self.file(link));
        } else if let Err(error) = fs::write(self.file(link), serde_json::to_vec(endpoints).unwrap_or_default()) {
            tracing::warn!(%error, link, "endpoints of peers behind NAT are not saved");
        }
    }
}
