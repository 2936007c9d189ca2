//! What is installed on a server, and the scripts that install it.

use api::{cluster::install::Installer, resource::NetworkType};
use sha2::{Digest as _, Sha256};

/// The read-only script that prints facts.
pub const FACTS_SCRIPT: &str = concat!(include_str!("prelude.sh"), include_str!("facts.sh"));
/// The script that carries out one step.
pub const STEPS_SCRIPT: &str = concat!(include_str!("prelude.sh"), include_str!("steps.sh"));
/// The systemd unit.
pub const UNIT: &str = include_str!("../../../../../dist/roost.service");
/// Where the steps put the unit.
pub const UNIT_PATH: &str = "/etc/systemd/system/roost.service";
/// Where the steps put the binary.
pub const BINARY_PATH: &str = "/usr/local/bin/roost";

/// A Debian package that servers use.
pub struct Package {
    pub name: &'static str,
    /// A program or path that shows it is there, on any distribution.
    pub file: &'static str,
    /// Services that Debian would start. nftables flushes all rules, lxc-net takes 10.0.3.0/24, and bird takes the BGP port.
    pub services: &'static [&'static str],
    need: Need,
}

enum Need {
    Always,
    ForBgp,
    Optional,
}

/// All of them.
pub const PACKAGES: &[Package] = &[
    Package { name: "nftables", file: "nft", services: &["nftables.service"], need: Need::Always },
    Package { name: "ca-certificates", file: "/etc/ssl/certs/ca-certificates.crt", services: &[], need: Need::Optional },
    Package { name: "bird2", file: "bird", services: &["bird.service"], need: Need::ForBgp },
    Package {
        name: "lxc",
        file: "lxc-start",
        services: &["lxc.service", "lxc-net.service", "lxc-monitord.service"],
        need: Need::Optional,
    },
    Package { name: "mmdebstrap", file: "mmdebstrap", services: &[], need: Need::Optional },
    Package { name: "restic", file: "restic", services: &[], need: Need::Optional },
    Package { name: "arch-test", file: "arch-test", services: &[], need: Need::Optional },
];

impl Package {
    /// Whether a server of this cluster runs no container without it.
    pub fn is_required(&self, cluster: &Installer) -> bool {
        match self.need {
            Need::Always => true,
            Need::ForBgp => cluster.network == NetworkType::Bgp,
            Need::Optional => false,
        }
    }
}

/// A digest as `sha256sum` prints it.
pub fn sha256(bytes: &[u8]) -> String {
    hex::encode(Sha256::digest(bytes))
}
