//! The init process of a system container: finds it, detects when it is ready, and requests a shutdown.

use crate::{
    Error,
    error::StartFailure,
    paths::ContainerPaths,
    sys::{
        self,
        procfs::{self, accepts_signal, status_field},
    },
};
use driver::runtime::MountRun;
use nix::{
    fcntl::OFlag,
    sys::wait::{Id, WaitPidFlag, WaitStatus, waitid},
};
use std::{
    fs,
    io::Write as _,
    os::{
        fd::AsFd as _,
        unix::fs::{FileTypeExt as _, MetadataExt as _},
    },
    path::{Path, PathBuf},
    time::Duration,
};

/// The interval and maximum number of polls while waiting for a container to start.
const POLL: (Duration, u32) = (Duration::from_millis(5), 6000);
/// Maximum number of polls to wait until a running init can receive the stop request. After that the container counts as started
/// anyway.
const MAX_HANDLER_POLLS: u32 = 400;

/// `SIGRTMIN + 3` makes systemd halt (systemd(1), "Signals"), which ends a container; `SIGRTMIN` is 34 with glibc.
const STOP_SYSTEMD: i32 = 37;
/// `SIGUSR2` makes busybox's init power off (busybox, `init/init.c`).
const STOP_BUSYBOX: i32 = libc::SIGUSR2;
/// The paths of sysvinit's control FIFO (sysvinit, `src/initreq.h`), newest location first.
const INITCTL: [&str; 2] = ["/run/initctl", "/dev/initctl"];

/// The method of asking an init process to shut down.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum StopMethod {
    /// Send this signal.
    Signal(i32),
    /// Write a request for run level 0 to sysvinit's FIFO.
    RunLevel,
}

/// Waits until the `lxc-start` process `monitor` has started the container. Returns the host pid of the container's init.
pub fn wait_for_init(paths: &ContainerPaths, monitor: i32) -> Result<i32, StartFailure> {
    let mut handler_polls = 0;
    for _ in 0..POLL.1 {
        match peek_exit_code(monitor) {
            // The container ran and exited between two polls. The shim's event loop reaps it.
            Some(0) => return Ok(monitor),
            Some(_) => return Err(StartFailure::setup(failure_message(&paths.lxc()))),
            None => {}
        }
        match find_init(monitor).filter(|main| !same_program(monitor, *main)) {
            Some(main) if accepts_stop(main) || handler_polls >= MAX_HANDLER_POLLS => return Ok(main),
            Some(_) => handler_polls += 1,
            None => {}
        }
        std::thread::sleep(POLL.0);
    }
    Err(StartFailure::setup("lxc-start did not bring the container up in time"))
}

/// Returns the container's current init process, which changes when the system reboots. It is the child of `lxc-start` that has
/// pid 1 in its own PID namespace.
pub fn find_init(monitor: i32) -> Option<i32> {
    let first = |child: &i32| status_field(*child, "NSpid:").unwrap_or_default().split_whitespace().last() == Some("1");
    procfs::nested_children(monitor).into_iter().find(first)
}

/// Whether the child still runs the same executable as its parent, which means that it has not called `execve` yet.
pub fn same_program(parent: i32, child: i32) -> bool {
    let file = |pid: i32| fs::metadata(format!("/proc/{pid}/exe")).ok().map(|file| (file.dev(), file.ino()));
    file(parent) == file(child)
}

/// Whether init can receive the stop request. The kernel discards a signal to pid 1 unless the process handles or blocks it.
fn accepts_stop(main: i32) -> bool {
    match stop_method(main, None) {
        Some(StopMethod::Signal(signal)) => accepts_signal(main, signal),
        Some(StopMethod::RunLevel) => initctl(main).is_some() || accepts_signal(main, libc::SIGTERM),
        None => true,
    }
}

/// Asks the container's first process to stop. A known init system gets the shutdown request that it expects, and any other
/// program gets `stop_signal`. Returns false if the process cannot receive the request yet.
pub fn request_stop(stop_signal: i32, main: i32) -> bool {
    match stop_method(main, Some(stop_signal)) {
        Some(StopMethod::RunLevel) if request_halt(main).is_ok() => {}
        // The program is named `init` but is not sysvinit. It may be BusyBox under that name, which halts on SIGPWR, or any other
        // program.
        Some(StopMethod::RunLevel) if accepts_signal(main, stop_signal) => {
            signal(main, if accepts_signal(main, libc::SIGPWR) { libc::SIGPWR } else { stop_signal });
        }
        // During boot a mount can hide sysvinit's FIFO. SIGUSR1 makes it open a new one (sysvinit's init(8), "SIGNALS").
        Some(StopMethod::RunLevel) => {
            signal(main, libc::SIGUSR1);
            return false;
        }
        Some(StopMethod::Signal(number)) if !accepts_signal(main, number) => return false,
        Some(StopMethod::Signal(number)) => signal(main, number),
        None => signal(main, stop_signal),
    }
    true
}

