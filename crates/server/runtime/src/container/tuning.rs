//! A container's rlimits and namespaced sysctls. They are set from outside before the program starts, because a process in the
//! container can neither raise rlimits nor access the sysctls.

use crate::{Error, Result, sys};
use model::spec::{Tuning, Ulimit};
use std::os::fd::AsFd as _;

/// The file with the kernel's upper bound for `RLIMIT_NOFILE`.
const NR_OPEN_FILE: &str = "/proc/sys/fs/nr_open";

/// The rlimit resource for each name in [`model::spec::ULIMITS`].
const RESOURCES: [(&str, libc::__rlimit_resource_t); 15] = [
    ("core", libc::RLIMIT_CORE),
    ("cpu", libc::RLIMIT_CPU),
    ("data", libc::RLIMIT_DATA),
    ("fsize", libc::RLIMIT_FSIZE),
    ("locks", libc::RLIMIT_LOCKS),
    ("memlock", libc::RLIMIT_MEMLOCK),
    ("msgqueue", libc::RLIMIT_MSGQUEUE),
    ("nice", libc::RLIMIT_NICE),
    ("nofile", libc::RLIMIT_NOFILE),
    ("nproc", libc::RLIMIT_NPROC),
    ("rss", libc::RLIMIT_RSS),
    ("rtprio", libc::RLIMIT_RTPRIO),
    ("rttime", libc::RLIMIT_RTTIME),
    ("sigpending", libc::RLIMIT_SIGPENDING),
    ("stack", libc::RLIMIT_STACK),
];

/// Applies the requested rlimits to the process, and the sysctls in its namespaces. If there are sysctls, the caller is left in
/// the process's IPC namespace.
pub fn apply(pid: i32, tuning: &Tuning) -> Result<()> {
    for (name, limit) in &tuning.ulimits {
        set_rlimit(pid, name, limit)
            .map_err(|e| Error::text(format!("the kernel does not let Roost set the limit {name}: {e}")))?;
    }
    if !tuning.sysctls.is_empty() {
        sys::join_namespaces(sys::pidfd(pid)?.as_fd(), libc::CLONE_NEWIPC)?;
    }
    tuning.sysctls.iter().try_for_each(|(key, value)| {
        std::fs::write(sysctl_path(key), value)
            .map_err(|e| Error::text(format!("the kernel rejects {value:?} as its parameter {key}: {e}")))
    })
}

fn set_rlimit(pid: i32, name: &str, limit: &Ulimit) -> std::io::Result<()> {
    let Some((_, resource)) = RESOURCES.iter().find(|(known, _)| *known == name) else { return Ok(()) };
    let none = if name == "nofile" { files_max() } else { libc::RLIM_INFINITY };
    let wanted = libc::rlimit { rlim_cur: limit.soft.unwrap_or(none), rlim_max: limit.hard.unwrap_or(none) };
    let mut own = wanted;
    // SAFETY: both structures live through the calls.
    let done = unsafe {
        libc::prlimit(pid, *resource, &raw const wanted, std::ptr::null_mut()) == 0 || {
            // A server that is itself a container cannot raise hard limits (prlimit(2), EPERM). Use the highest available value
            // instead.
            libc::prlimit(pid, *resource, std::ptr::null(), &raw mut own) == 0 && {
                let most = clamp_rlimit(wanted, own);
                tracing::warn!(limit = name, most = most.rlim_max, "a container asks for more than this server may give");
                libc::prlimit(pid, *resource, &raw const most, std::ptr::null_mut()) == 0
            }
        }
    };
    if done { Ok(()) } else { Err(std::io::Error::last_os_error()) }
}

/// Clamps the requested limit to the hard limit in `own`.
fn clamp_rlimit(wanted: libc::rlimit, own: libc::rlimit) -> libc::rlimit {
    let hard = wanted.rlim_max.min(own.rlim_max);
    libc::rlimit { rlim_cur: wanted.rlim_cur.min(hard), rlim_max: hard }
}

fn files_max() -> u64 {
    std::fs::read_to_string(NR_OPEN_FILE).ok().and_then(|text| text.trim().parse().ok()).unwrap_or(1 << 20)
}

/// Returns the `/proc/sys` path of a sysctl. Dots separate directories, and a slash stands for a dot in a name (sysctl(8)).
fn sysctl_path(key: &str) -> String {
    let path: String = key
        .chars()
        .map(|c| {
            if c == '.' {
                '/'
            } else if c == '/' {
                '.'
            } else {
                c
            }
        })
        .collect();
    format!("/proc/sys/{path}")
}

/// The rlimits of a container's first process, which exec commands inherit.
pub struct Rlimits(Vec<(libc::__rlimit_resource_t, libc::rlimit)>);

impl Rlimits {
    /// Reads the rlimits that Roost set on the process: `nofile` and those in `tuning`.
    pub fn from_process(pid: i32, tuning: &Tuning) -> Self {
        let asked = |name: &str| name == "nofile" || tuning.ulimits.contains_key(name);
        let own = RESOURCES.iter().filter(|(name, _)| asked(name)).filter_map(|(_, resource)| {
            let mut limit = libc::rlimit { rlim_cur: 0, rlim_max: 0 };
            // SAFETY: the structure lives through the call.
            let found = unsafe { libc::prlimit(pid, *resource, std::ptr::null(), &raw mut limit) };
            (found == 0).then_some((*resource, limit))
        });
        Self(own.collect())
    }

    /// Applies the rlimits to the calling process.
    pub fn apply(&self) {
        for (resource, limit) in &self.0 {
            // SAFETY: the structure lives through the call.
            unsafe { libc::setrlimit(*resource, limit) };
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_limit_that_can_be_named_is_known_and_parameters_are_files() {
        assert_eq!(RESOURCES.map(|(name, _)| name), model::spec::ULIMITS);
        let limit = |(rlim_cur, rlim_max)| libc::rlimit { rlim_cur, rlim_max };
        let most =
            |wanted, own| (clamp_rlimit(limit(wanted), limit(own)).rlim_cur, clamp_rlimit(limit(wanted), limit(own)).rlim_max);
        assert_eq!(most((90, 90), (10, 20)), (20, 20));
        assert_eq!(most((5, 90), (10, 20)), (5, 20));
        assert_eq!(sysctl_path("net.core.somaxconn"), "/proc/sys/net/core/somaxconn");
        assert_eq!(sysctl_path("net.ipv4.conf.eth0/7.forwarding"), "/proc/sys/net/ipv4/conf/eth0.7/forwarding");
    }
}
