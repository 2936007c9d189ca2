//! The network driver's error type.

use driver::DriverError;
use nix::errno::Errno;
use std::io;

/// An error of the network driver.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// A kernel operation failed.
    #[error("{what}: {source}")]
    Kernel {
        /// The attempted operation, such as `add link roost0`.
        what: String,
        /// The error that the kernel returned.
        source: io::Error,
    },
    /// `nft` could not be started.
    #[error("could not start {program}: {source} (is the package nftables installed?)")]
    NoNft {
        /// The path of the `nft` program.
        program: String,
        /// The error from starting it.
        source: io::Error,
    },
    /// `nft` rejected a transaction, so none of its changes were applied.
    #[error("nft refused the rules: {0}")]
    Rules(String),
    /// A network uses BGP, but BIRD is not installed.
    #[error("there is no program bird: install the package bird2 on this server")]
    NoBird,
    /// BIRD rejected its configuration or a command.
    #[error("bird refused its configuration: {0}")]
    BadRoutes(String),
    /// The bridge does not exist yet.
    #[error("bridge {0} does not exist: the server's network must be set up before a pod can join it")]
    NoBridge(String),
    /// The interface of a network on a LAN is missing or down.
    #[error("this server has no interface {0} that is up: bring it up, or keep the network to other servers with --servers")]
    NoInterface(String),
    /// No interface has the server's own address.
    #[error("no interface of this server has the address {0} that its tunnel needs")]
    NoUnderlay(std::net::IpAddr),
    /// The underlay's MTU is too small for a tunnel.
    #[error("the interface with address {local} has an MTU of {mtu}, which is too small for a tunnel")]
    NarrowUnderlay {
        /// The server's underlay address.
        local: std::net::IpAddr,
        /// The MTU of the interface with that address, in bytes.
        mtu: u32,
    },
    /// The name is not valid for a network interface.
    #[error("{0:?} cannot be the name of an interface: use 1 to 15 of letters, digits, '-', '_' and '.'")]
    BadInterface(String),
    /// A link cannot be configured as requested. The text gives the reason.
    #[error("{0}")]
    BadLink(String),
    /// The pod has no network namespace or link on this server.
    #[error("pod {0} has no network on this server")]
    NoPod(model::InstanceId),
}

/// A result whose error defaults to this crate's [`Error`].
pub type Result<T, E = Error> = std::result::Result<T, E>;

impl Error {
    /// Creates the error for the failed kernel operation `what`.
    pub(crate) fn kernel(what: impl Into<String>, source: impl Into<io::Error>) -> Self {
        Self::Kernel { what: what.into(), source: source.into() }
    }

    /// Whether a retry may succeed, because the kernel was short of a resource or a prerequisite may appear later.
    fn is_retryable(&self) -> bool {
        match self {
            Self::Kernel { source, .. } => source.raw_os_error().map(Errno::from_raw).is_some_and(|errno| {
                matches!(
                    errno,
                    Errno::EBUSY | Errno::EAGAIN | Errno::EINTR | Errno::ENOBUFS | Errno::ENOMEM | Errno::EEXIST | Errno::ENODEV
                )
            }),
            Self::NoBridge(_)
            | Self::NoInterface(_)
            | Self::NoUnderlay(_)
            | Self::Rules(_)
            | Self::NoBird
            | Self::BadRoutes(_) => true,
            Self::NoNft { .. } | Self::NarrowUnderlay { .. } | Self::BadInterface(_) | Self::BadLink(_) | Self::NoPod(_) => false,
        }
    }
}

impl From<Error> for DriverError {
    fn from(error: Error) -> Self {
        Self { retryable: error.is_retryable(), ..Self::fatal(error.to_string()) }
    }
}
