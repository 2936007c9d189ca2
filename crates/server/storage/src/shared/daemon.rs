//! Manages long-running storage daemons. Like container shims, they outlive the agent, and the next agent process finds them by
//! pid and start time.

use super::context::{entries, remove, write_if_changed};
use nix::{
    sys::signal::{Signal, kill, killpg},
    unistd::Pid,
};
use std::{
    fs, io,
    os::unix::process::CommandExt as _,
    path::{Path, PathBuf},
    process::{Command, Stdio},
    time::Duration,
};

/// The size in bytes above which a daemon's log is truncated. The limit is low because the logs are on a tmpfs.
const MAX_LOG_BYTES: u64 = 1 << 20;
/// How long a daemon has to exit after SIGTERM, and again after SIGKILL.
const GRACE: Duration = Duration::from_secs(5);
/// How often to check whether a daemon has exited.
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// A storage daemon, identified by the path that its files (log, configuration and so on) share apart from their extensions.
pub struct Daemon(pub PathBuf);

/// Returns a process's start time in clock ticks since boot (proc_pid_stat(5), field 22), or `None` if it has exited.
pub fn start_ticks(pid: u32) -> Option<u64> {
    let stat = fs::read_to_string(format!("/proc/{pid}/stat")).ok()?;
    let mut fields = stat.rsplit_once(") ")?.1.split(' ');
    fields.next().filter(|state| *state != "Z")?;
    fields.nth(18)?.parse().ok()
}

/// Stops each daemon in the directory `home` for whose name `keep` returns false. They stop in name order, so a MooseFS master
/// stops after the daemons that must disconnect from it.
pub fn retain(home: &Path, keep: impl Fn(&str) -> bool) -> io::Result<()> {
    names(home).iter().filter(|name| !keep(name)).try_for_each(|name| Daemon(home.join(name)).stop())
}

/// Kills each daemon in the directory `home` whose name ends with `suffix`. One that does not end does not spare the others.
pub fn kill_all(home: &Path, suffix: &str) -> io::Result<()> {
    let chosen = names(home).into_iter().filter(|name| name.ends_with(suffix));
    let outcomes: Vec<_> = chosen.map(|name| Daemon(home.join(name)).kill()).collect();
    outcomes.into_iter().collect()
}

fn names(home: &Path) -> Vec<String> {
    let mut names: Vec<_> = entries(home).filter_map(|file| file.strip_suffix(".process").map(str::to_owned)).collect();
    names.sort();
    names
}

impl Daemon {
    pub fn file(&self, extension: &str) -> PathBuf {
        self.0.with_extension(extension)
    }

    fn pid(&self) -> Option<Pid> {
        let text = fs::read_to_string(self.file("process")).ok()?;
        let (pid, started) = text.split_once(' ')?;
        let pid: u32 = pid.parse().ok()?;
        (start_ticks(pid)? == started.parse::<u64>().ok()?).then(|| Pid::from_raw(pid.cast_signed()))
    }

    pub fn is_running(&self) -> bool {
        self.pid().is_some()
    }

    /// Starts the daemon unless it is running, and truncates an oversized log. The command must stay in the foreground.
    pub fn ensure(&self, command: &mut Command) -> io::Result<()> {
        let log = fs::OpenOptions::new().create(true).append(true).open(self.file("log"))?;
        if log.metadata()?.len() > MAX_LOG_BYTES {
            log.set_len(0)?;
        }
        if self.is_running() {
            return Ok(());
        }
        command
            .env_remove("NOTIFY_SOCKET")
            .current_dir("/")
            .process_group(0)
            .stdin(Stdio::null())
            .stdout(log.try_clone()?)
            .stderr(log);
        let mut child = command
            .spawn()
            .map_err(|error| io::Error::other(format!("cannot run {}: {error}", command.get_program().display())))?;
        tracing::debug!(daemon = %self.0.display(), "started");
        let noted =
            write_if_changed(&self.file("process"), &format!("{} {}", child.id(), start_ticks(child.id()).unwrap_or_default()));
        if noted.is_err() {
            child.kill()?;
        }
        std::thread::Builder::new().spawn(move || child.wait())?;
        noted.map(drop)
    }

    /// Returns the error for a daemon that is not ready yet, with the path of its log.
    pub fn not_ready(&self, what: &str) -> io::Error {
        io::Error::other(format!("{what} is not ready (log: {})", self.file("log").display()))
    }

    /// Writes one of the daemon's configuration files, and sends the daemon SIGHUP if the content changed.
    pub fn reload_with(&self, extension: &str, text: &str) -> io::Result<()> {
        if write_if_changed(&self.file(extension), text)?
            && let Some(pid) = self.pid()
        {
            kill(pid, Signal::SIGHUP)?;
        }
        Ok(())
    }

    /// Writes one of the daemon's configuration files. If the content changes, the daemon is stopped first, so that the next
    /// `ensure` restarts it.
    pub fn restart_with(&self, extension: &str, text: &str) -> io::Result<()> {
        if fs::read_to_string(self.file(extension)).is_ok_and(|known| known != text) {
            self.stop()?;
        }
        write_if_changed(&self.file(extension), text).map(drop)
    }

    pub fn stop(&self) -> io::Result<()> {
        if let Some(pid) = self.pid() {
            let _ = kill(pid, Signal::SIGTERM);
            self.wait();
        }
        self.kill()
    }

    pub fn kill(&self) -> io::Result<()> {
        if let Some(pid) = self.pid() {
            let _ = killpg(pid, Signal::SIGKILL);
            self.wait();
        }
        match self.pid() {
            Some(pid) => Err(io::Error::other(format!("process {pid} does not end"))),
            None => remove(&self.file("process")),
        }
    }

    fn wait(&self) {
        (0..GRACE.as_millis() / POLL_INTERVAL.as_millis())
            .take_while(|_| self.is_running())
            .for_each(|_| std::thread::sleep(POLL_INTERVAL));
    }
}
