//! Renders a system container's capabilities, device rules and tuning options as LXC configuration lines. This module does no
//! I/O.

use super::fstab;
use crate::cgroup::{CgroupLayout, device_filter};
use driver::runtime::ContainerRun;
use model::spec::{ALL_CAPABILITIES, CAPABILITIES, Privileges, Tuning, capability_mask};

/// The capabilities that a system container lacks by default: MAC labels, setting the clock, kernel modules and raw I/O. This is
/// LXC's own list. LXC clears it for containers with a user namespace, but systemd assumes that every capability it holds will
/// work, so Roost drops them again.
pub const DROPPED_BY_DEFAULT: &str = "mac_admin mac_override sys_time sys_module sys_rawio";

/// Returns the configuration lines for ulimits, sysctls, the OOM score and the size of `/dev/shm`.
pub fn tuning(tuning: &Tuning) -> Vec<(String, String)> {
    let number = |limit: Option<u64>| limit.map_or_else(|| "unlimited".to_owned(), |limit| limit.to_string());
    let limits = tuning.ulimits.iter();
    let limits =
        limits.map(|(name, limit)| (format!("lxc.prlimit.{name}"), format!("{}:{}", number(limit.soft), number(limit.hard))));
    let sysctls = tuning.sysctls.iter().map(|(key, value)| (format!("lxc.sysctl.{key}"), value.clone()));
    let score = tuning.oom_score.map(|score| ("lxc.proc.oom_score_adj".to_owned(), score.to_string()));
    let shm = tuning.shm.map(|size| tmpfs_entry("/dev/shm", &format!("nosuid,nodev,mode=1777,size={}", size.0)));
    limits.chain(sysctls).chain(score).chain(shm).collect()
}

/// Returns the device cgroup rules that the container has in addition to LXC's defaults.
pub fn devices(container: &ContainerRun, layout: &CgroupLayout) -> Vec<(String, String)> {
    // LXC gives a container with a user namespace no device filter, because it cannot create device nodes. On v2 a single rule
    // would start an allow list that lacks even `/dev/null`, unless all devices are allowed first.
    let all = (container.user_namespace && layout.is_v2()).then(|| "a".to_owned());
    let rules = device_filter::normalise(&container.rights.device_rules);
    let key = raw_key("lxc.cgroup.devices.allow", layout);
    all.into_iter().chain(rules.iter().map(ToString::to_string)).map(|rule| (key.to_owned(), rule)).collect()
}

/// Returns the name that an LXC key has on this server. Device rules mean the same on both cgroup versions, but LXC ignores those
/// of the other version.
pub fn raw_key<'a>(key: &'a str, layout: &CgroupLayout) -> &'a str {
    const NAMES: [[&str; 2]; 2] =
        [["lxc.cgroup.devices.allow", "lxc.cgroup2.devices.allow"], ["lxc.cgroup.devices.deny", "lxc.cgroup2.devices.deny"]];
    NAMES.iter().find(|names| names.contains(&key)).map_or(key, |names| names[usize::from(layout.is_v2())])
}

/// Returns the target and the mount entry of each requested tmpfs.
pub fn tmpfs(tuning: &Tuning) -> impl Iterator<Item = (&str, String)> {
    tuning.tmpfs.iter().map(|(target, options)| {
        let more = if options.is_empty() { String::new() } else { format!(",{options}") };
        (target.as_str(), tmpfs_entry(target, &format!("nosuid,nodev,noexec{more}")).1)
    })
}

fn tmpfs_entry(target: &str, options: &str) -> (String, String) {
    ("lxc.mount.entry".to_owned(), fstab::line("tmpfs", target, "tmpfs", &format!("{options},create=dir")))
}

/// Returns the `lxc.cap.drop` lines: the default list, minus added capabilities, plus dropped ones. The first line is empty,
/// which clears the list from LXC's included files.
pub fn dropped_capabilities(rights: &Privileges) -> Vec<(&'static str, String)> {
    if rights.add.is_empty() && rights.drop.is_empty() {
        return Vec::new();
    }
    let usual = DROPPED_BY_DEFAULT.split(' ').filter_map(capability_mask).fold(0, |all, one| all | one);
    let held = rights.capabilities(ALL_CAPABILITIES & !usual);
    let missing = CAPABILITIES.iter().enumerate().filter(|(number, _)| held >> number & 1 == 0);
    let missing: Vec<String> = missing.map(|(_, name)| name.to_ascii_lowercase()).collect();
    [String::new(), missing.join(" ")].into_iter().map(|line| ("lxc.cap.drop", line)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use model::{Bytes, spec::Ulimit};

    #[test]
    fn each_value_has_its_line() {
        let word = |text: &str| text.to_owned();
        let asked = Tuning {
            shm: Some(Bytes(1 << 20)),
            oom_score: Some(-5),
            ulimits: [(word("nofile"), Ulimit { soft: Some(7), hard: None })].into(),
            sysctls: [(word("net.core.somaxconn"), word("9"))].into(),
            tmpfs: [(word("/a b"), word("size=1m"))].into(),
            ..Tuning::default()
        };
        let mut lines: Vec<String> = tuning(&asked).into_iter().map(|(key, value)| format!("{key} = {value}")).collect();
        lines.extend(tmpfs(&asked).map(|(target, entry)| format!("{target}: {entry}")));
        insta::assert_snapshot!(lines.join("\n"), @r"
        lxc.prlimit.nofile = 7:unlimited
        lxc.sysctl.net.core.somaxconn = 9
        lxc.proc.oom_score_adj = -5
        lxc.mount.entry = tmpfs dev/shm tmpfs nosuid,nodev,mode=1777,size=1048576,create=dir 0 0
        /a b: tmpfs a\040b tmpfs nosuid,nodev,noexec,size=1m,create=dir 0 0
        ");
        assert!(tuning(&Tuning::default()).is_empty());
    }

    #[test]
    fn capabilities_dropped_by_default_can_be_added() {
        let rights = |add: &[&str], drop: &[&str]| {
            let words = |all: &[&str]| all.iter().map(|word| (*word).to_owned()).collect();
            dropped_capabilities(&Privileges { add: words(add), drop: words(drop), ..Privileges::default() })
        };
        assert!(rights(&[], &[]).is_empty());
        assert_eq!(rights(&["SYS_TIME"], &["CHOWN"])[1].1, "chown sys_module sys_rawio mac_override mac_admin");
        assert_eq!(rights(&["ALL"], &[])[1].1, "");
    }
}
