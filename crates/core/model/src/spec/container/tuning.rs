//! Process and kernel settings of a container that match Docker's flags: init, stop signal, ulimits, sysctls and tmpfs mounts.

use crate::{
    error::{Error, Result},
    primitives::quantity::Bytes,
};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::{collections::BTreeMap, str::FromStr};

/// Process and kernel settings of one container. The defaults are Docker's.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct Tuning {
    /// Runs a minimal init as the first process. It forwards signals to the program and reaps orphaned processes.
    pub init: bool,
    /// Signal that asks the program to stop, by name or number. Default: the image's, else `TERM`.
    pub stop_signal: Option<String>,
    /// Size of `/dev/shm`. Default: 64M.
    pub shm: Option<Bytes>,
    /// The OOM score adjustment, from -1000 (killed last) to 1000 (killed first). Default: 0.
    pub oom_score: Option<i16>,
    /// Per-process limits (setrlimit(2)), by lower-case name without `RLIMIT_`, such as `nofile`.
    pub ulimits: BTreeMap<String, Ulimit>,
    /// Kernel parameters of the container's own namespaces, such as `net.core.somaxconn`.
    pub sysctls: BTreeMap<String, String>,
    /// The tmpfs mounts, by mount point, with options such as `size=64m,mode=1777`.
    pub tmpfs: BTreeMap<String, String>,
}

/// A per-process resource limit. An absent value means unlimited.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Ulimit {
    /// The limit that the kernel enforces.
    pub soft: Option<u64>,
    /// The ceiling to which a process may raise its soft limit.
    pub hard: Option<u64>,
}

/// Names of limits, as in Docker and setrlimit(2).
pub const ULIMITS: [&str; 15] = [
    "core",
    "cpu",
    "data",
    "fsize",
    "locks",
    "memlock",
    "msgqueue",
    "nice",
    "nofile",
    "nproc",
    "rss",
    "rtprio",
    "rttime",
    "sigpending",
    "stack",
];

/// A ulimit as typed on the command line: `nofile=1024` or `nofile=1024:4096`. The value -1 means unlimited.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UlimitArg(pub String, pub Ulimit);

impl FromStr for UlimitArg {
    type Err = Error;
    fn from_str(text: &str) -> Result<Self> {
        let wrong = |why: &str| Error::usage(format!("{text:?} is not a limit: {why}, as in nofile=1024:4096"));
        let (name, values) = text.split_once('=').ok_or_else(|| wrong("write its name and value"))?;
        if !ULIMITS.contains(&name) {
            return Err(wrong(&format!("use one of {}", ULIMITS.join(", "))));
        }
        let number = |text: &str| match text {
            "-1" | "unlimited" => Ok(None),
            text => text.parse().map(Some).map_err(|_| wrong("write whole numbers, or -1 for none")),
        };
        let (soft, hard) = values.split_once(':').unwrap_or((values, values));
        let (soft, hard) = (number(soft)?, number(hard)?);
        if soft.unwrap_or(u64::MAX) > hard.unwrap_or(u64::MAX) {
            return Err(wrong("the first value may not be above the second"));
        }
        Ok(Self(name.to_owned(), Ulimit { soft, hard }))
    }
}

/// The sysctls that are namespaced, by name or prefix, each with its namespace. All others affect the whole server.
const NAMESPACED_SYSCTLS: [(&str, Namespace); 10] = [
    ("net.", Namespace::Network),
    ("fs.mqueue.", Namespace::Ipc),
    ("kernel.msgmax", Namespace::Ipc),
    ("kernel.msgmnb", Namespace::Ipc),
    ("kernel.msgmni", Namespace::Ipc),
    ("kernel.sem", Namespace::Ipc),
    ("kernel.shm_rmid_forced", Namespace::Ipc),
    ("kernel.shmall", Namespace::Ipc),
    ("kernel.shmmax", Namespace::Ipc),
    ("kernel.shmmni", Namespace::Ipc),
];

/// The namespaces that a container shares with its server. The container may not set sysctls in them.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct HostSharing {
    /// Whether the container uses the server's network namespace.
    pub network: bool,
    /// Whether the container uses the server's IPC namespace.
    pub ipc: bool,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Namespace {
    Network,
    Ipc,
}