fn signal(main: i32, number: i32) {
    // SAFETY: the call takes only integers. `lxc-start` supervises the process, so its pid has not been reused.
    unsafe { libc::kill(main, number) };
}

/// Whether the init is systemd, which reports when the boot has finished (systemd(1), `$NOTIFY_SOCKET`).
pub fn notifies_readiness(main: i32) -> bool {
    stop_method(main, None) == Some(StopMethod::Signal(STOP_SYSTEMD))
}

fn stop_method(main: i32, stop_signal: Option<i32>) -> Option<StopMethod> {
    let program = fs::read_link(format!("/proc/{main}/exe")).unwrap_or_default();
    let arguments = fs::read(format!("/proc/{main}/cmdline")).unwrap_or_default();
    stop_method_for(stop_signal.unwrap_or(libc::SIGTERM), &program, &String::from_utf8_lossy(&arguments))
}

/// Chooses the stop method from the executable and command line. Returns `None` if the program is not a known init.
fn stop_method_for(stop_signal: i32, program: &Path, arguments: &str) -> Option<StopMethod> {
    let name = program.file_name().and_then(|n| n.to_str()).unwrap_or_default();
    let first = arguments.split('\0').next().unwrap_or_default();
    match name {
        // A custom stop signal takes precedence.
        _ if stop_signal != libc::SIGTERM => None,
        "systemd" => Some(StopMethod::Signal(STOP_SYSTEMD)),
        "busybox" if first.ends_with("init") || first == "linuxrc" => Some(StopMethod::Signal(STOP_BUSYBOX)),
        "init" => Some(StopMethod::RunLevel),
        _ => None,
    }
}

/// Opens sysvinit's control FIFO, if it exists yet.
fn initctl(main: i32) -> Option<std::os::fd::OwnedFd> {
    let root = sys::open_directory(&PathBuf::from(format!("/proc/{main}/root"))).ok()?;
    INITCTL.into_iter().find_map(|path| {
        let pipe =
            sys::open_in_root(root.as_fd(), Path::new(path), OFlag::O_WRONLY | OFlag::O_NONBLOCK | OFlag::O_NOCTTY).ok()?;
        let kind = fs::metadata(format!("/proc/self/fd/{}", std::os::fd::AsRawFd::as_raw_fd(&pipe))).ok()?.file_type();
        kind.is_fifo().then_some(pipe)
    })
}

/// Builds sysvinit's `struct init_request` for run level 0. Only the magic number, command, run level and pause are used.
fn halt_request() -> [u8; 384] {
    const MAGIC: u32 = 0x0309_1969;
    const CHANGE_RUN_LEVEL: u32 = 1;
    let mut bytes = [0; 384];
    for (at, number) in [(0, MAGIC), (4, CHANGE_RUN_LEVEL), (8, u32::from(b'0')), (12, 0)] {
        bytes[at..at + 4].copy_from_slice(&number.to_ne_bytes());
    }
    bytes
}

fn request_halt(main: i32) -> std::io::Result<()> {
    let pipe = initctl(main).ok_or(std::io::ErrorKind::NotFound)?;
    fs::File::from(pipe).write_all(&halt_request())
}

/// Returns the exit code of a child that has exited, without reaping it.
fn peek_exit_code(child: i32) -> Option<i32> {
    let flags = WaitPidFlag::WEXITED | WaitPidFlag::WNOHANG | WaitPidFlag::WNOWAIT;
    match waitid(Id::Pid(nix::unistd::Pid::from_raw(child)), flags) {
        Ok(WaitStatus::Exited(_, code)) => Some(code),
        Ok(WaitStatus::StillAlive) => None,
        _ => Some(-1),
    }
}

/// Returns the reason why `lxc-start` failed. This is the first error in its log, because later errors follow from it.
fn failure_message(lxc: &Path) -> String {
    let log = fs::read_to_string(lxc.join("lxc.log")).unwrap_or_default();
    format!("lxc-start failed: {}", first_error(&log).unwrap_or("it logged no error"))
}

