//! The composition root: the only place that knows every part. Builds the manager, the agent and the daemon that supervises them; makes
//! this machine a server and ends it again; and starts sandboxes.

mod commands;
mod config;
mod machine;
mod processes;

use api::{Error, Kind, Name, Result, Span, resource::NetworkType};
use std::{ffi::OsString, io::Write as _, net::IpAddr, process::ExitCode};

/// What a person asks of this machine.
pub enum Request {
    /// Found a cluster here.
    Up(Up),
    /// End everything of ours here.
    Down,
    /// Join a cluster.
    Join(Join),
    /// Restore a cluster from its backup.
    Restore(api::backup::Recovery),
    /// Leave it.
    Leave {
        /// Also when this server has volumes, whose data is deleted.
        with_volumes: bool,
    },
    /// What can this machine do?
    Doctor,
    /// Sandboxes.
    Sandbox(SandboxRequest),
}

/// How to found a cluster.
pub struct Up {
    /// Come back once it runs.
    pub detach: bool,
    /// Address other servers reach this one at.
    pub advertise: Option<IpAddr>,
    /// Name of this server.
    pub name: Option<Name>,
    /// Name of the cluster.
    pub cluster: Name,
    /// Addresses of all containers.
    pub range: String,
    /// Prefix length of a server's own part.
    pub prefix: u8,
    /// Names end in this.
    pub domain: String,
    /// How its own network connects servers: `vxlan`, `routed`, `bgp` or `wireguard`.
    pub network: NetworkType,
    /// That network has IPv6 too.
    pub ipv6: bool,
}

/// How to join one.
pub struct Join {
    /// The token.
    pub token: String,
    /// Name of this server.
    pub name: Option<Name>,
    /// Address other servers reach this one at.
    pub advertise: Option<IpAddr>,
    /// Addresses of its containers.
    pub subnet: Option<String>,
    /// Labels, `key=value`.
    pub labels: Vec<String>,
}

/// What to do with a sandbox.
pub enum SandboxRequest {
    /// Start one with so many servers.
    Up { sandbox: String, servers: u16, network: NetworkType, ipv6: bool },
    /// Remove it.
    Down { sandbox: String },
    /// List all, as a table or as JSON.
    List { json: bool },
    /// Run a command in a server.
    Enter { sandbox: String, server: String, command: Vec<String> },
    /// Cut a server off.
    Cut { sandbox: String, server: String },
    /// End a cut, and slowness.
    Heal { sandbox: String, server: String },
    /// Power it off.
    Kill { sandbox: String, server: String },
    /// Power it on.
    Start { sandbox: String, server: String },
    /// Make its network slow and lossy.
    Slow { sandbox: String, server: String, delay: Span, loss: f32 },
}

/// Runs a request; its exit code when it is not an error.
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

/// Processes of ours that nobody types: `roost shim …` and its like. None when the first word is something else.
pub fn run_internal(args: &[OsString]) -> Option<ExitCode> {
    let rest = args.get(2..).unwrap_or_default().to_vec();
    Some(match args.get(1)?.to_str()? {
        "shim" => runtime::shim::main(rest),
        "mount-worker" => storage::shared::worker().into(),
        ::agent::cp_worker::SUBCOMMAND => into_exit_code(::agent::cp_worker::main()),
        "unpack" => image::unpack::main(rest),
        "sandbox-init" => sandbox::init_main(rest),
        "sandbox-exec" => sandbox::exec_main(rest),
        "sandbox-relay" => sandbox::relay_main(rest),
        "daemon" => into_exit_code(processes::daemon::run()),
        "manager" => into_exit_code(processes::manager::run()),
        "agent" => into_exit_code(processes::agent::run()),
        api::backup::session::WORKER => into_exit_code(backup::worker::run(rest.first()?.as_ref())),
        "wireguard" => net::wireguard::userspace::main(&rest),
        "endpoint-serve" => into_exit_code(processes::discovery_endpoint::run(rest)),
        _ => return None,
    })
}

/// The end of a part that ran as a process of its own.
fn into_exit_code(ended: Result<()>) -> ExitCode {
    match ended {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            // Not by a macro that panics when nobody takes it.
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
    Err(Error::new(Kind::NotAllowed, "this needs root").hint("repeat it with sudo"))
}

/// A talk line on standard error.
fn print_progress(line: &str) {
    base::stdio::note(&format!("✓ {line}"));
}

/// What was asked for, on standard output.
fn print_output(text: &str) -> Result<()> {
    base::stdio::print(text).map_err(|error| Error::failed(format!("cannot write to standard output: {error}")))
}