impl Tuning {
    /// Returns one error message for each invalid setting.
    pub fn validate(&self, host: HostSharing) -> Vec<String> {
        let sysctls = self.sysctls.iter().filter_map(|(key, value)| validate_sysctl(key, value, host));
        let tmpfs = self.tmpfs.keys().filter(|target| !target.starts_with('/') || *target == "/");
        let tmpfs = tmpfs.map(|target| format!("tmpfs {target:?} must be an absolute path below /"));
        let options = self.tmpfs.values().filter(|options| options.contains(['\n', '\0']));
        let tmpfs = tmpfs.chain(options.map(|options| format!("tmpfs options {options:?} cannot hold a line feed")));
        let each = self.tmpfs.values().flat_map(|options| options.split(',')).filter(|option| !is_tmpfs_option(option));
        let tmpfs = tmpfs.chain(each.map(|option| {
            format!(
                "tmpfs option {option:?} is not known: use size=64m, mode=1777, uid=, gid=, nr_inodes=, ro, exec, suid or dev"
            )
        }));
        let ulimits = self.ulimits.iter().filter(|(name, limit)| {
            !ULIMITS.contains(&name.as_str()) || limit.soft.unwrap_or(u64::MAX) > limit.hard.unwrap_or(u64::MAX)
        });
        let ulimits = ulimits.map(|(name, _)| format!("ulimit {name:?} is unknown, or its first value is above its second"));
        let shm =
            self.shm.filter(|size| size.0 == 0).map(|_| "the size of /dev/shm cannot be 0: leave it out for 64M".to_owned());
        let oom = self.oom_score.filter(|score| !(-1000..=1000).contains(score));
        let oom = oom.map(|score| format!("oom score {score} is out of range: use -1000 to 1000"));
        sysctls.chain(tmpfs).chain(ulimits).chain(shm).chain(oom).collect()
    }
}

/// Whether tmpfs accepts this mount option (tmpfs(5), mount(8)).
fn is_tmpfs_option(option: &str) -> bool {
    /// The options that take no value. Each is also accepted with the prefix `no`.
    const MODES: [&str; 15] = [
        "",
        "ro",
        "rw",
        "exec",
        "suid",
        "dev",
        "atime",
        "diratime",
        "relatime",
        "strictatime",
        "sync",
        "async",
        "dirsync",
        "private",
        "rprivate",
    ];
    let Some((key, value)) = option.split_once('=') else {
        return MODES.contains(&option) || MODES[1..].contains(&option.strip_prefix("no").unwrap_or(option));
    };
    let number = value.trim_end_matches(|letter: char| "kKmMgG%".contains(letter));
    let is_number = !number.is_empty() && number.bytes().all(|byte| byte.is_ascii_digit());
    match key {
        "size" | "nr_blocks" | "nr_inodes" => is_number,
        "mode" | "uid" | "gid" => is_number && number == value,
        "huge" | "mpol" => !value.is_empty(),
        _ => false,
    }
}

fn validate_sysctl(key: &str, value: &str, host: HostSharing) -> Option<String> {
    let letter = |byte: u8| byte.is_ascii_alphanumeric() || b"._-/".contains(&byte);
    if !key.bytes().all(letter) || key.contains("..") || value.contains(['\n', '\0']) {
        return Some(format!("{key:?} is not a kernel parameter: write it as net.core.somaxconn=1024"));
    }
    let own = NAMESPACED_SYSCTLS.iter().find(|(own, _)| if own.ends_with('.') { key.starts_with(own) } else { key == *own });
    match own {
        None => Some(format!("kernel parameter {key} is the whole server's, and no container can have its own")),
        Some((_, Namespace::Network)) if host.network => {
            Some(format!("kernel parameter {key} would be the server's: the container uses the server's network"))
        }
        Some((_, Namespace::Ipc)) if host.ipc => {
            Some(format!("kernel parameter {key} would be the server's: the container uses --ipc host"))
        }
        Some(_) => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ulimits_as_docker_writes_them() {
        let limit = |text: &str| text.parse::<UlimitArg>().ok().map(|UlimitArg(name, limit)| (name, limit.soft, limit.hard));
        assert_eq!(limit("nofile=1024"), Some(("nofile".to_owned(), Some(1024), Some(1024))));
        assert_eq!(limit("nofile=1024:4096"), Some(("nofile".to_owned(), Some(1024), Some(4096))));
        assert_eq!(limit("memlock=-1"), Some(("memlock".to_owned(), None, None)));
        for bad in ["nofile", "files=1", "nofile=x", "nofile=2:1", "nofile=-1:5", "nofile=1:2:3"] {
            assert_eq!(limit(bad), None, "{bad}");
        }
    }

    #[test]
    fn a_containers_own_kernel_parameters_can_be_set_and_no_others() {
        let errors = |key: &str, host| {
            let sysctls = BTreeMap::from([(key.to_owned(), "1".to_owned())]);
            Tuning { sysctls, ..Tuning::default() }.validate(host)
        };
        for fine in ["net.core.somaxconn", "net.ipv4.ip_unprivileged_port_start", "kernel.shmmax", "fs.mqueue.msg_max"] {
            assert_eq!(errors(fine, HostSharing::default()), Vec::<String>::new(), "{fine}");
        }
        for (key, host) in [
            ("kernel.panic", HostSharing::default()),
            ("vm.max_map_count", HostSharing::default()),
            ("kernel.shmmaxx", HostSharing::default()),
            ("net.ipv4/../../kernel/panic", HostSharing::default()),
            ("net.core.somaxconn", HostSharing { network: true, ipc: false }),
            ("kernel.sem", HostSharing { network: false, ipc: true }),
        ] {
            assert_eq!(errors(key, host).len(), 1, "{key}");
        }
    }
}
