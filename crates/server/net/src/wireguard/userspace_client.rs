//! The driver's client for user-space WireGuard processes: starts a missing process and sends requests to its socket.

use super::state::{LinkState, LinkUpdate, Request};
use crate::error::{Error, Result};
use std::{
    ffi::OsString,
    fs,
    io::{self, Read as _, Write as _},
    os::unix::{fs::DirBuilderExt as _, net::UnixStream},
    path::PathBuf,
    process::{Command, Stdio},
    time::Duration,
};

/// The timeout for a request. A healthy process responds within a millisecond.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);

/// Finds and starts the user-space WireGuard process of each link.
#[derive(Clone, Debug)]
pub struct Processes {
    /// The directory with one control socket for each link.
    pub directory: PathBuf,
    /// The program and leading arguments that run [`super::userspace::main`].
    pub program: Vec<OsString>,
}

impl Processes {
    fn socket(&self, link: &str) -> PathBuf {
        self.directory.join(format!("{link}.sock"))
    }

    /// Returns a link's state. If its process is not running, starts it in the calling thread's network namespace.
    pub fn state(&self, link: &str) -> Result<LinkState> {
        if let Ok(state) = self.send_request(link, &Request::State) {
            return Ok(state.unwrap_or_default());
        }
        self.start(link)?;
        Ok(self.send_request(link, &Request::State)?.unwrap_or_default())
    }

    /// Returns a link's state, or `None` if its process is not running.
    pub fn state_if_running(&self, link: &str) -> Option<LinkState> {
        self.send_request(link, &Request::State).ok().flatten()
    }

    pub fn update(&self, link: &str, order: &LinkUpdate) -> Result<()> {
        self.send_request(link, &Request::Order(order.clone())).map(drop)
    }

    /// Stops a link's process and removes its socket. Succeeds if there is no process.
    pub fn stop(&self, link: &str) -> Result<()> {
        let _ = self.send_request(link, &Request::End);
        let socket = self.socket(link);
        match fs::remove_file(&socket) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => {
                Err(Error::kernel(format!("remove {}", socket.display()), error))
            }
            _ => {
                // This fails, harmlessly, while the directory still holds the sockets of other links.
                let _ = fs::remove_dir(&self.directory);
                Ok(())
            }
        }
    }

    fn send_request(&self, link: &str, request: &Request) -> Result<Option<LinkState>> {
        let asked = || -> io::Result<super::state::Response> {
            let mut stream = UnixStream::connect(self.socket(link))?;
            stream.set_read_timeout(Some(REQUEST_TIMEOUT))?;
            stream.set_write_timeout(Some(REQUEST_TIMEOUT))?;
            stream.write_all(format!("{}\n", serde_json::to_string(request)?).as_bytes())?;
            let mut answer = String::new();
            stream.read_to_string(&mut answer)?;
            Ok(model::json::from_str(&answer)?)
        };
        let failed = |error: io::Error| Error::kernel(format!("communicate with the process of link {link}"), error);
        asked().and_then(|answer| answer.map_err(io::Error::other)).map_err(failed)
    }

    /// Starts a link's process. The command forks a detached daemon, and exits once the link and the socket are open.
    fn start(&self, link: &str) -> Result<()> {
        let failed = |error: io::Error| Error::kernel(format!("start the process of link {link}"), error);
        let (program, arguments) = self.program.split_first().ok_or_else(|| failed(io::Error::other("there is no program")))?;
        fs::DirBuilder::new().recursive(true).mode(0o700).create(&self.directory).map_err(failed)?;
        let mut command = Command::new(program);
        command.args(arguments).arg(link).arg(self.socket(link)).stdin(Stdio::null()).stdout(Stdio::null());
        let ended = command.output().map_err(failed)?;
        if ended.status.success() {
            return Ok(());
        }
        Err(failed(io::Error::other(String::from_utf8_lossy(&ended.stderr).trim().to_owned())))
    }
}
