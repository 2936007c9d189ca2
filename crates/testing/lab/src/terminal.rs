//! Runs a command on a pseudo-terminal, so that a test can send keys and read the screen like an interactive user.

use crate::{eventually, server::processes};
use base::sync::IgnorePoison as _;
use nix::{
    fcntl::{FcntlArg, FdFlag, fcntl},
    pty::{Winsize, openpty},
    sys::{
        signal::{Signal, kill},
        termios::{LocalFlags, tcgetattr},
    },
    unistd::Pid,
};
use std::{
    fs::File,
    io::{Read, Write},
    os::{fd::OwnedFd, unix::process::ExitStatusExt},
    process::{Child, Command, Stdio},
    sync::{Arc, Mutex},
    thread::JoinHandle,
    time::Duration,
};

/// The timeout for expected output to appear on a loaded machine.
const TIMEOUT: Duration = Duration::from_secs(30);
/// A shell wrapper that runs the command in the terminal's foreground and records the terminal settings before and after.
const SHELL: &str = r#"trap : INT; stty -g >"$0/before"; "$@"; code=$?; stty -g >"$0/after"; exit $code"#;

/// The size of a terminal, in characters.
#[derive(Clone, Copy, Debug)]
pub struct Window {
    /// The terminal's width.
    pub columns: u16,
    /// The terminal's height.
    pub rows: u16,
}

/// A pseudo-terminal that runs one command. Dropping it kills the command.
pub struct Terminal {
    child: Child,
    keys: File,
    screen: Arc<Mutex<Vec<u8>>>,
    /// The slave side of the terminal. It is held open because a pseudo-terminal hangs up when its last descriptor is closed.
    device: Option<OwnedFd>,
    collector: Option<JoinHandle<()>>,
    settings_dir: tempfile::TempDir,
    command_line: String,
}

impl Terminal {
    /// Starts `command` on a new terminal of the given size.
    #[track_caller]
    pub(crate) fn new(command: &Command, window: Window) -> Self {
        let size = Winsize { ws_row: window.rows, ws_col: window.columns, ws_xpixel: 0, ws_ypixel: 0 };
        let pair = openpty(Some(&size), None).unwrap_or_else(|error| panic!("a pseudo-terminal: {error}"));
        // A shell that inherited the master would keep its own terminal open, and outlive the test.
        fcntl(&pair.master, FcntlArg::F_SETFD(FdFlag::FD_CLOEXEC)).unwrap_or_else(|error| panic!("a pseudo-terminal: {error}"));
        let settings_dir = tempfile::tempdir().unwrap_or_else(|error| panic!("a temporary directory: {error}"));
        let words: Vec<_> = std::iter::once(command.get_program()).chain(command.get_args()).collect();
        let command_line = words.iter().map(|word| word.to_string_lossy()).collect::<Vec<_>>().join(" ");
        let end = || Stdio::from(pair.slave.try_clone().unwrap_or_else(|error| panic!("a pseudo-terminal: {error}")));
        let mut shell = Command::new("setsid");
        shell.args(["--ctty", "/bin/sh", "-c", SHELL]).arg(settings_dir.path()).args(words);
        for (key, value) in command.get_envs() {
            match value {
                Some(value) => shell.env(key, value),
                None => shell.env_remove(key),
            };
        }
        if let Some(folder) = command.get_current_dir() {
            shell.current_dir(folder);
        }
        let spawned = shell.env("TERM", "xterm").stdin(end()).stdout(end()).stderr(end()).spawn();
        let child = spawned.unwrap_or_else(|error| panic!("{command_line}: {error}"));
        let screen = Arc::new(Mutex::new(Vec::new()));
        let (keys, into) = (File::from(pair.master), Arc::clone(&screen));
        let shown = keys.try_clone().unwrap_or_else(|error| panic!("a pseudo-terminal: {error}"));
        let collector = Some(std::thread::spawn(move || collect(shown, &into)));
        Self { child, keys, screen, device: Some(pair.slave), collector, settings_dir, command_line }
    }

    /// Sends `text` as keyboard input.
    #[track_caller]
    pub fn send_keys(&mut self, text: &str) {
        self.keys.write_all(text.as_bytes()).unwrap_or_else(|error| panic!("type {text:?}: {error}"));
    }

    /// Returns all output so far.
    pub fn screen(&self) -> String {
        String::from_utf8_lossy(&self.screen.lock().ignore_poison()).into_owned()
    }

    /// Waits until the output contains `text`.
    #[track_caller]
    pub fn wait_for(&self, text: &str) {
        let began = base::env::instant();
        while !self.screen().contains(text) {
            assert!(began.elapsed() < TIMEOUT, "{text:?} is not shown\n$ {}\n{}", self.command_line, self.screen());
            std::thread::sleep(Duration::from_millis(10));
        }
    }

