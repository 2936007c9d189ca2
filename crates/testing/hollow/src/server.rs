//! The name, address, directory and hardware of a hollow server.

use crate::Result;
use api::{Bytes, Cpu, Name, cluster::server::ServerFacts, path::MANAGER_PORT};
use std::{
    net::{IpAddr, Ipv4Addr, SocketAddr},
    path::{Path, PathBuf},
};

/// The address of the manager, which belongs to server 1.
pub const MANAGER: SocketAddr = SocketAddr::new(address(1), MANAGER_PORT);

pub struct Server {
    pub number: u16,
    pub name: Name,
    pub address: IpAddr,
    pub directory: PathBuf,
}

impl Server {
    pub fn new(parent: &Path, number: u16) -> Result<Self> {
        let name = Name::parse("server", &format!("h{number}"))?;
        Ok(Self { number, directory: parent.join(name.as_str()), address: address(number), name })
    }

    /// Returns the label that puts every tenth server into the same pool.
    pub fn labels(&self) -> std::collections::BTreeMap<String, String> {
        [("pool".to_owned(), (self.number % 10).to_string())].into()
    }

    pub fn identity_dir(&self) -> PathBuf {
        self.directory.join("identity")
    }
}

const fn address(number: u16) -> IpAddr {
    let [high, low] = number.to_be_bytes();
    IpAddr::V4(Ipv4Addr::new(172, 16, high, low))
}

/// Returns the resources and capabilities that every hollow server has.
pub fn facts() -> ServerFacts {
    ServerFacts {
        cpu: Cpu(64_000),
        memory: Bytes(256 << 30),
        arch: std::env::consts::ARCH.to_owned(),
        cgroups: "v2".to_owned(),
        version: env!("CARGO_PKG_VERSION").to_owned(),
        features: ["overlay", "nftables", "projects", "policies", api::spec::EXTENDED_PODS].map(str::to_owned).into(),
        ..ServerFacts::default()
    }
}
