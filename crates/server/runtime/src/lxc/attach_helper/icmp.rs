//! Raw ICMP sockets for commands that run in a system container as a user other than root.
//!
//! Most `ping` programs use ping sockets, which every user of the container may open. BusyBox's needs a raw socket. `CAP_NET_RAW`
//! would also let the user capture all of the container's traffic, so the exec helper opens only ICMP sockets on the command's behalf,
//! through seccomp's user notifications (seccomp_unotify(2)).

use crate::{
    security::seccomp,
    sys::{self, procfs},
};
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use std::{
    fs, io,
    os::{
        fd::{AsFd as _, AsRawFd as _, FromRawFd as _, OwnedFd},
        unix::fs::MetadataExt as _,
    },
    path::Path,
    process::{Child, Command},
    thread::{self, JoinHandle},
};

/// Maximum number of raw ICMP sockets for one command and its children. Their memory does not count against the container's
/// limit.
const SOCKETS_MAX: u32 = 1_024;
/// The number of `CAP_NET_RAW` (capabilities(7)).
const NET_RAW: u32 = 13;

/// The thread that opens raw ICMP sockets for a command. Dropping it waits until the command and all its descendants have exited,
/// because their `socket` calls for ICMP would fail without the thread.
pub struct Broker(Option<JoinHandle<()>>);

impl Drop for Broker {
    fn drop(&mut self) {
        // Ignore the result: if the thread panicked, the message has already been printed.
        let _ = self.0.take().map(JoinHandle::join);
    }
}

/// Starts a command that will enter the container whose first process is `init`, and a [`Broker`] that opens raw ICMP sockets for
/// it. There is no broker if root in the container lacks `CAP_NET_RAW`, or if the kernel refuses the seccomp filter.
pub fn spawn(command: &mut Command, init: i32) -> io::Result<(Child, Option<Broker>)> {
    let bounding_set = procfs::status_field(init, "CapBnd:").and_then(|mask| u64::from_str_radix(&mask, 16).ok());
    if bounding_set.is_none_or(|mask| mask >> NET_RAW & 1 == 0) {
        return Ok((command.spawn()?, None));
    }
    // Install the seccomp filter on a temporary thread. It applies only to that thread and its children, and not to the helper's
    // other threads.
    let (listener, child) = thread::scope(|scope| {
        let filtered =
            thread::Builder::new().spawn_scoped(scope, || (seccomp::intercept_icmp_sockets().ok(), command.spawn()))?;
        filtered.join().map_err(|_| io::Error::other("the thread that starts the command panicked"))
    })?;
    // If the thread cannot be started, the command still runs but cannot open raw ICMP sockets.
    let thread = listener.and_then(|listener| thread::Builder::new().spawn(move || serve(&listener, init)).ok());
    Ok((child?, Some(Broker(thread))))
}

/// Answers the `socket` calls that the seccomp filter intercepts, until all filtered processes have exited.
fn serve(listener: &OwnedFd, init: i32) {
    let network = format!("/proc/{init}/ns/net");
    let joined = sys::join_network(Path::new(&network)).ok().and_then(|()| inode("/proc/thread-self/ns/net"));
    let mut remaining = SOCKETS_MAX;
    while has_request(listener) {
        // SAFETY: the structure holds only integers, and the kernel requires it to be zeroed.
        let mut request: libc::seccomp_notif = unsafe { std::mem::zeroed() };
        // Receiving fails if the process that made the system call has been killed meanwhile.
        if !ioctl(listener, libc::SECCOMP_IOCTL_NOTIF_RECV, &mut request) {
            continue;
        }
        // A process that has moved to another network namespace must not get a socket in this one.
        let is_allowed = remaining > 0 && joined.is_some() && inode(&format!("/proc/{}/ns/net", request.pid)) == joined;
        if is_allowed && grant(listener, &request) {
            remaining -= 1;
        } else {
            let flags = libc::SECCOMP_USER_NOTIF_FLAG_CONTINUE as u32;
            let mut left_to_kernel = libc::seccomp_notif_resp { id: request.id, val: 0, error: 0, flags };
            ioctl(listener, libc::SECCOMP_IOCTL_NOTIF_SEND, &mut left_to_kernel);
        }
    }
}

fn inode(path: &str) -> Option<u64> {
    fs::metadata(path).ok().map(|metadata| metadata.ino())
}

/// Waits for a seccomp notification. Returns false when no more can arrive.
fn has_request(listener: &OwnedFd) -> bool {
    let mut polled = [PollFd::new(listener.as_fd(), PollFlags::POLLIN)];
    while poll(&mut polled, PollTimeout::NONE) == Err(nix::errno::Errno::EINTR) {}
    polled[0].revents().is_some_and(|events| events.contains(PollFlags::POLLIN))
}

/// If the intercepted call asks for a raw ICMP socket, opens one and makes it the result of that call.
fn grant(listener: &OwnedFd, request: &libc::seccomp_notif) -> bool {
    // Truncate the arguments to 32 bits, as the kernel does for this call.
    let [family, kind, protocol, ..] = request.data.args.map(|argument| argument as i32);
    let is_icmp = [(libc::AF_INET, libc::IPPROTO_ICMP), (libc::AF_INET6, libc::IPPROTO_ICMPV6)].contains(&(family, protocol));
    if !is_icmp || kind & !(libc::SOCK_CLOEXEC | libc::SOCK_NONBLOCK) != libc::SOCK_RAW {
        return false;
    }
    // SAFETY: the call takes only numbers.
    let socket = unsafe { libc::socket(family, kind | libc::SOCK_CLOEXEC, protocol) };
    if socket < 0 {
        return false;
    }
    // SAFETY: the kernel has just opened this descriptor for us.
    let socket = unsafe { OwnedFd::from_raw_fd(socket) };
    let mut answer = libc::seccomp_notif_addfd {
        id: request.id,
        flags: libc::SECCOMP_ADDFD_FLAG_SEND as u32,
        srcfd: socket.as_raw_fd().cast_unsigned(),
        newfd: 0,
        newfd_flags: if kind & libc::SOCK_CLOEXEC == 0 { 0 } else { libc::O_CLOEXEC.cast_unsigned() },
    };
    ioctl(listener, libc::SECCOMP_IOCTL_NOTIF_ADDFD, &mut answer)
}

/// Calls `ioctl` on the seccomp notification descriptor, and returns whether it succeeded. `argument` must have the type that
/// `request` takes.
fn ioctl<T>(listener: &OwnedFd, request: libc::c_ulong, argument: &mut T) -> bool {
    // SAFETY: each caller in this file passes the structure of its request, which lives through the call.
    unsafe { libc::ioctl(listener.as_raw_fd(), request, std::ptr::from_mut(argument)) >= 0 }
}
