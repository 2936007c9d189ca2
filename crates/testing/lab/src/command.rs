//! Runs a command with a timeout and captures its output and exit code.

use crate::{Terminal, Window};
use base::sync::IgnorePoison as _;
use nix::{
    sys::signal::{Signal, kill},
    unistd::Pid,
};
use std::{
    fmt,
    io::{Read, Write},
    process::{Child, Command, ExitStatus, Stdio},
    sync::{Arc, Mutex},
    thread::JoinHandle,
    time::Duration,
};

/// The default timeout, after which a command counts as hung. No command in a test waits for more than a minute.
const DEFAULT_TIMEOUT: Duration = Duration::from_secs(90);
/// The shortest interval between two checks of whether a command has exited.
const MIN_POLL_INTERVAL: Duration = Duration::from_millis(2);

/// The result of a finished command.
#[derive(Clone, Debug)]
pub struct Output {
    /// The program and its arguments, joined by spaces.
    pub command_line: String,
    /// The exit code. As in a shell, a command killed by a signal has 128 plus the signal number.
    pub code: i32,
    pub stdout: String,
    pub stderr: String,
    /// How long the command ran.
    pub elapsed: Duration,
}

impl Output {
    /// Asserts that the command exited with `code`. Returns `self` for further checks.
    #[track_caller]
    pub fn assert_code(self, code: i32) -> Self {
        assert!(self.code == code, "exit code {code} was expected\n{self}");
        self
    }

    /// Returns standard output without leading and trailing white space.
    pub fn text(&self) -> &str {
        self.stdout.trim()
    }
}

impl fmt::Display for Output {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "$ {}\nexit {} after {:?}\n--- stdout\n{}\n--- stderr\n{}",
            self.command_line, self.code, self.elapsed, self.stdout, self.stderr
        )
    }
}

/// A builder for a command that a test runs.
pub struct TestCommand {
    command: Command,
    stdin: Option<Vec<u8>>,
    timeout: Duration,
}

impl TestCommand {
    /// Wraps `command` with empty standard input and colours off. The user's socket and context settings are overridden, so the
    /// command cannot reach another cluster.
    pub fn new(mut command: Command) -> Self {
        command.env_remove("ROOST_SOCKET").env("ROOST_CONTEXT", "local").env("NO_COLOR", "1");
        Self { command, stdin: None, timeout: DEFAULT_TIMEOUT }
    }

    /// Sets the bytes that the command reads on standard input.
    #[must_use]
    pub fn stdin(mut self, bytes: impl Into<Vec<u8>>) -> Self {
        self.stdin = Some(bytes.into());
        self
    }

    #[must_use]
    pub fn env(mut self, key: &str, value: &str) -> Self {
        self.command.env(key, value);
        self
    }

    /// Sets the time after which the command counts as hung.
    #[must_use]
    pub fn timeout(mut self, limit: Duration) -> Self {
        self.timeout = limit;
        self
    }

    /// Runs the command to completion.
    #[track_caller]
    pub fn run(self) -> Output {
        let limit = self.timeout;
        let running = self.start();
        let (line, started) = (running.command_line.clone(), running.started);
        let output = running.wait(limit);
        crate::wait::report_if_slow(line.split_once(' ').map_or("", |(_, arguments)| arguments), started.elapsed());
        output
    }

    /// Starts the command on a pseudo-terminal of the given size.
    #[track_caller]
    pub fn on_terminal(self, window: Window) -> Terminal {
        Terminal::new(&self.command, window)
    }

    /// Starts the command in the background. Dropping the returned handle kills it.
    #[track_caller]
    pub fn start(mut self) -> Background {
        let words = std::iter::once(self.command.get_program()).chain(self.command.get_args());
        let command_line = words.map(|word| word.to_string_lossy()).collect::<Vec<_>>().join(" ");
        let stdin = if self.stdin.is_some() { Stdio::piped() } else { Stdio::null() };
        let started = base::env::instant();
        let mut child = match self.command.stdin(stdin).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn() {
            Ok(child) => child,
            Err(error) => panic!("{command_line}: {error}"),
        };
        if let (Some(bytes), Some(mut pipe)) = (self.stdin, child.stdin.take()) {
            // Ignore write errors, because a command is free not to read its input.
            std::thread::spawn(move || drop(pipe.write_all(&bytes)));
        }
        let out = PipeBuffer::new(child.stdout.take());
        let err = PipeBuffer::new(child.stderr.take());
        Background { child, command_line, out, err, started }
    }
}

