//! Runs a real cluster of several servers on one machine. Each server is an init process in its own namespaces. The servers share
//! an underlay network that is separate from the machine's, and faults can be injected on demand.
//!
//! *For:* trying out a cluster without extra machines, and Roost's own tests.
//! *Invariant:* a sandbox can be found from its directory and its cgroups alone. [`Sandbox::down`] therefore leaves nothing
//! behind, even if the process that created the sandbox was killed half way.
//!
//! Each server has its own PID, mount, network, UTS and IPC namespaces, and a cgroup tree that appears as the root. It also has
//! its own `/proc`, `/sys`, `/run`, `/dev/shm`, `/var/lib/roost` (its disk, which survives [`Sandbox::kill`]) and a temporary
//! overlay of the rest of `/var/lib`. Everything else (`/usr`, `/tmp`, `/etc`, …) is shared with the machine.
//!
//! The binary named in [`Options`] must call [`init_main`], [`exec_main`] and [`relay_main`] for its subcommands `sandbox-init`,
//! `sandbox-exec` and `sandbox-relay`, before it starts any thread.

mod cgroup;
mod daemon;
mod error;
mod layout;
mod lifecycle;
mod network;
mod process;
mod server;
mod state;

pub use error::{Result, SandboxError};
pub use layout::{MAX_SERVERS, Options};
pub use lifecycle::create::Sandbox;
pub use network::relay::relay_main;
pub use server::exec::exec_main;
pub use server::init::init_main;
pub use server::requests::PROVIDER_SOCKET;
pub use state::{Info, ServerInfo, ServerState};

/// The name of a pseudo server that acts as an external client. It shares the machine's mount and PID namespaces, and is
/// connected only to the servers' underlay network.
pub const OUTSIDE: &str = "outside";
/// The subcommand for which the binary must call [`init_main`].
pub const INIT_COMMAND: &str = "sandbox-init";
/// The subcommand for which the binary must call [`exec_main`].
pub const EXEC_COMMAND: &str = "sandbox-exec";
/// The subcommand that the switch runs on the machine for each connection to [`PROVIDER_SOCKET`]. Its argument is the sandbox's
/// directory, and its standard input and output are the connection.
pub const PROVIDER_COMMAND: &str = "sandbox-provider";
/// The subcommand for which the binary must call [`relay_main`].
pub const RELAY_COMMAND: &str = "sandbox-relay";
