//! The managers to which a new connection of [`crate::server::tunnel`] may go.

use std::net::SocketAddr;
use tokio_util::sync::CancellationToken;

/// The way to the control plane at one moment.
pub struct Route {
    /// The managers' addresses, in the order in which they are tried.
    pub addresses: Vec<SocketAddr>,
    /// If the first address is the leader's: a token that is cancelled when another leader replaces it.
    pub replaced: Option<CancellationToken>,
}