/// The bytes that a background thread has read from a pipe so far.
struct PipeBuffer {
    bytes: Arc<Mutex<Vec<u8>>>,
    reader: Option<JoinHandle<()>>,
}

impl PipeBuffer {
    fn new(pipe: Option<impl Read + Send + 'static>) -> Self {
        let bytes = Arc::new(Mutex::new(Vec::new()));
        let into = Arc::clone(&bytes);
        let reader = pipe.map(|pipe| std::thread::spawn(move || collect(pipe, &into)));
        Self { bytes, reader }
    }

    fn text(&self) -> String {
        String::from_utf8_lossy(&self.bytes.lock().ignore_poison()).into_owned()
    }

    fn finish(&mut self) -> String {
        if let Some(reader) = self.reader.take() {
            let _ = reader.join();
        }
        self.text()
    }
}

fn collect(mut pipe: impl Read, into: &Mutex<Vec<u8>>) {
    let mut buffer = [0; 4096];
    while let Ok(count) = pipe.read(&mut buffer) {
        if count == 0 {
            return;
        }
        into.lock().ignore_poison().extend_from_slice(&buffer[..count]);
    }
}

/// A running command. Dropping it kills the command.
pub struct Background {
    child: Child,
    command_line: String,
    out: PipeBuffer,
    err: PipeBuffer,
    started: std::time::Instant,
}

impl Background {
    /// Standard output so far.
    pub fn stdout(&self) -> String {
        self.out.text()
    }

    /// Standard error so far.
    pub fn stderr(&self) -> String {
        self.err.text()
    }

    /// Whether the command is still running.
    pub fn is_running(&mut self) -> bool {
        matches!(self.child.try_wait(), Ok(None))
    }

    /// Whether the command has installed a handler for `signal`.
    pub fn catches(&self, signal: Signal) -> bool {
        let status = std::fs::read_to_string(format!("/proc/{}/status", self.child.id())).unwrap_or_default();
        let mask = status.lines().find_map(|line| line.strip_prefix("SigCgt:")).map(str::trim);
        mask.and_then(|mask| u64::from_str_radix(mask, 16).ok()).is_some_and(|mask| mask >> (signal as i32 - 1) & 1 == 1)
    }

    /// Sends the command a signal.
    #[track_caller]
    pub fn signal(&self, signal: Signal) {
        // The PID cannot be reused until the child has been waited for.
        let sent = kill(Pid::from_raw(i32::try_from(self.child.id()).unwrap_or_default()), signal);
        sent.unwrap_or_else(|error| panic!("send {signal} to {}: {error}", self.command_line));
    }

    /// Waits for the command to exit and returns its output. Panics if that takes longer than `limit`.
    #[track_caller]
    pub fn wait(mut self, limit: Duration) -> Output {
        let began = base::env::instant();
        let status = loop {
            match self.child.try_wait() {
                Ok(Some(status)) => break status,
                Ok(None) if began.elapsed() < limit => {
                    std::thread::sleep((began.elapsed() / 50).clamp(MIN_POLL_INTERVAL, MIN_POLL_INTERVAL * 10))
                }
                Ok(None) => panic!("hangs for {limit:?}: {}\n{}\n{}", self.command_line, self.stdout(), self.stderr()),
                Err(error) => panic!("{}: {error}", self.command_line),
            }
        };
        let elapsed = self.started.elapsed();
        Output {
            command_line: self.command_line.clone(),
            code: exit_code(status),
            stdout: self.out.finish(),
            stderr: self.err.finish(),
            elapsed,
        }
    }
}

impl Drop for Background {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

fn exit_code(status: ExitStatus) -> i32 {
    use std::os::unix::process::ExitStatusExt;
    status.code().unwrap_or_else(|| 128 + status.signal().unwrap_or(0))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sh(script: &str) -> TestCommand {
        let mut command = Command::new("/bin/sh");
        command.args(["-c", script]);
        TestCommand::new(command)
    }

    #[test]
    fn output_and_exit_code_are_captured() {
        let out = sh("cat; echo no >&2; exit 3").stdin("in").run();
        assert_eq!((out.code, out.stdout.as_str(), out.stderr.as_str()), (3, "in", "no\n"));
        assert_eq!(sh("kill -9 $$").run().code, 137);
    }

    #[test]
    #[should_panic(expected = "hangs for")]
    fn a_hanging_command_times_out() {
        sh("exec sleep 60").timeout(Duration::from_millis(50)).run();
    }
}
