//! The init process of a sandbox server, and the process that holds the underlay's network namespace (the switch).

use crate::{
    cgroup, daemon,
    server::{mounts, requests::Requests},
};
use nix::{
    errno::Errno,
    sched::{CloneFlags, unshare},
    sys::{
        signal::{SigSet, Signal},
        wait::{WaitPidFlag, WaitStatus, waitpid},
    },
    unistd::{Pid, sethostname},
};
use std::{
    ffi::OsString,
    fs::{self, File},
    io::{self, Read, Write},
    os::{
        fd::OwnedFd,
        unix::{ffi::OsStringExt, process::CommandExt},
    },
    path::{Path, PathBuf},
    process::{Command, ExitCode, Stdio},
};

/// The file with the command to run at power-on, with one argument per line.
pub const BOOT_FILE: &str = "boot";
/// The file that the boot command's output goes to.
pub const CONSOLE_FILE: &str = "console.log";
/// The maximum size of the boot file in bytes.
const BOOT_MAX: u64 = 64 * 1024;
/// The `PATH` of the boot command, if the process that created the sandbox had none.
const DEFAULT_PATH: &str = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";

/// The entry point of `sandbox-init`. `args` are the arguments after the subcommand. Must be called before any thread is started.
///
/// `sandbox-init switch DIR` holds the underlay's network namespace of the sandbox in DIR. `sandbox-init server DIR NAME [LEAF]` is
/// the init process of the server NAME with the directory DIR. LEAF is the v2 cgroup for the server's own processes.
pub fn init_main(args: Vec<OsString>) -> ExitCode {
    let word = args.first().and_then(|word| word.to_str()).unwrap_or_default();
    match (word, args.get(1), args.get(2)) {
        ("switch", Some(dir), None) => daemon::daemonize(|| run_switch(Path::new(dir))),
        ("server", Some(dir), Some(name)) => run_server(Path::new(dir), &name.to_string_lossy(), args.get(3).map(PathBuf::from)),
        _ => daemon::report_error("usage: sandbox-init switch DIR | server DIR NAME [LEAF]"),
    }
}

fn run_switch(dir: &Path) -> ExitCode {
    let requests = match leave_network().and_then(|outer| Requests::listen(dir, outer)) {
        Ok(requests) => requests,
        Err(why) => return daemon::report_error(&why),
    };
    // The underlay uses only IPv4. Errors are ignored, because a kernel without IPv6 lacks these files.
    for which in ["all", "default"] {
        let _ = fs::write(format!("/proc/sys/net/ipv6/conf/{which}/disable_ipv6"), "1");
    }
    if daemon::report_ready().is_err() || !daemon::wait_for_resume() {
        return ExitCode::FAILURE;
    }
    requests.serve()
}

fn run_server(dir: &Path, name: &str, leaf: Option<PathBuf>) -> ExitCode {
    // List the hierarchies first. In the new cgroup namespace, the machine's mounts no longer show `/` as their root.
    let hierarchies = match cgroup::hierarchies() {
        Ok(hierarchies) => hierarchies,
        Err(error) => return daemon::report_error(&error.to_string()),
    };
    if let Err(why) = unshare_namespaces(leaf.as_deref()) {
        return daemon::report_error(&why);
    }
    daemon::daemonize(|| match run_init(dir, name, &hierarchies) {
        Ok(code) => code,
        Err(why) => daemon::report_error(&why),
    })
}

/// Creates the server's mount, UTS, IPC, PID and cgroup namespaces. The current cgroup becomes the root of the cgroup namespace,
/// and this process's next child becomes pid 1.
fn unshare_namespaces(leaf: Option<&Path>) -> Result<(), String> {
    let spaces = CloneFlags::CLONE_NEWNS
        | CloneFlags::CLONE_NEWUTS
        | CloneFlags::CLONE_NEWIPC
        | CloneFlags::CLONE_NEWPID
        | CloneFlags::CLONE_NEWCGROUP;
    unshare(spaces).map_err(|e| format!("make namespaces: {e}"))?;
    leaf.map_or(Ok(()), enter_leaf)
}

/// Moves this process into a leaf cgroup, because a v2 cgroup that contains processes cannot enable controllers for its children.
fn enter_leaf(leaf: &Path) -> Result<(), String> {
    let failed = |error: io::Error| format!("enter control group {}: {error}", leaf.display());
    match fs::create_dir(leaf) {
        Err(error) if error.kind() != io::ErrorKind::AlreadyExists => return Err(failed(error)),
        _ => {}
    }
    fs::write(leaf.join("cgroup.procs"), "0").map_err(failed)?;
    leaf.parent().into_iter().for_each(cgroup::enable_controllers);
    Ok(())
}

