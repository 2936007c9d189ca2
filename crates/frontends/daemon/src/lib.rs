//! The composition root: the only crate that depends on all components. It assembles the manager, the agent and the daemon that
//! supervises them. It also sets this machine up as a server, tears it down again, and starts sandboxes.

mod binaries;
mod commands;
mod config;
mod machine;
mod member;
mod processes;
mod providers;
mod reboot;

use api::{
    Error, Kind, Name, Result, Span,
    cluster::{managers::MemberRole, upgrade},
    resource::NetworkType,
};
use std::{
    ffi::OsString,
    io::Write as _,
    net::{IpAddr, Ipv4Addr},
    process::ExitCode,
};

/// A command that acts on this machine directly instead of through the cluster's API.
pub enum Request {
    /// Creates a new cluster on this machine.
    Up(Up),
    /// Stops Roost and removes everything that it created on this machine.
    Down,
    /// Joins an existing cluster.
    Join(Join),
    /// Restores a cluster from its backup.
    Restore(api::backup::Recovery),
    /// Makes this manager the only one of a cluster that has lost its quorum.
    Recover(Recover),
    /// Reconnects servers whose addresses have changed.
    Readdress(Readdress),
    /// Leaves the cluster.
    Leave {
        /// Whether to leave even if this server has volumes. Their data is deleted.
        with_volumes: bool,
    },
    /// Checks whether this machine meets Roost's requirements.
    Doctor,
    /// Manages a sandbox cluster.
    Sandbox(SandboxRequest),
}

/// The options of `roost up`, which creates a cluster.
pub struct Up {
    /// Whether to return once the daemon is running, instead of staying in the foreground.
    pub detach: bool,
    /// The address at which other servers reach this one.
    pub advertise: Option<IpAddr>,
    /// The name of this server.
    pub name: Option<Name>,
    /// The name of the cluster.
    pub cluster: Name,
    /// The address range for all containers in the cluster, in CIDR notation. If absent, a free one is chosen.
    pub range: Option<String>,
    /// The prefix length of the subnet that each server gets from `range`.
    pub prefix: u8,
    /// The cluster's DNS domain.
    pub domain: String,
    /// How the default network connects servers: `vxlan`, `routed`, `bgp` or `wireguard`.
    pub network: NetworkType,
    /// Whether the default network also has IPv6.
    pub ipv6: bool,
}

/// The options of `roost join`, which adds this machine to a cluster.
pub struct Join {
    /// The join token that the cluster's manager issued.
    pub token: String,
    /// The name of this server.
    pub name: Option<Name>,
    /// The address at which other servers reach this one.
    pub advertise: Option<IpAddr>,
    /// The subnet for this server's containers, in CIDR notation.
    pub subnet: Option<String>,
    /// The server's labels, each as `key=value`.
    pub labels: Vec<String>,
    /// The role to which the server is promoted after it has joined. A manager's token implies [`MemberRole::Manager`].
    pub role: Option<MemberRole>,
    /// Whether to join as a worker, even if the token grants more.
    pub worker: bool,
}

/// The options of `roost cluster recover`.
pub struct Recover {
    /// The cluster's name, as a confirmation. Without it, the command asks for the name on a terminal.
    pub confirm: Option<String>,
    /// Whether only to show what would be recovered.
    pub dry_run: bool,
}

/// The options of `roost cluster readdress`.
pub struct Readdress {
    /// The servers that have moved, with their new addresses.
    pub addresses: Vec<(Name, Ipv4Addr)>,
    /// Whether only to check the addresses and show the changes.
    pub dry_run: bool,
}

/// A subcommand of `roost sandbox`.
pub enum SandboxRequest {
    /// Starts a sandbox with this number of servers, of which the first `managers` are managers and the last `workers` workers.
    Up { sandbox: String, servers: u16, managers: u16, workers: u16, network: NetworkType, ipv6: bool },
    /// Removes a sandbox.
    Down { sandbox: String },
    /// Lists all sandboxes, as a table or as JSON.
    List { json: bool },
    /// Runs a command on one of the sandbox's servers.
    Enter { sandbox: String, server: String, command: Vec<String> },
    /// Disconnects a server from the sandbox's network.
    Cut { sandbox: String, server: String },
    /// Restores a server's network after `Cut` or `Slow`.
    Heal { sandbox: String, server: String },
    /// Powers a server off.
    Kill { sandbox: String, server: String },
    /// Powers a server on.
    Start { sandbox: String, server: String },
    /// Adds delay and packet loss to a server's network.
    Slow { sandbox: String, server: String, delay: Span, loss: f32 },
}

