//! The packages and files that are installed on a server, and the scripts that install them.

use super::Installer;
use crate::resource::NetworkType;

/// The start of every script that runs on a new server.
pub const PRELUDE: &str = include_str!("prelude.sh");
/// The script that runs one installation step.
pub const STEPS_SCRIPT: &str = concat!(include_str!("prelude.sh"), include_str!("steps.sh"));
/// The contents of Roost's systemd unit.
pub const UNIT: &str = include_str!("../../../../../../dist/roost.service");

/// A Debian package that servers use.
pub struct Package {
    pub name: &'static str,
    /// A program or path whose presence shows that the package is installed, on any distribution.
    pub file: &'static str,
    /// The services that Debian would start on installation, and that must be masked: nftables flushes all rules, lxc-net takes
    /// 10.0.3.0/24, and bird takes the BGP port. The service lxcfs is not needed, because each system container has its own.
    pub services: &'static [&'static str],
    need: Need,
}

enum Need {
    Always,
    ForBgp,
    Optional,
}

/// All packages that Roost installs on a server.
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
    Package { name: "lxcfs", file: "lxcfs", services: &["lxcfs.service"], need: Need::Optional },
    Package { name: "bindfs", file: "bindfs", services: &[], need: Need::Optional },
    Package { name: "mmdebstrap", file: "mmdebstrap", services: &[], need: Need::Optional },
    Package { name: "git", file: "git", services: &[], need: Need::Optional },
    Package { name: "restic", file: "restic", services: &[], need: Need::Optional },
    Package { name: "curl", file: "curl", services: &[], need: Need::Optional },
    Package { name: "arch-test", file: "arch-test", services: &[], need: Need::Optional },
];

impl Package {
    /// Whether a server of this cluster needs the package to run any container.
    pub fn is_required(&self, cluster: &Installer) -> bool {
        match self.need {
            Need::Always => true,
            Need::ForBgp => cluster.network == NetworkType::Bgp,
            Need::Optional => false,
        }
    }
}
