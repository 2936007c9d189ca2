//! The last steps before a container's program runs: signal reset, terminal, seccomp filter and `execve`.
//!
//! This code runs inside the container, with its user and capabilities, for the first process and for every `exec`.

use crate::{
    Error, Result,
    container::init,
    error::StartFailure,
    security::{confinement::Confinement, user::User},
    sys,
};
use libcontainer::workload::{Executor, ExecutorError, ExecutorSetEnvsError, ExecutorValidationError};
use nix::sys::socket::{ControlMessage, MsgFlags, sendmsg};
use oci_spec::runtime::Spec;
use std::{
    collections::HashMap,
    ffi::CString,
    io::{ErrorKind, IoSlice},
    os::fd::{AsRawFd as _, FromRawFd as _, OwnedFd, RawFd},
};

/// A program to execute in a container.
#[derive(Clone, Debug)]
pub struct Program {
    /// Program and arguments; never empty.
    pub argv: Vec<String>,
    /// The complete environment, as `KEY=value` entries.
    pub env: Vec<String>,
    /// If set, a new pty is opened for the program and its master is sent over this socket.
    pub terminal: Option<RawFd>,
    /// Columns and rows of the terminal.
    pub size: (u16, u16),
    /// The security restrictions to apply.
    pub confinement: Confinement,
    /// The user to switch to, if the caller is still root.
    pub user: Option<User>,
    /// Whether the calling process becomes an init process, with the program as its child.
    pub init: bool,
}

/// The default columns and rows of a terminal.
pub const TERMINAL_SIZE: (u16, u16) = (80, 24);

impl Program {
    /// Executes the program. Returns only on failure.
    pub fn launch(&self) -> StartFailure {
        self.prepare().map_or_else(Into::into, |()| self.execute())
    }

    fn prepare(&self) -> Result<()> {
        sys::reset_signals();
        // SAFETY: the call takes only an integer.
        unsafe { libc::umask(0o022) };
        let first = self.user.is_some() && self.confinement.needs_early_filter();
        if first {
            self.confinement.install_filter()?;
        }
        if let Some(user) = &self.user {
            self.confinement.become_user(user)?;
        }
        if let Some(socket) = self.terminal {
            let (columns, rows) = self.size;
            open_terminal(socket, columns, rows)?;
        }
        if !first {
            self.confinement.install_filter()?;
        }
        if self.init { init::fork_init() } else { Ok(()) }
    }

    /// Calls `execve`. A name without a slash is tried in each directory of the container's `PATH`, as in a shell.
    fn execute(&self) -> StartFailure {
        let Some(name) = self.argv.first().filter(|n| !n.is_empty()) else {
            return StartFailure::permanent(127, "there is no program to run: the image names none and none was given");
        };
        let (Ok(argv), Ok(env)) = (c_strings(&self.argv), c_strings(&self.env)) else {
            return StartFailure::permanent(126, format!("an argument or variable of {name:?} contains a zero byte"));
        };
        let mut denied = None;
        for path in self.candidates(name) {
            let Ok(path) = CString::new(path) else { continue };
            let Err(errno) = nix::unistd::execve(&path, &argv, &env);
            let error = std::io::Error::from(errno);
            match error.kind() {
                ErrorKind::NotFound | ErrorKind::NotADirectory => {}
                _ => denied = Some(error),
            }
        }
        match denied {
            Some(error) => StartFailure::permanent(126, format!("program {name:?} cannot be executed: {error}")),
            None if name.contains('/') => StartFailure::permanent(
                127,
                format!("program {name:?} does not exist in the container, or the interpreter it asks for does not"),
            ),
            None => StartFailure::permanent(127, format!("program {name:?} is not in the container's PATH")),
        }
    }

