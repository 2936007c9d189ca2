//! Runs the real command line as a simulated process, and captures its output and exit code.

use super::{
    streams::{Connected, Streams},
    wait::block_on,
};
use cli::Invocation;
use lab::Output;
use sim::os::{self, Machine, Process};
use std::{
    cell::{Cell, RefCell},
    ffi::{CString, OsString},
    io::{self, Write as _},
    process::ExitCode,
    rc::Rc,
    time::Duration,
};

/// The time after which a command counts as hung. It is the same as in a sandbox.
const DEFAULT_TIMEOUT: Duration = Duration::from_secs(90);

/// A builder for a command that a test runs.
pub struct TestCommand {
    machine: Rc<Machine>,
    argv: Vec<String>,
    streams: Streams,
}

impl TestCommand {
    /// Creates a `roost` command with empty standard input and no environment variables.
    pub fn new(machine: &Rc<Machine>, args: &[&str]) -> Self {
        let argv = ["roost"].iter().chain(args).map(|word| (*word).to_owned()).collect();
        Self { machine: Rc::clone(machine), argv, streams: Streams::default() }
    }

    /// Sets the name under which the program is started.
    #[must_use]
    pub fn program(mut self, name: &str) -> Self {
        name.clone_into(&mut self.argv[0]);
        self
    }

    /// Sets the bytes that the command reads on standard input.
    #[must_use]
    pub fn stdin(self, bytes: impl Into<Vec<u8>>) -> Self {
        self.streams.stdin.replace(bytes.into().into());
        self
    }

    #[must_use]
    pub fn env(mut self, key: &str, value: &str) -> Self {
        self.streams.variables.insert(CString::new(key).unwrap(), CString::new(value).unwrap());
        self
    }

    /// Runs the command to completion.
    #[track_caller]
    pub fn run(self) -> Output {
        self.start().wait(DEFAULT_TIMEOUT)
    }

    /// Starts the command in the background. It runs whenever the test waits. Dropping the returned handle kills it.
    pub fn start(self) -> Background {
        let (command_line, began) = (self.argv.join(" "), os::elapsed());
        os::note(format_args!("$ {command_line}"));
        let (process, streams, exit) = (Process::new("roost", &self.machine), Rc::new(self.streams), Rc::new(Cell::new(None)));
        let (argv, ended) = (self.argv, Rc::clone(&exit));
        let _connected = Connected::new(&process, &streams);
        process.spawn(async move {
            ended.set(Some((run_to_exit(argv).await, os::elapsed() - began)));
            os::current().kill();
        });
        Background { command_line, process, streams, exit, _connected }
    }
}

/// Does what the `roost` binary does for a command that calls the API, and returns the exit code.
async fn run_to_exit(argv: Vec<String>) -> i32 {
    let argv: Vec<OsString> = argv.into_iter().map(OsString::from).collect();
    let code = if argv.get(1).is_some_and(|word| word == "__complete") {
        cli::complete(argv[2..].to_vec()).await
    } else {
        match cli::parse(argv) {
            Ok(Invocation::Client(command)) => cli::run(command).await,
            Ok(Invocation::Host(_)) => panic!("a command that acts on the machine needs a sandbox"),
            Err(code) => code,
        }
    };
    // The standard library's buffers are shared by all commands, so nothing may remain in them.
    io::stdout().flush().unwrap();
    io::copy(&mut io::stdin(), &mut io::sink()).unwrap();
    (0..=u8::MAX).find(|number| ExitCode::from(*number) == code).unwrap().into()
}

/// A running command. Dropping it kills the command.
pub struct Background {
    command_line: String,
    process: Rc<Process>,
    streams: Rc<Streams>,
    /// The exit code, and how long the command ran.
    exit: Rc<Cell<Option<(i32, Duration)>>>,
    _connected: Connected,
}

impl Background {
    /// Standard output so far.
    pub fn stdout(&self) -> String {
        text(&self.streams.stdout)
    }

    /// Waits for the command to exit and returns its output. Panics if that takes longer than `limit`.
    #[track_caller]
    pub fn wait(self, limit: Duration) -> Output {
        let out = self.wait_or_interrupt(limit);
        assert!(self.exit.get().is_some(), "hangs for {limit:?}: {}\n{}\n{}", out.command_line, out.stdout, out.stderr);
        out
    }

    /// Like [`Self::wait`], but a command that still runs after `limit` gets the exit code of Ctrl-C. Drop it to kill it.
    pub fn wait_or_interrupt(&self, limit: Duration) -> Output {
        block_on(tokio::time::timeout(limit, self.process.ended())).ok();
        let (command_line, stdout, stderr) = (self.command_line.clone(), self.stdout(), text(&self.streams.stderr));
        let (code, elapsed) = self.exit.get().unwrap_or((128 + libc::SIGINT, limit));
        Output { command_line, code, stdout, stderr, elapsed }
    }
}

impl Drop for Background {
    fn drop(&mut self) {
        self.process.kill();
    }
}

fn text(stream: &RefCell<Vec<u8>>) -> String {
    String::from_utf8_lossy(&stream.borrow()).into_owned()
}