fn run_init(dir: &Path, name: &str, hierarchies: &[cgroup::Hierarchy]) -> Result<ExitCode, String> {
    // Block the signals so that they stay pending. The kernel would otherwise discard signals for which an init process has no
    // handler.
    let signals = SigSet::from_iter([Signal::SIGCHLD, Signal::SIGUSR1]);
    signals.thread_block().map_err(|e| format!("block signals: {e}"))?;
    let home = ServerDir::open(dir).map_err(|e| format!("open {}: {e}", dir.display()))?;
    sethostname(name).map_err(|e| format!("set the host name: {e}"))?;
    let outer = leave_network()?;
    mounts::set_up(dir, hierarchies, &outer)?;
    std::env::set_current_dir("/").map_err(|e| format!("go to /: {e}"))?;
    // The boot command is read before the report, so that one which the caller sets afterwards waits for the next power-on.
    let command = home.command();
    daemon::report_ready().map_err(|e| format!("close standard output: {e}"))?;
    if !daemon::wait_for_resume() {
        return Ok(ExitCode::FAILURE);
    }
    Ok(run_init_loop(&home, &signals, home.boot(command)))
}

/// Moves to a new network namespace. Returns the machine's network namespace, which the server uses for external downloads such
/// as packages.
fn leave_network() -> Result<OwnedFd, String> {
    let outer = File::open("/proc/self/ns/net").map_err(|e| format!("open the machine's network namespace: {e}"))?;
    unshare(CloneFlags::CLONE_NEWNET).map_err(|e| format!("make a network namespace: {e}"))?;
    Ok(outer.into())
}

/// Runs the init loop: reaps orphans, and starts the boot command on `SIGUSR1` unless it is running. `boot` is its pid.
fn run_init_loop(home: &ServerDir, signals: &SigSet, mut boot: Option<i32>) -> ExitCode {
    loop {
        match signals.wait() {
            Ok(Signal::SIGUSR1) => boot = boot.or_else(|| home.boot(home.command())),
            Ok(_) => boot = reap(home, boot),
            Err(_) => return ExitCode::FAILURE,
        }
    }
}

/// Reaps all exited children. Returns the boot command's pid if that is still running.
fn reap(home: &ServerDir, mut boot: Option<i32>) -> Option<i32> {
    loop {
        match waitpid(Pid::from_raw(-1), Some(WaitPidFlag::WNOHANG)) {
            Ok(WaitStatus::StillAlive) | Err(Errno::ECHILD) => return boot,
            Ok(status) if status.pid().map(Pid::as_raw) == boot => {
                home.log(&format!("the boot command ended: {status:?}"));
                boot = None;
            }
            _ => {}
        }
    }
}

/// Open handles to the server's directory and console log, which stay usable when the server's mounts hide their paths.
struct ServerDir {
    console: File,
    directory: File,
}

impl ServerDir {
    fn open(dir: &Path) -> io::Result<Self> {
        let console = File::options().create(true).append(true).open(dir.join(CONSOLE_FILE))?;
        Ok(Self { console, directory: File::open(dir)? })
    }

    fn log(&self, text: &str) {
        let _ = writeln!(&self.console, "[{} sandbox-init] {text}", base::env::now_millis());
    }

    /// Starts the boot command that [`Self::command`] has read, if there is one. Returns its pid.
    fn boot(&self, command: io::Result<Option<Vec<OsString>>>) -> Option<i32> {
        match command.and_then(|command| command.map(|c| self.start(c)).transpose()) {
            Ok(pid) => pid,
            Err(error) => {
                self.log(&format!("the boot command did not start: {error}"));
                None
            }
        }
    }

    fn start(&self, argv: Vec<OsString>) -> io::Result<i32> {
        let (program, rest) =
            argv.split_first().ok_or_else(|| io::Error::other("the file with the server's boot command names no program"))?;
        let mut command = Command::new(program);
        command.args(rest).stdin(Stdio::null()).stdout(self.console.try_clone()?).stderr(self.console.try_clone()?);
        if std::env::var_os("PATH").is_none() {
            command.env("PATH", DEFAULT_PATH);
        }
        // SAFETY: the closure makes only two system calls, both of which are allowed between fork and exec.
        unsafe { command.pre_exec(|| nix::unistd::setsid().and(SigSet::empty().thread_set_mask()).map_err(Into::into)) };
        Ok(command.spawn()?.id().cast_signed())
    }

    /// Reads the command from the boot file, or returns `None` if the file does not exist.
    fn command(&self) -> io::Result<Option<Vec<OsString>>> {
        use nix::{fcntl::OFlag, sys::stat::Mode};
        let file = match nix::fcntl::openat(&self.directory, BOOT_FILE, OFlag::O_RDONLY | OFlag::O_CLOEXEC, Mode::empty()) {
            Ok(file) => File::from(file),
            Err(Errno::ENOENT) => return Ok(None),
            Err(error) => return Err(error.into()),
        };
        let mut bytes = Vec::new();
        file.take(BOOT_MAX).read_to_end(&mut bytes)?;
        Ok(Some(bytes.split(|b| *b == b'\n').filter(|a| !a.is_empty()).map(|a| OsString::from_vec(a.to_vec())).collect()))
    }
}
