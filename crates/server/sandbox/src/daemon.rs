//! Starts the sandbox's daemons: the holder of the underlay network (the switch), each server's init, and the relays that emulate
//! slow links. They detach from the starting command and report when they are ready.
//!
//! The report consists of lines on the child's standard output: `pid N`, and either `ok` or `error <why>`.

use crate::{
    error::{Result, SandboxError},
    process::Process,
};
use nix::{
    poll::{PollFd, PollFlags, PollTimeout, poll},
    unistd::{ForkResult, Pid, fork, setsid},
};
use std::{
    fs::File,
    io::{self, Read, Write},
    os::{
        fd::{AsFd, AsRawFd},
        unix::process::CommandExt,
    },
    path::PathBuf,
    process::{Child, ChildStdin, Command, ExitCode, Stdio},
    time::Duration,
};

/// The timeout for a daemon to report that it is ready.
const READY_TIMEOUT: Duration = Duration::from_secs(20);
/// The maximum size of a daemon's start report in bytes.
const MAX_REPORT_BYTES: usize = 4096;

/// A daemon that has been started and has not yet reported that it is ready.
pub struct Starting {
    what: String,
    child: Child,
}

/// A daemon that has reported that it is ready, and now waits for [`Ready::resume`]. It exits if this value is dropped first.
pub struct Ready {
    /// The daemon's process.
    pub process: Process,
    stdin: Option<ChildStdin>,
}

impl Ready {
    /// Lets the daemon continue, after the caller has finished setting up its environment.
    pub fn resume(mut self) -> Result<()> {
        self.stdin.take().map_or(Ok(()), |mut stdin| stdin.write_all(b"g")).map_err(SandboxError::io("write to a server's init"))
    }
}

/// Configures `command` to join these cgroups before it executes.
pub fn join_cgroups(command: &mut Command, groups: &[PathBuf]) -> Result<()> {
    let open = |dir: &PathBuf| {
        let path = dir.join("cgroup.procs");
        File::options().write(true).open(&path).map_err(SandboxError::io(format!("open {}", path.display())))
    };
    let files: Vec<File> = groups.iter().map(open).collect::<Result<_>>()?;
    // SAFETY: only write(2), which is allowed between fork and exec.
    unsafe { command.pre_exec(move || files.iter().try_for_each(|mut file| file.write_all(b"0"))) };
    Ok(())
}

/// Starts a daemon, with its standard error redirected to `log`.
pub fn start(what: &str, mut command: Command, log: File) -> Result<Starting> {
    command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(log);
    let child = command.spawn().map_err(SandboxError::io(format!("start {what}")))?;
    Ok(Starting { what: what.to_owned(), child })
}

impl Starting {
    /// Waits for the daemon's start report.
    pub fn wait_until_ready(mut self) -> Result<Ready> {
        let word = self.child.stdout.take().map_or(Ok(String::new()), read_report);
        let stdin = self.child.stdin.take();
        if word.is_err() {
            let _ = self.child.kill();
        }
        // The direct child exits at once, and the daemon is its child.
        let _ = self.child.wait();
        let failed = |why: String| SandboxError::Start { what: self.what.clone(), why };
        let word = word.map_err(|error| failed(error.to_string()))?;
        let pid = parse_report(&word).map_err(failed)?;
        Ok(Ready { process: Process::from_pid(pid)?, stdin })
    }
}

/// Reads a daemon's start report. Stops when the report is complete or too long, or when the pipe is closed.
fn read_report(mut from: std::process::ChildStdout) -> io::Result<String> {
    let deadline = base::env::instant() + READY_TIMEOUT;
    let (mut word, mut buffer) = (Vec::new(), [0; 512]);
    while word.len() < MAX_REPORT_BYTES && !is_complete(&word) {
        let left = deadline.saturating_duration_since(base::env::instant());
        let timeout = PollTimeout::try_from(left).unwrap_or(PollTimeout::MAX);
        if poll(&mut [PollFd::new(from.as_fd(), PollFlags::POLLIN)], timeout)? == 0 {
            return Err(io::Error::new(
                io::ErrorKind::TimedOut,
                format!("it did not get ready within {} s", READY_TIMEOUT.as_secs()),
            ));
        }
        match from.read(&mut buffer)? {
            0 => break,
            read => word.extend_from_slice(buffer.get(..read).unwrap_or_default()),
        }
    }
    Ok(String::from_utf8_lossy(&word).into_owned())
}

