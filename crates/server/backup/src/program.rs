//! What restic, sftp and curl are started with: a clean environment, and secrets as in-memory files.

use crate::error_context;
use model::Result;
use nix::sys::{
    memfd::{MFdFlags, memfd_create},
    prctl::set_pdeathsig,
    signal::Signal,
};
use std::{
    fs::{File, Permissions},
    io::Write as _,
    os::{
        fd::AsRawFd as _,
        unix::{fs::PermissionsExt as _, process::CommandExt as _},
    },
    process::{Command, Stdio},
};

/// The environment variables that a program inherits. Others could select a different repository or passphrase.
const INHERITED_VARIABLES: [&str; 7] =
    ["PATH", "HTTPS_PROXY", "https_proxy", "NO_PROXY", "no_proxy", "SSL_CERT_FILE", "SSH_AUTH_SOCK"];

/// Returns the command for a program that ends with the worker, and whose output is piped.
pub fn command(program: &str) -> Command {
    let mut command = Command::new(program);
    command.env_clear().env("HOME", "/root");
    command.envs(INHERITED_VARIABLES.into_iter().filter_map(|name| Some((name, std::env::var_os(name)?))));
    command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped());
    // On SIGINT restic removes its lock before it exits.
    // SAFETY: prctl is async-signal-safe, and touches no memory.
    unsafe { command.pre_exec(|| Ok(set_pdeathsig(Signal::SIGINT)?)) };
    command
}

/// A file in memory that only root can read.
pub struct MemoryFile(File);

impl MemoryFile {
    /// Creates a file with this text and a line end.
    pub fn new(text: &str) -> Result<Self> {
        let mut file =
            File::from(memfd_create(c"secret", MFdFlags::MFD_CLOEXEC).map_err(error_context("make a file in memory"))?);
        let written = file.set_permissions(Permissions::from_mode(0o600)).and_then(|()| writeln!(file, "{text}"));
        written.map_err(error_context("write a file in memory"))?;
        Ok(Self(file))
    }

    /// Returns the file's path. It is in this process's `/proc` entry, because ssh closes inherited descriptors.
    pub fn path(&self) -> String {
        format!("/proc/{}/fd/{}", std::process::id(), self.0.as_raw_fd())
    }
}
