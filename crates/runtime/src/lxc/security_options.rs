//! What a whole system was told of rights and tuning, as lines of LXC's configuration. Pure.

use super::fstab;
use crate::cgroup::CgroupLayout;
use api::spec::{ALL_CAPABILITIES, CAPABILITIES, Privileges, Tuning, capability_mask};

/// What root of a whole system never has: kernel modules, clocks, raw devices, labels. LXC's own list, which it clears where users
/// are mapped; but systemd takes what it still holds for a promise that it works.
pub const DROPPED_BY_DEFAULT: &str = "mac_admin mac_override sys_time sys_module sys_rawio";

/// Lines whose keys are made of what was asked for.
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

/// Devices that it may use beside those of every system.
pub fn devices(rights: &Privileges, layout: &CgroupLayout) -> Vec<(String, String)> {
    let kind = if matches!(layout, CgroupLayout::V1 { .. }) { "lxc.cgroup" } else { "lxc.cgroup2" };
    rights.device_rules.iter().map(|rule| (format!("{kind}.devices.allow"), rule.to_string())).collect()
}

/// File systems in memory, by where they are mounted.
pub fn tmpfs(tuning: &Tuning) -> impl Iterator<Item = (&str, String)> {
    tuning.tmpfs.iter().map(|(target, options)| {
        let more = if options.is_empty() { String::new() } else { format!(",{options}") };
        (target.as_str(), tmpfs_entry(target, &format!("nosuid,nodev,noexec{more}")).1)
    })
}

fn tmpfs_entry(target: &str, options: &str) -> (String, String) {
    ("lxc.mount.entry".to_owned(), fstab::line("tmpfs", target, "tmpfs", &format!("{options},create=dir")))
}

/// Capabilities that root inside does not have: those that no system has, less those asked for, and those to be dropped. An empty line
/// clears what LXC's own files say.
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
    use api::{Bytes, spec::Ulimit};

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
