//! The information that a client needs to install Roost on a new server.

pub mod cloud_init;
pub mod software;

use crate::{Bytes, Timestamp, resource::NetworkType};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::net::SocketAddr;

/// The API path that returns the [`Installer`] (GET).
pub const INSTALLER: &str = "/v1/installer";
/// The API path that returns the manager's own binary (GET). A caller without credentials sends [`SECRET_HEADER`].
pub const BINARY: &str = "/v1/join/binary";
/// The header that carries a join token's secret. A download does not consume the token.
pub const SECRET_HEADER: &str = "roost-join-secret";

/// The properties of the cluster that a new server must match.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Installer {
    /// The manager's version.
    pub version: String,
    /// The manager's binary.
    pub binary: Executable,
    /// The address at which servers reach the manager.
    pub manager: SocketAddr,
    /// The cluster's CA certificate in PEM format.
    pub authority: String,
    /// The address range of all containers.
    pub range: ipnet::Ipv4Net,
    /// The type of the default network.
    pub network: NetworkType,
    /// The current time on the manager's clock.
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
