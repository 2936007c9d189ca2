//! Delegated network namespaces, which root of an unprivileged system container may administer.
//!
//! Capabilities over a network namespace count only in the user namespace that owns it (user_namespaces(7)). A delegated namespace is
//! therefore created inside a user namespace with the containers' id map, and the runtime starts the container in that user namespace.
//! Nothing inside a delegated namespace is trusted: the filters against forged addresses are outside it.

use crate::{
    error::{Error, Result},
    pods::interfaces::PodInterface,
};
use model::spec::system::{MAPPED_ID_COUNT, MAPPED_ID_FIRST};
use nix::{
    errno::Errno,
    sys::{
        signal::{Signal, kill},
        wait::{WaitPidFlag, WaitStatus, waitpid},
    },
    unistd::{ForkResult, Pid, fork},
};
use std::{
    fs::{self, File},
    io,
    net::{Ipv4Addr, UdpSocket},
    os::{
        fd::{AsRawFd as _, FromRawFd as _},
        unix::fs::MetadataExt as _,
    },
};

/// An address that only a default route matches (RFC 5737). It is used for route lookups, and no packet is sent to it.
const ROUTE_PROBE: (Ipv4Addr, u16) = (Ipv4Addr::new(192, 0, 2, 1), 9);

/// Creates a delegated network namespace, which lives as long as the returned file.
///
/// A process with several threads cannot create a user namespace, so a short-lived child process does.
pub fn create() -> io::Result<File> {
    // SAFETY: the child makes only system calls, and ends with `_exit`.
    let child = match unsafe { fork() }? {
        ForkResult::Child => unshare_in_steps(),
        ForkResult::Parent { child } => child,
    };
    wait_for_step(child)?;
    let map = format!("0 {MAPPED_ID_FIRST} {MAPPED_ID_COUNT}\n");
    let mapped = ["uid_map", "gid_map"].into_iter().try_for_each(|file| fs::write(format!("/proc/{child}/{file}"), &map));
    if mapped.is_ok() {
        kill(child, Signal::SIGCONT)?;
        wait_for_step(child)?;
    }
    let namespace = mapped.and_then(|()| File::open(format!("/proc/{child}/ns/net")));
    kill(child, Signal::SIGKILL)?;
    wait(child)?;
    namespace
}

/// Runs in the child: creates the user namespace and then the network namespace, and stops after each. The parent must map the
/// ids in between, or root in the container would not own the files in `/proc/net` and `/proc/sys/net`. The exit code is the
/// errno of a failed step.
fn unshare_in_steps() -> ! {
    // SAFETY: these system calls take only numbers.
    unsafe {
        libc::prctl(libc::PR_SET_PDEATHSIG, libc::SIGKILL);
        for kind in [libc::CLONE_NEWUSER, libc::CLONE_NEWNET] {
            if libc::unshare(kind) != 0 {
                libc::_exit(Errno::last_raw());
            }
            libc::kill(libc::getpid(), libc::SIGSTOP);
        }
        libc::_exit(libc::EINTR)
    }
}

/// Waits until the child has stopped after creating a namespace. If this fails, the child has exited.
fn wait_for_step(child: Pid) -> io::Result<()> {
    match wait(child)? {
        WaitStatus::Stopped(..) => Ok(()),
        WaitStatus::Exited(_, code) => Err(io::Error::other(format!(
            "the kernel refuses a user namespace with its own network (see user.max_user_namespaces): {}",
            Errno::from_raw(code).desc()
        ))),
        _ => Err(io::Error::other("the process that creates the user namespace was killed")),
    }
}

fn wait(child: Pid) -> io::Result<WaitStatus> {
    loop {
        match waitpid(child, Some(WaitPidFlag::WUNTRACED)) {
            Err(Errno::EINTR) => {}
            status => return Ok(status?),
        }
    }
}

/// Returns whether a network namespace belongs to a user namespace other than the agent's.
pub fn is_delegated(namespace: &File) -> Result<bool> {
    let failed = |error| Error::kernel("find the owner of a network namespace", error);
    // SAFETY: the request takes no argument (ioctl_nsfs(2)).
    let owner = Errno::result(unsafe { libc::ioctl(namespace.as_raw_fd(), libc::NS_GET_USERNS) });
    // SAFETY: the kernel has just opened this descriptor for us.
    let owner = unsafe { File::from_raw_fd(owner.map_err(|errno| failed(errno.into()))?) };
    Ok(owner.metadata().map_err(failed)?.ino() != fs::metadata("/proc/self/ns/user").map_err(failed)?.ino())
}

/// Returns whether the container has removed the address or the default route of a link, or has set the link down. DHCP clients and
/// `ifdown` do that. Other changes, such as a VPN's routes, do not count. The calling thread must be in the container's namespace.
///
/// Connecting a UDP socket only looks up the route. Unlike a netlink dump, it is fast however many routes the container has added.
pub fn has_lost_link(wires: &[PodInterface<'_>]) -> bool {
    let is_lost = |interface: &PodInterface<'_>| {
        let routed = UdpSocket::bind((interface.address, 0)).and_then(|socket| socket.connect(ROUTE_PROBE));
        routed.is_err_and(|error| matches!(error.raw_os_error(), Some(libc::EADDRNOTAVAIL | libc::ENETUNREACH)))
    };
    wires.iter().any(is_lost)
}
