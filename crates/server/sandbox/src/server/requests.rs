//! The socket through which a manager inside a sandbox asks for more servers. A server cannot create its siblings from within its
//! own namespaces, so the switch, which runs on the machine, starts a process there for each connection.

use crate::PROVIDER_COMMAND;
use nix::{
    sched::{CloneFlags, setns},
    sys::stat::{Mode, umask},
};
use std::{
    collections::VecDeque,
    io::{self, Write as _},
    os::{
        fd::{AsFd as _, OwnedFd},
        unix::{
            net::{UnixListener, UnixStream},
            process::CommandExt as _,
        },
    },
    path::{Path, PathBuf},
    process::{Child, Command},
    time::Duration,
};

/// The path at which a sandbox's servers see the socket.
pub const PROVIDER_SOCKET: &str = "/run/sandbox-provider.sock";
/// The socket's name in the sandbox's directory.
pub const SOCKET_FILE: &str = "provider.sock";
/// The most requests that are handled at a time.
const RUNNING_MAX: usize = 16;
/// How long a client may take to send its request or to read the answer.
const CLIENT_TIMEOUT: Duration = Duration::from_secs(10);
/// The pause after a connection could not be accepted or handled.
const ERROR_PAUSE: Duration = Duration::from_millis(100);

/// The listening socket, and what is needed to answer its connections.
pub struct Requests {
    listener: UnixListener,
    dir: PathBuf,
    binary: PathBuf,
    /// The machine's network namespace, which new servers use for downloads.
    outer: OwnedFd,
}

impl Requests {
    /// Creates the socket in a sandbox's directory, for root alone. The calling process must have one thread.
    pub fn listen(dir: &Path, outer: OwnedFd) -> Result<Self, String> {
        let listen = || -> io::Result<Self> {
            // The path is relative, because that of a socket is limited to 108 bytes.
            std::env::set_current_dir(dir)?;
            let mask = umask(Mode::S_IRWXG | Mode::S_IRWXO);
            let listener = UnixListener::bind(SOCKET_FILE);
            umask(mask);
            std::env::set_current_dir("/")?;
            Ok(Self { listener: listener?, dir: dir.to_owned(), binary: std::env::current_exe()?, outer })
        };
        listen().map_err(|error| format!("listen on {}: {error}", dir.join(SOCKET_FILE).display()))
    }

    /// Answers connections until the process is killed.
    pub fn serve(&self) -> ! {
        let mut running: VecDeque<Child> = VecDeque::new();
        loop {
            let accepted = self.listener.accept();
            running.retain_mut(|child| matches!(child.try_wait(), Ok(None)));
            if running.len() >= RUNNING_MAX
                && let Some(mut oldest) = running.pop_front()
            {
                let _ = oldest.wait();
            }
            match accepted.and_then(|(connection, _)| self.start(connection)) {
                Ok(child) => running.push_back(child),
                Err(error) => {
                    let _ = writeln!(io::stderr(), "a request for servers cannot be handled: {error}");
                    std::thread::sleep(ERROR_PAUSE);
                }
            }
        }
    }

    fn start(&self, connection: UnixStream) -> io::Result<Child> {
        connection.set_read_timeout(Some(CLIENT_TIMEOUT))?;
        connection.set_write_timeout(Some(CLIENT_TIMEOUT))?;
        let (connection, outer) = (OwnedFd::from(connection), self.outer.try_clone()?);
        let mut command = Command::new(&self.binary);
        command.arg(PROVIDER_COMMAND).arg(&self.dir).stdin(connection.try_clone()?).stdout(connection);
        // SAFETY: setns(2) is one system call, and allowed between fork and exec.
        unsafe { command.pre_exec(move || setns(outer.as_fd(), CloneFlags::CLONE_NEWNET).map_err(Into::into)) };
        command.spawn()
    }
}
