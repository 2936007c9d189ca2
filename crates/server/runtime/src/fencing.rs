//! Fencing: kills a pod when the lease of one of its volumes expires, even if the agent and the shim cannot run.
//!
//! The shim arms a kernel timer that kills the shim itself at the deadline. The guard, a child of the shim, has a parent-death
//! signal (`PR_SET_PDEATHSIG`), and is the first process of a PID namespace. The containers' own PID namespaces are nested in that
//! one, so the kernel kills all their processes when the guard dies (pid_namespaces(7)).
//!
//! A parent-death signal on the container's program would not be enough. The kernel clears it when a process changes its user, as
//! most database images do. System containers have no guard, because LXC sets that signal on their init.

use crate::{
    Error, Result,
    cgroup::CgroupLayout,
    record::{ShimTask, kind_of},
    sys::{self, procfs},
};
use model::spec::ContainerKind;
use nix::{
    mount::{MsFlags, mount},
    sched::{CloneFlags, unshare},
};
use std::{os::fd::AsRawFd as _, path::PathBuf, time::Duration};

/// The interval at which the shim reads the lease files.
pub const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// Returns the earliest expiry of these leases, in milliseconds on the boot clock. An unreadable lease counts as expired.
fn deadline(leases: &[PathBuf]) -> Option<u64> {
    leases.iter().map(|file| std::fs::read_to_string(file).ok().and_then(|text| text.parse().ok()).unwrap_or(0)).min()
}

fn check(deadline: u64) -> Result<()> {
    if base::env::boot_millis() < deadline {
        Ok(())
    } else {
        Err(Error::Retryable("the lease of its volume has run out".to_owned()))
    }
}

/// Whether the shim's children, and so the pod's containers, are in the PID namespace of a guard.
pub fn has_guard(task: &ShimTask) -> bool {
    !task.pod.leases.is_empty() && kind_of(&task.pod) == ContainerKind::App
}

/// Starts the guard in a new PID namespace, which all later children of the shim join.
fn start_guard() -> Result<()> {
    let shim = sys::pidfd(nix::unistd::getpid().as_raw())?;
    unshare(CloneFlags::CLONE_NEWPID).map_err(|e| Error::call("make a PID namespace for the lease", e))?;
    // SAFETY: the process has only one thread, so forking is safe. The child makes only system calls, and never returns.
    unsafe {
        match libc::fork() {
            -1 => Err(Error::errno("start the guard of the lease")),
            0 => {
                libc::prctl(libc::PR_SET_PDEATHSIG, libc::SIGKILL);
                libc::prctl(libc::PR_SET_NAME, c"roost-guard".as_ptr());
                // The kernel then reaps the namespace's orphans.
                libc::signal(libc::SIGCHLD, libc::SIG_IGN);
                libc::dup2(shim.as_raw_fd(), 0);
                libc::syscall(libc::SYS_close_range, 1, u32::MAX, 0);
                // This ends the guard if the shim died before the signal was set.
                let mut exit = libc::pollfd { fd: 0, events: libc::POLLIN, revents: 0 };
                while libc::poll(&raw mut exit, 1, -1) < 0 && nix::Error::last() == nix::Error::EINTR {}
                libc::_exit(0)
            }
            _ => Ok(()),
        }
    }
}

/// Mounts the `/proc` of the guard's namespace, because libcontainer looks up its processes there by the pids that it sees. The
/// caller's mount namespace must be private.
pub fn mount_guard_proc() -> Result<()> {
    let flags = MsFlags::MS_NOSUID | MsFlags::MS_NODEV | MsFlags::MS_NOEXEC;
    mount(Some("proc"), "/proc", Some("proc"), flags, None::<&str>).map_err(|e| Error::call("mount the guard's /proc", e))
}

/// Maps the host pid of one of the shim's children to its pid in the guard's namespace.
pub fn guard_pid(host_pid: i32) -> Option<i32> {
    procfs::status_field(host_pid, "NSpid:")?.split_whitespace().nth(1)?.parse().ok()
}

/// Maps the pid that one of the shim's children has in the guard's namespace to its host pid.
pub fn host_pid(pid: i32) -> Result<i32> {
    let found = procfs::children(nix::unistd::getpid().as_raw()).into_iter().find(|child| guard_pid(*child) == Some(pid));
    found.ok_or_else(|| Error::Retryable("the container's process cannot be found".to_owned()))
}

/// The timer that kills the shim when a lease expires.
pub struct Fence {
    timer: libc::timer_t,
    deadline: u64,
    last_poll: u64,
}

impl Fence {
    /// Starts the timer and the guard. Returns `None` if the pod has no leases.
    pub fn start(task: &ShimTask) -> Result<Option<Self>> {
        let Some(deadline) = deadline(&task.pod.leases) else { return Ok(None) };
        check(deadline)?;
        let mut fence = Self { timer: std::ptr::null_mut(), deadline, last_poll: 0 };
        // SAFETY: zeros are a valid sigevent, and both pointers live through the call.
        let made = unsafe {
            let mut event: libc::sigevent = std::mem::zeroed();
            (event.sigev_notify, event.sigev_signo) = (libc::SIGEV_SIGNAL, libc::SIGKILL);
            libc::timer_create(libc::CLOCK_BOOTTIME, &raw mut event, &raw mut fence.timer)
        };
        if made < 0 || !fence.arm() {
            return Err(Error::errno("start the timer of the lease"));
        }
        if has_guard(task) {
            start_guard()?;
        }
        Ok(Some(fence))
    }

    /// Postpones the timer if the leases have been renewed. Just before the deadline, kills the pod's cgroup and then the shim.
    /// That also stops a system container's init that has lost its parent-death signal.
    pub fn refresh(&mut self, task: &ShimTask) {
        let now = base::env::boot_millis();
        if Duration::from_millis(now - self.last_poll) < POLL_INTERVAL / 2 {
            return;
        }
        (self.last_poll, self.deadline) = (now, self.deadline.max(deadline(&task.pod.leases).unwrap_or(0)));
        if !self.arm() || Duration::from_millis(self.deadline.saturating_sub(now)) < POLL_INTERVAL * 2 {
            let _ = CgroupLayout::detect().and_then(|layout| layout.kill(&format!("{}/{}", task.cgroup_parent, task.pod.id)));
            let _ = nix::sys::signal::raise(nix::sys::signal::Signal::SIGKILL);
        }
    }

    fn arm(&self) -> bool {
        let at = |millis| *nix::sys::time::TimeSpec::from(Duration::from_millis(millis)).as_ref();
        let when = libc::itimerspec { it_interval: at(0), it_value: at(self.deadline) };
        // SAFETY: the timer exists, and the value lives through the call.
        unsafe { libc::timer_settime(self.timer, libc::TIMER_ABSTIME, &raw const when, std::ptr::null_mut()) == 0 }
    }
}
