//! A link's own process, as the driver sees it: started when it is missing, and spoken with through its socket.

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

/// It answers within a millisecond. One that does not is none.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);

/// Where links' processes are found, and how they are started.
#[derive(Clone, Debug)]
pub struct Processes {
    /// One socket for each.
    pub directory: PathBuf,
    /// Program and first arguments that end in [`super::tunnel::main`].
    pub program: Vec<OsString>,
}

impl Processes {
    fn socket(&self, link: &str) -> PathBuf {
        self.directory.join(format!("{link}.sock"))
    }

    /// How a link is. Its process is started if it is not there, in the calling thread's network namespace.
    pub fn state(&self, link: &str) -> Result<LinkState> {
        if let Ok(state) = self.send_request(link, &Request::State) {
            return Ok(state.unwrap_or_default());
        }
        self.start(link)?;
        Ok(self.send_request(link, &Request::State)?.unwrap_or_default())
    }

    /// How a link is; None if it has no process.
    pub fn state_if_running(&self, link: &str) -> Option<LinkState> {
        self.send_request(link, &Request::State).ok().flatten()
    }

    /// Changes a link.
    pub fn update(&self, link: &str, order: &LinkUpdate) -> Result<()> {
        self.send_request(link, &Request::Order(order.clone())).map(drop)
    }

    /// Ends a link's process. None there is fine.
    pub fn stop(&self, link: &str) -> Result<()> {
        let _ = self.send_request(link, &Request::End);
        let socket = self.socket(link);
        match fs::remove_file(&socket) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => {
                Err(Error::kernel(format!("remove {}", socket.display()), error))
            }
            _ => {
                // With the last one.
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
            Ok(serde_json::from_str(&answer)?)
        };
        let failed = |error: io::Error| Error::kernel(format!("speak with the process of link {link}"), error);
        asked().and_then(|answer| answer.map_err(io::Error::other)).map_err(failed)
    }

    /// The process that is started leaves another behind, and ends when that is ready.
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
