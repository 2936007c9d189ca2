//! Thin wrappers for system calls that the dependencies do not provide.

pub mod fd_passing;
pub mod procfs;

use crate::{Error, Result};
use nix::fcntl::OFlag;
use std::{
    ffi::CString,
    os::{
        fd::{AsFd, AsRawFd, BorrowedFd, FromRawFd, OwnedFd},
        unix::ffi::OsStrExt,
    },
    path::Path,
};

pub fn c_path(path: &Path) -> Result<CString> {
    CString::new(path.as_os_str().as_bytes()).map_err(|_| Error::text(format!("{path:?} contains a zero byte")))
}

/// Converts the return value of a raw system call into a `Result`.
fn check(what: &'static str, result: libc::c_long) -> Result<i32> {
    if result < 0 { Err(Error::errno(what)) } else { Ok(i32::try_from(result).unwrap_or(i32::MAX)) }
}

fn check_fd(what: &'static str, result: libc::c_long) -> Result<OwnedFd> {
    // SAFETY: the kernel has just created this descriptor, so nothing else owns it.
    check(what, result).map(|fd| unsafe { OwnedFd::from_raw_fd(fd) })
}

/// Opens a path as if `root` were `/`, so that no symlink can escape.
pub fn open_in_root(root: BorrowedFd<'_>, path: &Path, flags: OFlag) -> Result<OwnedFd> {
    base::rooted_dir::open_in(root, path, flags).map_err(|errno| Error::io("open in the container", path, errno))
}

/// Opens a directory as the `root` argument for [`open_in_root`].
pub fn open_directory(path: &Path) -> Result<OwnedFd> {
    let text = c_path(path)?;
    // SAFETY: the path lives through the call.
    let fd = unsafe { libc::open(text.as_ptr(), libc::O_PATH | libc::O_DIRECTORY | libc::O_CLOEXEC) };
    if fd < 0 {
        return Err(Error::io("open", path, std::io::Error::last_os_error()));
    }
    // SAFETY: the kernel has just created this descriptor, so nothing else owns it.
    Ok(unsafe { OwnedFd::from_raw_fd(fd) })
}

/// Opens a pidfd, which keeps referring to the same process even if its pid is reused.
pub fn pidfd(pid: i32) -> Result<OwnedFd> {
    // SAFETY: the call takes only integers.
    check_fd("open the process", unsafe { libc::syscall(libc::SYS_pidfd_open, pid, 0) })
}

pub fn pidfd_signal(process: BorrowedFd<'_>, signal: i32) -> Result<()> {
    // SAFETY: the `siginfo` pointer may be null.
    let result = unsafe {
        libc::syscall(libc::SYS_pidfd_send_signal, process.as_raw_fd(), signal, std::ptr::null::<libc::siginfo_t>(), 0)
    };
    check("send a signal", result).map(drop)
}

/// Joins those namespaces of a process that the `CLONE_NEW*` flags in `kinds` select. `process` is a pidfd.
pub fn join_namespaces(process: BorrowedFd<'_>, kinds: i32) -> Result<()> {
    // SAFETY: the call takes only integers.
    check("join the container's namespaces", unsafe { libc::setns(process.as_raw_fd(), kinds) }.into()).map(drop)
}

/// Joins the network namespace that is mounted at `path`.
pub fn join_network(path: &Path) -> Result<()> {
    let file = std::fs::File::open(path).map_err(|e| Error::io("open the network namespace", path, e))?;
    // SAFETY: the call takes only integers.
    check("join the pod's network namespace", unsafe { libc::setns(file.as_raw_fd(), libc::CLONE_NEWNET) }.into()).map(drop)
}

/// Creates a detached copy of a mount (`open_tree(2)`).
pub fn clone_mount(source: &Path, recursive: bool) -> Result<OwnedFd> {
    let path = c_path(source)?;
    let deep = if recursive { libc::AT_RECURSIVE as u32 } else { 0 };
    let flags = libc::OPEN_TREE_CLONE | libc::OPEN_TREE_CLOEXEC | deep;
    // SAFETY: the path lives through the call.
    let result = unsafe { libc::syscall(libc::SYS_open_tree, libc::AT_FDCWD, path.as_ptr(), flags) };
    if result < 0 {
        return Err(Error::io("copy the mount of", source, std::io::Error::last_os_error()));
    }
    check_fd("open_tree", result)
}

/// Attributes to set on a mount.
#[derive(Default)]
pub struct MountChange<'a> {
    /// The `MOUNT_ATTR_*` flags to set.
    pub set: u64,
    /// The user namespace with which the mount is ID-mapped, if any.
    pub userns: Option<BorrowedFd<'a>>,
}

/// Sets attributes of a whole tree of mounts (`mount_setattr(2)`).
pub fn change_mount(mount: BorrowedFd<'_>, change: &MountChange<'_>) -> Result<()> {
    // SAFETY: all-zero is a valid mount_attr.
    let mut attr: libc::mount_attr = unsafe { std::mem::zeroed() };
    attr.attr_set = change.set;
    if let Some(space) = &change.userns {
        attr.attr_set |= libc::MOUNT_ATTR_IDMAP;
        attr.userns_fd = u64::from(space.as_raw_fd().cast_unsigned());
    }
    // SAFETY: pointers live through the call, the size is that of the structure.
    let result = unsafe {
        libc::syscall(
            libc::SYS_mount_setattr,
            mount.as_raw_fd(),
            c"".as_ptr(),
            libc::AT_EMPTY_PATH | libc::AT_RECURSIVE,
            &raw const attr,
            std::mem::size_of::<libc::mount_attr>(),
        )
    };
    check("change a mount", result).map(drop)
}