/// Runs a request and returns the process's exit code.
pub fn run(request: Request) -> Result<u8> {
    match request {
        Request::Doctor => commands::doctor::run(),
        Request::Sandbox(request) => {
            require_root()?;
            commands::sandboxes::run(request)
        }
        Request::Up(request) => {
            require_root()?;
            commands::up::run(request)
        }
        Request::Join(request) => {
            require_root()?;
            commands::join::run(request)
        }
        Request::Restore(request) => {
            require_root()?;
            commands::restore::run(&request)
        }
        Request::Recover(request) => {
            require_root()?;
            commands::recover::run(&request)
        }
        Request::Readdress(request) => {
            require_root()?;
            commands::readdress::run(&request)
        }
        Request::Down => {
            require_root()?;
            commands::down::run()
        }
        Request::Leave { with_volumes } => {
            require_root()?;
            commands::down::leave(with_volumes)
        }
    }
}

/// Runs an internal subcommand that only Roost itself invokes, such as `roost shim`. Returns `None` if the first argument is not
/// one of them. For the daemon and for users' commands, the binary that an upgrade has selected replaces this process.
pub fn run_internal(args: &[OsString]) -> Option<ExitCode> {
    let rest = args.get(2..).unwrap_or_default().to_vec();
    let subcommand = args.get(1)?.to_str()?;
    // These helpers do as much work as containers give them. The exec helper does little, and starts for every health check.
    let is_pod_shim = subcommand == "shim" && rest.first().is_some_and(|first| first != "exec");
    if is_pod_shim || ["unpack", api::backup::session::WORKER, ::agent::cp_worker::SUBCOMMAND].contains(&subcommand) {
        runtime::leave_reserve();
    }
    Some(match subcommand {
        "shim" => runtime::shim::main(rest),
        "mount-worker" => storage::shared::worker().into(),
        ::agent::cp_worker::SUBCOMMAND => into_exit_code(::agent::cp_worker::main()),
        "unpack" => image::unpack::main(rest),
        "sandbox-init" => sandbox::init_main(rest),
        "sandbox-exec" => sandbox::exec_main(rest),
        "sandbox-relay" => sandbox::relay_main(rest),
        sandbox::PROVIDER_COMMAND => into_exit_code(providers::sandbox::answer(&rest)),
        "daemon" => {
            binaries::launch::exec_selected(args);
            into_exit_code(processes::daemon::run())
        }
        upgrade::DESCRIBE => into_exit_code(print_output(&format!("{}\n", serde_json::json!(upgrade::BinaryFacts::own())))),
        "manager" => into_exit_code(processes::manager::run()),
        "store" => into_exit_code(processes::store::run()),
        "agent" => into_exit_code(processes::agent::run()),
        api::backup::session::WORKER => {
            let format = config::load_any_format().map_or(api::FORMAT_VERSION, |config| config.format);
            into_exit_code(backup::worker::run(rest.first()?.as_ref(), format, runtime::set_background))
        }
        "wireguard" => net::wireguard::userspace::main(&rest),
        net::relay::SUBCOMMAND => net::relay::main(&rest),
        "endpoint-serve" => into_exit_code(processes::discovery_endpoint::run(rest)),
        // The servers of a sandbox cannot see a binary in this machine's state directory.
        "sandbox" => return None,
        _ => {
            binaries::launch::exec_selected(args);
            return None;
        }
    })
}

/// Converts the result of an internal process into its exit code, and prints any error.
fn into_exit_code(ended: Result<()>) -> ExitCode {
    match ended {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            // Avoid `eprintln!`, which panics if standard error is closed.
            let mut text = format!("{error}\n");
            text.extend(error.details.iter().map(|line| format!("  {line}\n")));
            let _ = std::io::stderr().write_all(text.as_bytes());
            ExitCode::from(error.kind.exit_code())
        }
    }
}

fn require_root() -> Result<()> {
    if nix::unistd::geteuid().is_root() {
        return Ok(());
    }
    Err(Error::new(Kind::NotAllowed, "this command needs root").hint("repeat it with sudo"))
}

/// Prints a progress line with a check mark to standard error.
fn print_progress(line: &str) {
    base::stdio::note(&format!("✓ {line}"));
}

/// Prints a command's result to standard output.
fn print_output(text: &str) -> Result<()> {
    base::stdio::print(text).map_err(|error| Error::failed(format!("cannot write to standard output: {error}")))
}