    /// Changes the terminal's size.
    #[track_caller]
    pub fn resize(&self, Window { columns, rows }: Window) {
        let device = self.device.as_ref().and_then(|device| nix::unistd::ttyname(device).ok());
        let device = device.unwrap_or_else(|| panic!("the terminal has no name"));
        let mut stty = Command::new("stty");
        stty.arg("-F").arg(device).args(["cols", &columns.to_string(), "rows", &rows.to_string()]);
        assert!(stty.status().is_ok_and(|status| status.success()), "cannot resize the terminal to {columns} by {rows}");
    }

    /// Whether the terminal is in raw mode, with line editing, signal keys and echo turned off.
    pub fn is_raw(&self) -> bool {
        tcgetattr(&self.keys)
            .is_ok_and(|now| !now.local_flags.intersects(LocalFlags::ICANON | LocalFlags::ISIG | LocalFlags::ECHO))
    }

    /// Waits until the command has put the terminal into raw mode.
    #[track_caller]
    pub fn wait_until_raw(&self) {
        eventually(TIMEOUT, &format!("raw: {}\n{}", self.command_line, self.screen()), || self.is_raw());
    }

    /// Sends a signal to the command, not to its wrapper shell.
    #[track_caller]
    pub fn signal(&self, signal: Signal) {
        let shell = i32::try_from(self.child.id()).unwrap_or_default();
        let own = processes::process_tree(shell).into_iter().find(|process| process.pid != shell);
        let own = own.unwrap_or_else(|| panic!("{} has ended", self.command_line));
        own.signal(signal);
    }

    /// Waits for the command to exit and returns all its output. Asserts that the exit code is `code` and that the terminal
    /// settings were restored.
    #[track_caller]
    pub fn wait(mut self, code: i32) -> String {
        let began = base::env::instant();
        let status = loop {
            match self.child.try_wait() {
                Ok(Some(status)) => break status,
                Ok(None) if began.elapsed() < TIMEOUT => std::thread::sleep(Duration::from_millis(10)),
                other => panic!("did not exit: {other:?}\n$ {}\n{}", self.command_line, self.screen()),
            }
        };
        // Close the last slave descriptor so that the collector thread reaches end of file.
        drop(self.device.take());
        self.collector.take().map(JoinHandle::join);
        let found = status.code().unwrap_or_else(|| 128 + status.signal().unwrap_or(0));
        assert!(found == code, "exit code {found}, {code} was expected\n$ {}\n{}", self.command_line, self.screen());
        let noted = |name: &str| std::fs::read_to_string(self.settings_dir.path().join(name)).unwrap_or_default();
        let (before, after) = (noted("before"), noted("after"));
        assert!(
            !before.is_empty() && before == after,
            "the terminal settings were not restored: {before} {after}\n$ {}",
            self.command_line
        );
        self.screen()
    }
}

impl Drop for Terminal {
    fn drop(&mut self) {
        if matches!(self.child.try_wait(), Ok(None)) {
            // Kill the whole process group. The shell is its leader and the command is a member.
            let session = i32::try_from(self.child.id()).unwrap_or(i32::MAX);
            let _ = kill(Pid::from_raw(-session), Signal::SIGKILL);
            let _ = self.child.wait();
        }
    }
}

fn collect(mut shown: File, into: &Mutex<Vec<u8>>) {
    let mut buffer = [0; 4096];
    while let Ok(count @ 1..) = shown.read(&mut buffer) {
        into.lock().ignore_poison().extend_from_slice(&buffer[..count]);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::TestCommand;

    fn at_terminal(script: &str) -> Terminal {
        let mut command = Command::new("/bin/sh");
        command.args(["-c", script]);
        TestCommand::new(command).on_terminal(Window { columns: 91, rows: 27 })
    }

    #[test]
    fn size_input_and_exit_code_work() {
        let mut terminal = at_terminal("stty size; read word; echo got $word; stty size; exit 3");
        terminal.wait_for("27 91");
        terminal.resize(Window { columns: 100, rows: 30 });
        terminal.send_keys("it\n");
        terminal.wait_for("got it");
        assert!(terminal.wait(3).contains("30 100"));
    }

    #[test]
    #[should_panic(expected = "were not restored")]
    fn a_terminal_that_is_left_raw_is_noticed() {
        at_terminal("stty raw -echo").wait(0);
    }

    #[test]
    fn a_signal_reaches_the_command() {
        let terminal = at_terminal("trap 'exit 9' TERM; echo ready; while :; do sleep 0.02; done");
        terminal.wait_for("ready");
        terminal.signal(Signal::SIGTERM);
        terminal.wait(9);
    }
}