/// Attaches a detached mount (`move_mount(2)`).
pub fn attach_mount(mount: BorrowedFd<'_>, target: &Path) -> Result<()> {
    let path = c_path(target)?;
    // SAFETY: pointers live through the call.
    let result = unsafe {
        libc::syscall(
            libc::SYS_move_mount,
            mount.as_raw_fd(),
            c"".as_ptr(),
            libc::AT_FDCWD,
            path.as_ptr(),
            libc::MOVE_MOUNT_F_EMPTY_PATH,
        )
    };
    if result < 0 {
        return Err(Error::io("mount on", target, std::io::Error::last_os_error()));
    }
    Ok(())
}

/// Whether the descriptor becomes readable or hangs up within `millis` milliseconds. A negative value waits indefinitely.
pub fn wait_readable(fd: BorrowedFd<'_>, millis: i32) -> Result<bool> {
    let mut poll = libc::pollfd { fd: fd.as_raw_fd(), events: libc::POLLIN, revents: 0 };
    loop {
        // SAFETY: one entry, which lives through the call.
        match unsafe { libc::poll(&raw mut poll, 1, millis) } {
            0 => return Ok(false),
            n if n > 0 => return Ok(true),
            _ if std::io::Error::last_os_error().kind() == std::io::ErrorKind::Interrupted => {}
            _ => return Err(Error::errno("poll")),
        }
    }
}

/// Waits until any of the descriptors is readable or hung up, and returns a flag for each.
pub fn wait_for_any<const N: usize>(all: [BorrowedFd<'_>; N]) -> Result<[bool; N]> {
    wait_for_any_within(all, -1)
}

/// Like [`wait_for_any`], with a timeout in milliseconds (negative: none). After a timeout all flags are false.
pub fn wait_for_any_within<const N: usize>(all: [BorrowedFd<'_>; N], millis: i32) -> Result<[bool; N]> {
    let mut polled = all.map(|fd| libc::pollfd { fd: fd.as_raw_fd(), events: libc::POLLIN, revents: 0 });
    loop {
        // SAFETY: the array has `N` entries and lives through the call.
        match unsafe { libc::poll(polled.as_mut_ptr(), N as libc::nfds_t, millis) } {
            n if n >= 0 => return Ok(polled.map(|one| one.revents != 0)),
            _ if std::io::Error::last_os_error().kind() == std::io::ErrorKind::Interrupted => {}
            _ => return Err(Error::errno("poll")),
        }
    }
}

/// Creates a pipe whose ends are closed on `execve`.
pub fn pipe() -> Result<(OwnedFd, OwnedFd)> {
    nix::unistd::pipe2(OFlag::O_CLOEXEC).map_err(|e| Error::call("make a pipe", e))
}

/// Creates a pipe for a program's standard stream. The program can reopen it as any user, as through `/dev/stdout`. Other
/// processes can reach it only if they may trace one that holds it (proc(5)).
pub fn stream_pipe() -> Result<(OwnedFd, OwnedFd)> {
    let (reader, writer) = pipe()?;
    let mode = nix::sys::stat::Mode::from_bits_truncate(0o666);
    nix::sys::stat::fchmod(&reader, mode).map_err(|e| Error::call("set the mode of a pipe", e))?;
    Ok((reader, writer))
}

pub fn set_nonblocking(fd: &OwnedFd) {
    // SAFETY: the calls take only integers. A failure is ignored, because a pipe is read only after `poll` reports data.
    unsafe {
        let flags = libc::fcntl(fd.as_raw_fd(), libc::F_GETFL);
        libc::fcntl(fd.as_raw_fd(), libc::F_SETFL, flags | libc::O_NONBLOCK);
    }
}

/// Reads once, retrying on `EINTR`. Returns 0 at end of file.
pub fn read_some(fd: impl AsFd, buffer: &mut [u8]) -> std::io::Result<usize> {
    loop {
        match nix::unistd::read(fd.as_fd(), buffer) {
            Err(nix::Error::EINTR) => {}
            other => return other.map_err(Into::into),
        }
    }
}

/// Converts a wait status to an exit code as a shell does: the process's own code, or 128 plus the signal number.
pub const fn exit_code(status: i32) -> i32 {
    if libc::WIFEXITED(status) { libc::WEXITSTATUS(status) } else { 128 + libc::WTERMSIG(status) }
}

/// Resets all signals to their default action and unblocks them, so that a program does not inherit the shim's settings. Raw
/// system calls are used because the C library hides two reserved signals, which our parent may have ignored.
pub fn reset_signals() {
    // A kernel `struct sigaction` whose handler, flags, restorer and mask are all zero selects the default action.
    let default = [0_u64; 4];
    const MASK_BYTES: usize = 8;
    for signal in 1..=64 {
        // SAFETY: the structure lives through the call; an error only concerns signals that cannot be changed.
        unsafe { libc::syscall(libc::SYS_rt_sigaction, signal, default.as_ptr(), std::ptr::null_mut::<u64>(), MASK_BYTES) };
    }
    // SAFETY: the mask lives through the call.
    unsafe {
        libc::syscall(libc::SYS_rt_sigprocmask, libc::SIG_SETMASK, default.as_ptr(), std::ptr::null_mut::<u64>(), MASK_BYTES)
    };
}