    fn candidates(&self, name: &str) -> Vec<String> {
        if name.contains('/') {
            return vec![name.to_owned()];
        }
        let path = self.env.iter().find_map(|e| e.strip_prefix("PATH=")).unwrap_or_default();
        path.split(':').map(|directory| format!("{}/{name}", if directory.is_empty() { "." } else { directory })).collect()
    }
}

fn c_strings(all: &[String]) -> Result<Vec<CString>, std::ffi::NulError> {
    all.iter().map(|s| CString::new(s.as_str())).collect()
}

/// Opens a pty in the container, makes its slave the controlling terminal and standard streams, and sends the master over
/// `socket`.
fn open_terminal(socket: RawFd, columns: u16, rows: u16) -> Result<()> {
    let flags = libc::O_RDWR | libc::O_NOCTTY | libc::O_CLOEXEC;
    // SAFETY: the path is a constant.
    let master = unsafe { libc::open(c"/dev/ptmx".as_ptr(), flags) };
    if master < 0 {
        return Err(Error::errno("open the container's /dev/ptmx"));
    }
    // SAFETY: the kernel has just created this descriptor, so nothing else owns it.
    let master = unsafe { OwnedFd::from_raw_fd(master) };
    let unlock: libc::c_int = 0;
    // SAFETY: both arguments have the types that the requests expect (ioctl_tty(2)).
    let slave = unsafe {
        libc::ioctl(master.as_raw_fd(), libc::TIOCSPTLCK, &raw const unlock);
        libc::ioctl(master.as_raw_fd(), libc::TIOCGPTPEER, libc::O_RDWR | libc::O_NOCTTY)
    };
    if slave < 0 {
        return Err(Error::errno("open the terminal"));
    }
    resize(master.as_raw_fd(), columns, rows)?;
    // SAFETY: we own the descriptors, and this process leads a session that has no controlling terminal.
    let taken = unsafe {
        let taken = libc::ioctl(slave, libc::TIOCSCTTY, 0) == 0 && (0..3).all(|n| libc::dup2(slave, n) == n);
        if slave > 2 {
            libc::close(slave);
        }
        taken
    };
    if !taken {
        return Err(Error::errno("take the terminal"));
    }
    let message = [ControlMessage::ScmRights(&[master.as_raw_fd()])];
    sendmsg::<()>(socket, &[IoSlice::new(b"t")], &message, MsgFlags::empty(), None)
        .map(drop)
        .map_err(|e| Error::call("hand over the terminal", e))
}

/// Sets the window size of a terminal.
pub fn resize(master: RawFd, columns: u16, rows: u16) -> Result<()> {
    let size = libc::winsize { ws_row: rows, ws_col: columns, ws_xpixel: 0, ws_ypixel: 0 };
    // SAFETY: the structure lives through the call.
    if unsafe { libc::ioctl(master, libc::TIOCSWINSZ, &raw const size) } < 0 {
        return Err(Error::errno("set the terminal's size"));
    }
    Ok(())
}

/// The libcontainer executor for a container's first process. libcontainer calls it in the finished container instead of its own
/// `execve` step.
#[derive(Clone)]
pub struct FirstProgram {
    pub program: Program,
    /// A pipe that a successful `execve` closes. On failure, the reason is written to it.
    pub failure_pipe: RawFd,
}

impl Executor for FirstProgram {
    fn exec(&self, _: &Spec) -> Result<(), ExecutorError> {
        let failure = self.program.launch();
        let text = serde_json::to_vec(&failure).unwrap_or_default();
        // SAFETY: `text` outlives the `write`. The launch has failed, so the process exits without running destructors.
        unsafe {
            libc::write(self.failure_pipe, text.as_ptr().cast(), text.len());
            libc::_exit(failure.code)
        }
    }

    fn validate(&self, _: &Spec) -> Result<(), ExecutorValidationError> {
        Ok(())
    }

    fn setup_envs(&self, _: HashMap<String, String>) -> Result<(), ExecutorSetEnvsError> {
        Ok(())
    }
}
