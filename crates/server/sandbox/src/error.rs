//! The sandbox's error type and its conversion to API errors.

use std::{io, path::PathBuf};

/// A result whose error defaults to [`SandboxError`].
pub type Result<T, E = SandboxError> = std::result::Result<T, E>;

/// The reason why a sandbox operation failed.
#[derive(Debug, thiserror::Error)]
pub enum SandboxError {
    /// The sandbox's name is invalid.
    #[error("{0}")]
    Name(model::error::Error),
    /// Too few or too many servers.
    #[error("a sandbox has 1 to {most} servers, not {asked}")]
    Count {
        /// The requested number of servers.
        asked: u16,
        /// The maximum number of servers on the underlay.
        most: u16,
    },
    /// A sandbox with this name already exists.
    #[error("sandbox \"{0}\" exists already (whole, or left by a crash): take it down first")]
    Exists(String),
    /// No sandbox has this name.
    #[error("there is no sandbox \"{name}\" in {base}")]
    NoSandbox {
        /// The requested name.
        name: String,
        /// The base directory that was searched.
        base: PathBuf,
    },
    /// The sandbox has no such server.
    #[error("sandbox \"{sandbox}\" has no server \"{server}\", it has {known}")]
    NoServer {
        sandbox: String,
        /// The requested server name.
        server: String,
        /// The names of the existing servers, separated by commas.
        known: String,
    },
    /// The operation needs a running server, but this one is powered off.
    #[error("server \"{0}\" is powered off: start it first")]
    Off(String),
    /// The server cannot be started because it is already running.
    #[error("server \"{0}\" is up already")]
    On(String),
    /// The process that holds the sandbox's underlay network has died, or the state file is missing or unusable.
    #[error("sandbox \"{name}\" is broken ({why}): take it down and create it again")]
    Broken {
        /// The sandbox's name.
        name: String,
        /// A description of the damage.
        why: String,
    },
    /// Another command held the sandbox's lock until the timeout.
    #[error("sandbox \"{0}\" is locked by another command that is still running")]
    Busy(String),
    /// The binary is at a path that the servers' own mounts would hide.
    #[error("servers cannot see the binary {0}: put it outside of /run, /proc, /sys, /dev/shm and /var/lib/roost")]
    Hidden(PathBuf),
    /// An argument of a server's boot command is empty or has a line break. The command is stored with one argument per line.
    #[error("an argument of a boot command cannot hold a line break")]
    BootArgument,
    /// The packet loss for a slow link is not a valid percentage.
    #[error("a loss of {0} percent is not between 0 and 100")]
    Loss(f32),
    /// An external tool such as `ip` or `tc` failed.
    #[error("`{command}` failed: {stderr}")]
    Tool {
        /// The program and its arguments.
        command: String,
        /// The tool's standard error.
        stderr: String,
    },
    /// A process of the sandbox failed to start.
    #[error("{what} did not start: {why}")]
    Start {
        /// A description of the process.
        what: String,
        /// The reason for the failure.
        why: String,
    },
    /// A process or cgroup still existed after the timeout for its removal.
    #[error("{what} is still there after {seconds} seconds")]
    RemovalTimeout {
        /// A description of the process or cgroup.
        what: String,
        /// The timeout in seconds.
        seconds: u64,
    },
    /// A system call failed.
    #[error("{what}: {source}")]
    Io {
        /// The attempted operation, including its path.
        what: String,
        /// The operating system's error.
        source: io::Error,
    },
}

impl SandboxError {
    /// Returns a closure for `map_err` that wraps an I/O error with the attempted operation.
    pub(crate) fn io<E: Into<io::Error>>(what: impl Into<String>) -> impl FnOnce(E) -> Self {
        let what = what.into();
        move |source| Self::Io { what, source: source.into() }
    }
}

impl From<SandboxError> for model::error::Error {
    fn from(error: SandboxError) -> Self {
        use model::error::Kind;
        let kind = match &error {
            SandboxError::Name(inner) => return inner.clone(),
            SandboxError::Count { .. } | SandboxError::BootArgument | SandboxError::Loss(_) | SandboxError::Hidden(_) => {
                Kind::Usage
            }
            SandboxError::NoSandbox { .. } | SandboxError::NoServer { .. } => Kind::NotFound,
            SandboxError::Exists(_) | SandboxError::On(_) | SandboxError::Busy(_) => Kind::Conflict,
            SandboxError::Off(_) | SandboxError::Broken { .. } => Kind::Unreachable,
            _ => Kind::Failed,
        };
        Self::new(kind, error.to_string())
    }
}
