//! What a client needs to know to install Roost on a new server.

use crate::{Bytes, Timestamp, resource::NetworkType};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::net::SocketAddr;

/// GET: the [`Installer`].
pub const INSTALLER: &str = "/v1/installer";
/// GET: the manager's own binary. A caller without credentials sends [`SECRET_HEADER`].
pub const BINARY: &str = "/v1/join/binary";
/// Carries the secret of a join token. A download does not use the token up.
pub const SECRET_HEADER: &str = "roost-join-secret";

/// The cluster, as a new server has to match it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Installer {
    /// The manager's version.
    pub version: String,
    /// The manager's binary.
    pub binary: Executable,
    /// Where servers reach the manager.
    pub manager: SocketAddr,
    /// The certificate of the cluster's authority, PEM.
    pub authority: String,
    /// The addresses of all containers.
    pub range: ipnet::Ipv4Net,
    /// The type of the default network.
    pub network: NetworkType,
    /// The manager's clock.
    pub now: Timestamp,
}

/// A build of Roost.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Executable {
    /// The machine type, as in `uname -m`.
    pub arch: String,
    /// SHA-256 of the file, hex.
    pub sha256: String,
    /// The size of the file.
    pub size: Bytes,
}