fn is_complete(report: &[u8]) -> bool {
    let word = String::from_utf8_lossy(report);
    // The pid and the result come from different processes, so they may arrive in either order.
    word.split_inclusive('\n').any(|line| line.starts_with("error") && line.ends_with('\n'))
        || (word.contains("ok\n") && word.split_inclusive('\n').any(|line| line.starts_with("pid ") && line.ends_with('\n')))
}

/// Returns the pid from a successful start report, or the reason from a failed one.
fn parse_report(report: &str) -> Result<i32, String> {
    if let Some(why) = report.lines().find_map(|line| line.strip_prefix("error ")) {
        return Err(why.to_owned());
    }
    let pid = report.lines().find_map(|line| line.strip_prefix("pid ")).and_then(|pid| pid.parse().ok());
    pid.filter(|_| report.lines().any(|line| line == "ok")).ok_or_else(|| "it exited without reporting a result".to_owned())
}

/// Forks a detached daemon that runs `work`. The parent prints the daemon's pid and returns.
pub fn daemonize(work: impl FnOnce() -> ExitCode) -> ExitCode {
    // SAFETY: these programs have one thread.
    match unsafe { fork() } {
        Ok(ForkResult::Parent { child }) => report_pid(child),
        Ok(ForkResult::Child) => {
            let _ = setsid();
            close_inherited_fds();
            work()
        }
        Err(error) => report_error(&format!("fork: {error}")),
    }
}

/// Closes inherited descriptors, so that locks and pipes of the calling programs do not stay open for as long as a server runs.
fn close_inherited_fds() {
    // SAFETY: this program has not opened any descriptor above standard error yet, so close_range(2) closes none that it owns.
    unsafe { libc::close_range(3, libc::c_uint::MAX, 0) };
}

fn report_pid(child: Pid) -> ExitCode {
    write_report(&format!("pid {child}\n"))
}

/// Reports to the starting command that the start has failed.
pub fn report_error(why: &str) -> ExitCode {
    write_report(&format!("error {}\n", why.replace('\n', " ")));
    ExitCode::FAILURE
}

/// Reports that the daemon is ready, and redirects its standard output to `/dev/null` to release the pipe.
pub fn report_ready() -> io::Result<()> {
    write_report("ok\n");
    let null = File::options().write(true).open("/dev/null")?;
    redirect_fd(&null, libc::STDOUT_FILENO)
}

fn write_report(text: &str) -> ExitCode {
    let mut out = io::stdout().lock();
    if out.write_all(text.as_bytes()).and_then(|()| out.flush()).is_ok() { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

/// Blocks the daemon until the starting command calls [`Ready::resume`]. Returns false if that command has exited.
pub fn wait_for_resume() -> bool {
    let mut byte = [0];
    let went = io::stdin().lock().read_exact(&mut byte).is_ok();
    went && File::open("/dev/null").and_then(|null| redirect_fd(&null, libc::STDIN_FILENO)).is_ok()
}

/// Makes the descriptor `to` refer to `file` (dup2(2)).
pub fn redirect_fd(file: &File, to: i32) -> io::Result<()> {
    // SAFETY: both are open descriptors of this process.
    if unsafe { libc::dup2(file.as_raw_fd(), to) } < 0 { Err(io::Error::last_os_error()) } else { Ok(()) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_report_is_complete_with_both_lines_in_any_order() {
        assert!(!is_complete(b"pid 4"));
        assert!(!is_complete(b"pid 4\n"));
        assert!(!is_complete(b"ok\npid 4"));
        assert!(is_complete(b"ok\npid 4\n"));
        assert!(is_complete(b"pid 4\nerror no\n"));
    }

    #[test]
    fn a_report_yields_a_pid_or_a_reason() {
        assert_eq!(parse_report("pid 4\nok\n"), Ok(4));
        assert_eq!(parse_report("ok\npid 4\n"), Ok(4));
        assert_eq!(parse_report("pid 4\nerror mount: no\n"), Err("mount: no".to_owned()));
        assert!(parse_report("pid 4\n").is_err());
    }
}
