//! The last endpoints of peers behind NAT, kept on the disk.
//!
//! Such a peer does not notice that this server has restarted until its session expires, minutes later. Its keepalives hold the NAT mapping
//! open meanwhile, so this server can begin a new session at the remembered endpoint.

use api::network::wireguard::PublicKey;
use std::{collections::BTreeMap, fs, net::SocketAddr, path::PathBuf};

/// One file for each interface that has such peers, in this directory.
pub struct Endpoints(pub PathBuf);

impl Endpoints {
    fn file(&self, link: &str) -> PathBuf {
        self.0.join(format!("{link}.endpoints"))
    }

    /// What was saved. A file that is missing or damaged only delays the first session.
    pub fn load(&self, link: &str) -> BTreeMap<PublicKey, SocketAddr> {
        fs::read(self.file(link)).ok().and_then(|bytes| serde_json::from_slice(&bytes).ok()).unwrap_or_default()
    }

    /// Replaces what was saved.
    pub fn save(&self, link: &str, endpoints: &BTreeMap<PublicKey, SocketAddr>) {
        if endpoints.is_empty() {
            let _ = fs::remove_file(self.file(link));
        } else if let Err(error) = fs::write(self.file(link), serde_json::to_vec(endpoints).unwrap_or_default()) {
            tracing::warn!(%error, link, "endpoints of peers behind NAT are not saved");
        }
    }
}
