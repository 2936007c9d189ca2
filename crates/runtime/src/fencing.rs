//! Fencing: kills a pod when the lease of one of its volumes expires, even if the agent and the shim cannot run.
//!
//! The shim arms a kernel timer that kills the shim itself at the deadline. Each container's first process has a parent-death
//! signal (`PR_SET_PDEATHSIG`), so it dies with the shim, and the kernel then kills the rest of its PID namespace. The kernel
//! clears that signal when a process changes its user, as most database images do. The first process is therefore a separate
//! init.

use crate::{Error, Result, cgroup::CgroupLayout, record::ShimTask};
use std::{path::PathBuf, time::Duration};

/// The interval at which the shim reads the lease files.
pub const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// Returns the earliest expiry of these leases, in milliseconds on the boot clock. An unreadable lease counts as expired.
pub fn deadline(leases: &[PathBuf]) -> Option<u64> {
    leases.iter().map(|file| std::fs::read_to_string(file).ok().and_then(|text| text.parse().ok()).unwrap_or(0)).min()
}

fn check(deadline: u64) -> Result<()> {
    if base::env::boot_millis() < deadline {
        Ok(())
    } else {
        Err(Error::Retryable("the lease of its volume has run out".to_owned()))
    }
}

/// Makes the kernel kill a container's first process when the shim dies. Fails if the deadline has passed, because the shim's
/// timer may then have fired already.
pub fn tie_to_shim(deadline: u64) -> Result<()> {
    // SAFETY: the call takes only integers.
    if unsafe { libc::prctl(libc::PR_SET_PDEATHSIG, libc::SIGKILL) } < 0 {
        return Err(Error::errno("tie the container to its lease"));
    }
    check(deadline)
}

/// The timer that kills the shim when a lease expires.
pub struct Fence {
    timer: libc::timer_t,
    deadline: u64,
    last_poll: u64,
}

impl Fence {
    /// Starts the timer. Returns `None` if the pod has no leases.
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
        Ok(Some(fence))
    }

    /// Postpones the timer if the leases have been renewed. Just before the deadline, kills the pod's cgroup and then the shim.
    /// That also stops an init process that has lost its parent-death signal.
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
