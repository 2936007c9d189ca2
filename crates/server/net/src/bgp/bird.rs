//! Manages BIRD, the BGP daemon: starts it if it is not running, and sends it commands over its control socket.

use crate::error::{Error, Result};
use nix::unistd::User;
use std::{
    fs,
    io::{self, BufRead as _, BufReader, Write as _},
    os::unix::{
        fs::{DirBuilderExt as _, chown},
        net::UnixStream,
    },
    path::{Path, PathBuf},
    process::{Command, Stdio},
    time::Duration,
};

/// The names of BIRD's files. BIRD receives them as relative paths, because it drops root privileges and then cannot traverse the
/// parent directories.
const CONFIG_FILE: &str = "bird.conf";
const SOCKET_FILE: &str = "bird.ctl";
const PID_FILE: &str = "bird.pid";
/// The user that BIRD runs as, which its package creates.
const USER: &str = "bird";
/// The timeout for the control socket. A healthy BIRD responds within a millisecond.
const SOCKET_TIMEOUT: Duration = Duration::from_secs(5);

/// A handle to one server's BIRD daemon.
pub struct Bird {
    /// The directory for BIRD's files, such as `/run/roost/bird`.
    pub directory: PathBuf,
    /// The path of the `bird` program, from the bird2 package.
    pub program: PathBuf,
}

impl Bird {
    /// Ensures that BIRD runs with this configuration. Returns the number of changes, 0 or 1.
    pub fn ensure(&self, config: &str) -> Result<usize> {
        let path = self.directory.join(CONFIG_FILE);
        let is_known = fs::read_to_string(&path).is_ok_and(|known| known == config);
        let is_there = self.connect().is_ok();
        if is_known && is_there {
            return Ok(0);
        }
        fs::DirBuilder::new()
            .recursive(true)
            .mode(0o755)
            .create(&self.directory)
            .map_err(failed("create the directory for bird"))?;
        write(&path, config).map_err(failed("write the configuration of bird"))?;
        // An unchanged configuration means that BIRD died. Restart it gracefully, so that its routes stay until the peers have
        // announced theirs again.
        let applied = if is_there { self.send_command("configure") } else { self.start(is_known) };
        if applied.is_err() {
            // Delete the file, so that the next call applies the configuration again.
            let _ = fs::remove_file(&path);
        }
        applied.map(|()| 1)
    }

    /// Stops BIRD, which withdraws its routes, and removes its files. Returns 1 if there was anything to remove, and 0 otherwise.
    pub fn stop(&self) -> Result<usize> {
        if !self.directory.exists() {
            return Ok(0);
        }
        if self.connect().is_ok() {
            self.send_command("down")?;
        }
        fs::remove_dir_all(&self.directory).map_err(failed("remove the files of bird"))?;
        Ok(1)
    }

    fn connect(&self) -> io::Result<UnixStream> {
        let stream = UnixStream::connect(self.directory.join(SOCKET_FILE))?;
        stream.set_read_timeout(Some(SOCKET_TIMEOUT))?;
        stream.set_write_timeout(Some(SOCKET_TIMEOUT))?;
        Ok(stream)
    }

    fn send_command(&self, command: &str) -> Result<()> {
        let mut stream = self.connect().map_err(failed("communicate with bird"))?;
        let mut lines = BufReader::new(stream.try_clone().map_err(failed("communicate with bird"))?).lines();
        let mut answer = || -> io::Result<String> {
            let mut said = Vec::new();
            for line in lines.by_ref() {
                let line = line?;
                let is_last = is_last(&line);
                said.push(line);
                if is_last {
                    return Ok(said.join("; "));
                }
            }
            Err(io::ErrorKind::UnexpectedEof.into())
        };
        let mut exchange = || -> io::Result<String> {
            answer()?;
            writeln!(stream, "{command}")?;
            answer()
        };
        let said = exchange().map_err(failed("communicate with bird"))?;
        if is_error_reply(&said) { Err(Error::BadRoutes(said)) } else { Ok(()) }
    }

    /// Starts BIRD. The command forks a detached daemon, and exits once that has opened its socket. `graceful` keeps the routes
    /// of a previous run.
    fn start(&self, graceful: bool) -> Result<()> {
        let mut command = Command::new(&self.program);
        command
            .current_dir(&self.directory)
            .args(["-c", CONFIG_FILE, "-s", SOCKET_FILE, "-P", PID_FILE])
            .args(graceful.then_some("-R"));
        if let Ok(Some(user)) = User::from_name(USER) {
            chown(&self.directory, Some(user.uid.as_raw()), Some(user.gid.as_raw()))
                .map_err(failed("create the directory for bird"))?;
            command.args(["-u", USER, "-g", USER]);
        }
        let ended = command.stdin(Stdio::null()).stdout(Stdio::null()).output().map_err(|source| match source.kind() {
            io::ErrorKind::NotFound => Error::NoBird,
            _ => failed("start bird")(source),
        })?;
        let said = String::from_utf8_lossy(&ended.stderr).trim().to_owned();
        if ended.status.success() { Ok(()) } else { Err(Error::BadRoutes(said)) }
    }
}

/// Replaces the file at `path`. BIRD owns the directory, so a symlink that it may have put there is not followed.
fn write(path: &Path, text: &str) -> io::Result<()> {
    match fs::remove_file(path) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
        _ => {}
    }
    fs::OpenOptions::new().write(true).create_new(true).open(path)?.write_all(text.as_bytes())
}

fn failed(what: &'static str) -> impl Fn(io::Error) -> Error {
    move |source| Error::kernel(what, source)
}

/// Whether `line` is the last of a reply. Reply lines start with a four-digit code, which is followed by a dash on all but the
/// last.
fn is_last(line: &str) -> bool {
    line.len() >= 4 && line.as_bytes()[..4].iter().all(u8::is_ascii_digit) && line.as_bytes().get(4) != Some(&b'-')
}

/// Whether a reply contains an error code. Codes of run-time errors start with 8, and codes of parse errors with 9.
fn is_error_reply(answer: &str) -> bool {
    answer.split("; ").any(|line| line.starts_with(['8', '9']))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn answers_end_with_their_last_number() {
        assert!(!is_last("0002-Reading configuration from bird.conf") && !is_last(" more") && is_last("0003 Reconfigured"));
        assert!(
            is_error_reply("0002-Reading configuration; 8002 bird.conf:3:1 syntax error")
                && !is_error_reply("0004 Reconfiguration")
        );
    }
}