fn first_error(log: &str) -> Option<&str> {
    log.lines().find(|line| line.contains(" ERROR ")).and_then(|line| line.rsplit(" - ").next())
}

/// Checks that the container's program exists and is executable before anything is started. A program that may be in a volume is
/// accepted, because volumes are not mounted yet.
pub fn check_program(root: &Path, argv: &[String], env: &[String], volumes: &[MountRun]) -> Result<(), StartFailure> {
    let name = argv.first().map(String::as_str).unwrap_or_default();
    if name.is_empty() {
        return Err(StartFailure::permanent(127, "there is no program to run: give a command after the image"));
    }
    let search = env.iter().find_map(|entry| entry.strip_prefix("PATH=")).unwrap_or("/usr/sbin:/usr/bin:/sbin:/bin");
    let places: Vec<String> = if name.contains('/') {
        vec![name.to_owned()]
    } else {
        search.split(':').map(|directory| format!("{directory}/{name}")).collect()
    };
    if places.iter().any(|place| volumes.iter().any(|mount| Path::new(place).starts_with(&mount.target))) {
        return Ok(());
    }
    let root = sys::open_directory(root).map_err(StartFailure::from)?;
    let found = places.iter().find_map(|place| sys::open_in_root(root.as_fd(), Path::new(place), OFlag::O_PATH).ok());
    let Some(found) = found else {
        let message = if name.contains('/') {
            format!("program {name:?} does not exist in the container")
        } else {
            format!("program {name:?} is not in the container's PATH")
        };
        return Err(StartFailure::permanent(127, message));
    };
    let file = fs::metadata(format!("/proc/self/fd/{}", std::os::fd::AsRawFd::as_raw_fd(&found)));
    match file.map_err(|e| Error::call("stat the program", e)) {
        Ok(file) if file.is_file() && file.mode() & 0o111 != 0 => Ok(()),
        Ok(_) => Err(StartFailure::permanent(126, format!("program {name:?} cannot be executed: it is not an executable file"))),
        Err(error) => Err(error.into()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_stop_method_depends_on_the_init_and_the_stop_signal() {
        for (asked, program, arguments, wanted) in [
            (libc::SIGTERM, "/usr/lib/systemd/systemd", "/sbin/init\0", Some(StopMethod::Signal(STOP_SYSTEMD))),
            (libc::SIGTERM, "/bin/busybox", "/sbin/init\0", Some(StopMethod::Signal(STOP_BUSYBOX))),
            (libc::SIGTERM, "/usr/sbin/init", "init [2]\0", Some(StopMethod::RunLevel)),
            (libc::SIGTERM, "/bin/busybox", "sh\0-c\0", None),
            (libc::SIGINT, "/usr/lib/systemd/systemd", "/sbin/init\0", None),
        ] {
            assert_eq!(stop_method_for(asked, Path::new(program), arguments), wanted, "{program} {arguments}");
        }
    }

    #[test]
    fn the_halt_request_has_the_sysvinit_format() {
        let bytes = halt_request();
        assert_eq!(bytes.len(), 384);
        assert_eq!(u32::from_ne_bytes(bytes[..4].try_into().unwrap()), 0x0309_1969);
        assert_eq!(u32::from_ne_bytes(bytes[8..12].try_into().unwrap()), 48);
    }

    #[test]
    fn the_first_error_is_the_cause() {
        let log = "lxc-start main 1 WARN x - a.c:f:1 - not this\nlxc-start main 1 ERROR x - a.c:f:2 - No such file - Failed to mount\n\
                   lxc-start main 1 ERROR x - a.c:f:3 - what follows\n";
        assert_eq!(first_error(log), Some("Failed to mount"));
        assert_eq!(first_error(""), None);
    }

    #[test]
    fn a_missing_or_non_executable_program_is_rejected_early() {
        let root = tempfile::tempdir().unwrap();
        fs::create_dir(root.path().join("bin")).unwrap();
        fs::write(root.path().join("bin/data"), "text").unwrap();
        let volumes = [MountRun { subpath: None, source: "/srv".into(), target: "/opt/app".to_owned(), read_only: true }];
        let check = |word: &str| check_program(root.path(), &[word.to_owned()], &["PATH=/sbin:/bin".to_owned()], &volumes);
        assert_eq!(check("none").unwrap_err().code, 127);
        assert!(check("/bin/none").unwrap_err().message.contains("does not exist in the container"));
        assert_eq!(check("data").unwrap_err().code, 126);
        check("/opt/app/bin/server").unwrap();
        assert_eq!(check("/opt/application").unwrap_err().code, 127);
    }
}
