//! Runs the programs that create containers (the Roost binary and the LXC tools) so that no container can overwrite or execute
//! them.
//!
//! Until a process that enters a container calls `execve`, `/proc/self/exe` points to the host's binary. An image whose program
//! or script interpreter is `/proc/self/exe` would run that binary, and root in the container could overwrite it once it is no
//! longer running (CVE-2019-5736). Each program is therefore "sealed": it runs from its own detached, read-only mount. As soon as
//! a shim runs, it also marks its mount `noexec`. This needs no copy of the binary and adds no measurable start time.

use crate::{
    Error, Result,
    sys::{self, MountChange},
};
use std::{
    ffi::OsString,
    fs::OpenOptions,
    os::{
        fd::{AsFd as _, AsRawFd as _, OwnedFd},
        unix::{fs::OpenOptionsExt as _, process::CommandExt as _},
    },
    path::{Path, PathBuf},
    process::{Child, Command},
};

/// The environment variable that tells a shim that it runs from its own detached, read-only mount.
const SEALED: &str = "ROOST_SHIM_SEALED";

/// A host program on a detached, read-only mount. This value must be kept until the program has started.
pub struct Sealed {
    name: PathBuf,
    /// The mount, or `None` if the kernel cannot create it. The program is then run by its path.
    mount: Option<OwnedFd>,
}

impl Sealed {
    pub fn new(name: &Path) -> Self {
        Self { name: name.to_owned(), mount: seal(name).ok() }
    }

    /// Returns a command that runs the program, without arguments yet.
    pub fn command(&self) -> Command {
        let mut command = Command::new(self.mount.as_ref().map_or_else(|| self.name.clone(), fd_path));
        command.arg0(&self.name);
        command
    }
}

/// The executable and leading arguments that start a shim.
pub struct ShimProgram {
    name: PathBuf,
    leading_args: Vec<OsString>,
    /// The executable as opened at start-up, because the file at its path may be replaced later. `None` if it cannot be given a
    /// detached, read-only mount.
    file: Option<OwnedFd>,
}

impl ShimProgram {
    /// Opens the configured shim command, which is a program followed by arguments.
    pub fn new(configured: &[OsString]) -> Result<Self> {
        let (name, first) = configured.split_first().ok_or_else(|| Error::text("no program is configured as shim"))?;
        let tried = open_path(Path::new(name)).and_then(|file| seal(&fd_path(&file)).map(|_| file));
        let file = tried.inspect_err(|error| tracing::warn!(%error, "the shim's program is not sealed")).ok();
        Ok(Self { name: name.into(), leading_args: first.to_vec(), file })
    }

    /// Starts a shim. `fill` adds its arguments and streams.
    pub fn spawn(&self, fill: impl FnOnce(&mut Command)) -> Result<SpawnedShim> {
        let mount = self.file.as_ref().map(|file| seal(&fd_path(file))).transpose()?;
        let program = Sealed { name: self.name.clone(), mount };
        let mut command = program.command();
        command.args(&self.leading_args);
        if program.mount.is_some() {
            command.env(SEALED, "1");
        }
        fill(&mut command);
        let child = command.spawn().map_err(|e| Error::call("run the shim", e))?;
        Ok(SpawnedShim { child, _program: program })
    }
}

/// A started shim process. Keep this value until the shim has sent its first message, because the shim can change its mount's
/// flags only while a descriptor holds the mount.
pub struct SpawnedShim {
    pub child: Child,
    _program: Sealed,
}

/// Marks the mount that this process was run from as `noexec`. A shim calls this before anything else.
pub fn set_own_mount_noexec() -> Result<()> {
    if std::env::var_os(SEALED).is_none() {
        return Ok(());
    }
    let own = open_path(Path::new("/proc/self/exe"))?;
    match sys::change_mount(own.as_fd(), &MountChange { set: libc::MOUNT_ATTR_NOEXEC, userns: None }) {
        // The agent has just been killed, which closed the descriptor that held the mount. The mount stays read-only, so the pod
        // may still start.
        Err(Error::Call { cause, .. }) if cause.raw_os_error() == Some(libc::EINVAL) => Ok(()),
        other => other,
    }
}

/// Opens a file with `O_PATH`, so that it can be accessed later without its name.
fn open_path(file: &Path) -> Result<OwnedFd> {
    let flags = libc::O_PATH | libc::O_CLOEXEC;
    let held = OpenOptions::new().read(true).custom_flags(flags).open(file).map_err(|e| Error::io("open", file, e))?;
    Ok(held.into())
}

fn fd_path(file: &OwnedFd) -> PathBuf {
    PathBuf::from(format!("/proc/self/fd/{}", file.as_raw_fd()))
}

/// Creates a detached, read-only mount of one file.
fn seal(program: &Path) -> Result<OwnedFd> {
    let mount = sys::clone_mount(program, false)?;
    sys::change_mount(mount.as_fd(), &MountChange { set: libc::MOUNT_ATTR_RDONLY, userns: None })?;
    Ok(mount)
}
