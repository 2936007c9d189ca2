//! The programs that make containers, run so that no container can write to them or run them: our own binary, and LXC's.
//!
//! Until a process that enters a container has become the container's program, `/proc/self/exe` leads to the server's file. A program
//! that an image calls `/proc/self/exe`, or a script whose interpreter is that, would be run from it; and root inside could write to it
//! once nobody runs it (CVE-2019-5736). So each is run from a mount of its own that is attached nowhere and is read-only; and as soon as a
//! shim runs, nothing else can be run from its mount. No copy is made, and the time it takes cannot be measured beside a start.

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

/// Tells a shim that it is run from a mount of its own.
const SEALED: &str = "ROOST_SHIM_SEALED";

/// A program of the server's as it is run. To be kept until it runs.
pub struct Sealed {
    name: PathBuf,
    /// None where the kernel cannot do this: then the program is run by its name.
    mount: Option<OwnedFd>,
}

impl Sealed {
    /// The program of this name.
    pub fn new(name: &Path) -> Self {
        Self { name: name.to_owned(), mount: seal(name).ok() }
    }

    /// Ready for arguments.
    pub fn command(&self) -> Command {
        let mut command = Command::new(self.mount.as_ref().map_or_else(|| self.name.clone(), fd_path));
        command.arg0(&self.name);
        command
    }
}

/// Program and first arguments of a shim.
pub struct ShimProgram {
    name: PathBuf,
    leading_args: Vec<OsString>,
    /// The file as it was when we began: another may take its name while we run. None where it cannot be sealed.
    file: Option<OwnedFd>,
}

impl ShimProgram {
    /// From what is configured.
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

/// A shim that has been started. To be kept until it has said something: its mount is its own to change as long as somebody holds it.
pub struct SpawnedShim {
    /// The process.
    pub child: Child,
    _program: Sealed,
}

/// In a shim, before anything else: from now on nothing can be run from where it was run from.
pub fn set_own_mount_noexec() -> Result<()> {
    if std::env::var_os(SEALED).is_none() {
        return Ok(());
    }
    let own = open_path(Path::new("/proc/self/exe"))?;
    match sys::change_mount(own.as_fd(), &MountChange { set: libc::MOUNT_ATTR_NOEXEC, userns: None }) {
        // An agent that was killed in this very moment has let go of the mount. It stays read-only, and the pod is not to be lost.
        Err(Error::Call { cause, .. }) if cause.raw_os_error() == Some(libc::EINVAL) => Ok(()),
        other => other,
    }
}

/// Keeps hold of a file, to find it again without its name.
fn open_path(file: &Path) -> Result<OwnedFd> {
    let flags = libc::O_PATH | libc::O_CLOEXEC;
    let held = OpenOptions::new().read(true).custom_flags(flags).open(file).map_err(|e| Error::io("open", file, e))?;
    Ok(held.into())
}

fn fd_path(file: &OwnedFd) -> PathBuf {
    PathBuf::from(format!("/proc/self/fd/{}", file.as_raw_fd()))
}

/// A read-only mount of one file, attached nowhere.
fn seal(program: &Path) -> Result<OwnedFd> {
    let mount = sys::clone_mount(program, false)?;
    sys::change_mount(mount.as_fd(), &MountChange { set: libc::MOUNT_ATTR_RDONLY, userns: None })?;
    Ok(mount)
}
