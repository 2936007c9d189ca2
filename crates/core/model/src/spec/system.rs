//! Settings that apply only to system containers: privileges, autostart order, raw LXC keys and the time to shut down.

use crate::{primitives::quantity::Span, reader::content, spec::ContainerKind};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The user and group id on the server that root in an unprivileged container maps to. `/etc/subuid` usually begins at this id.
pub const MAPPED_ID_FIRST: u32 = 100_000;
/// The number of user and group ids mapped into an unprivileged container. It covers all ids that a distribution's packages use.
pub const MAPPED_ID_COUNT: u32 = 65_536;

/// Settings of a system container beyond those every container has.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct SystemRules {
    /// Whether root in the container is root on the server. Otherwise it maps to an unprivileged user.
    #[serde(default)]
    pub privileged: bool,
    /// Whether the container may run nested containers.
    #[serde(default)]
    pub nesting: bool,
    /// Further lines of LXC's configuration, key and value, in order.
    #[serde(default, serialize_with = "content::settings")]
    pub lxc: Vec<(String, String)>,
    /// The start order when the server boots. Containers start one by one, lowest first. Those without an order start
    /// immediately, in parallel.
    #[serde(default)]
    pub autostart_order: Option<u32>,
    /// The delay at server boot between starting this container and the next in order.
    #[serde(default)]
    pub autostart_delay: Span,
    /// The number that Roost gives a clone. Its first start with this number renews its machine ID and SSH host keys.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub clone_id: Option<u64>,
}

/// The maximum number of raw LXC keys per container.
const KEYS_MAX: usize = 256;

/// The prefixes of the LXC keys that Roost sets itself. Each comes with a reason or an alternative, which the error message shows
/// to a user that sets the key.
const RESERVED_KEYS: [(&str, &str); 30] = [
    ("lxc.rootfs.", "its files are the image's and its own layer"),
    ("lxc.net", "its network is the cluster's: see --ip and --publish"),
    ("lxc.namespace.", "its network namespace is made by Roost"),
    ("lxc.uts.", "its host name is its name"),
    ("lxc.log.", "its log is kept by Roost: see roost logs"),
    ("lxc.console.", "its console writes to its log: see roost logs and roost attach"),
    ("lxc.tty.", "its console writes to its log: see roost logs and roost attach"),
    ("lxc.cgroup.dir", "Roost identifies the container by its cgroup"),
    ("lxc.cgroup.relative", "Roost identifies the container by its cgroup"),
    ("lxc.idmap", "its users are mapped by Roost: --privileged turns that off"),
    ("lxc.include", "another file may hold keys that are refused: give the keys themselves"),
    ("lxc.signal.", "its init system determines the stop signal: see --stop-timeout"),
    ("lxc.monitor.", "it is monitored by Roost"),
    ("lxc.start.", "Roost starts it: see --autostart-order and --autostart-delay"),
    ("lxc.group", "Roost starts it: see --autostart-order and --autostart-delay"),
    ("lxc.ephemeral", "roost rm removes it"),
    ("lxc.execute.", "give the program after the image"),
    ("lxc.init.cmd", "give the program after the image"),
    ("lxc.init.uid", "see --user"),
    ("lxc.init.gid", "see --user"),
    ("lxc.cgroup.memory.limit_in_bytes", "see --memory"),
    ("lxc.cgroup.memory.memsw", "see --memory"),
    ("lxc.cgroup.cpu.cfs", "see --cpu"),
    ("lxc.cgroup.pids.max", "see --pids"),
    ("lxc.cgroup2.memory.max", "see --memory"),
    ("lxc.cgroup2.memory.swap", "see --memory"),
    ("lxc.cgroup2.cpu.max", "see --cpu"),
    ("lxc.cgroup2.pids.max", "see --pids"),
    ("lxc.mount.fstab", "another file may hold anything: give lxc.mount.entry, or --volume"),
    ("lxc.pty.", "its terminals are made by Roost"),
];

/// Keys that must not be empty, because LXC treats an empty value as clearing the values that Roost has set.
const NOT_EMPTY: [&str; 4] = ["lxc.mount.", "lxc.environment", "lxc.cgroup", "lxc.apparmor."];

/// Prefixes of the raw LXC keys that run programs on the server, or expose its files or devices.
const HOST_ACCESS_KEYS: [&str; 5] =
    ["lxc.hook.", "lxc.mount.entry", "lxc.mount.auto", "lxc.cgroup.devices.allow", "lxc.cgroup2.devices.allow"];

impl SystemRules {
    /// Whether a raw LXC key gives the container access to its server.
    pub fn has_host_access(&self) -> bool {
        self.lxc.iter().any(|(key, _)| HOST_ACCESS_KEYS.iter().any(|prefix| key.starts_with(prefix)))
    }

    /// Whether every setting has its default value.
    pub fn is_default(&self) -> bool {
        *self == Self::default()
    }

    /// Returns one error message for each setting that is invalid for this kind of container.
    pub fn validate(&self, kind: ContainerKind) -> Vec<String> {
        if kind == ContainerKind::App && !self.is_default() {
            return vec!["privileged, nesting, autostart and lxc keys are for system containers: add --type system".to_owned()];
        }
        let many = (self.lxc.len() > KEYS_MAX).then(|| format!("{} lxc keys are too many: at most {KEYS_MAX}", self.lxc.len()));
        many.into_iter().chain(self.lxc.iter().filter_map(|(key, value)| validate_key(key, value))).collect()
    }
}

/// Whether a program, given by its name or path, is an init system.
pub fn is_init_program(program: &str) -> bool {
    matches!(program.rsplit('/').next(), Some("init" | "systemd" | "linuxrc" | "openrc-init" | "runit-init"))
}

/// Returns an error message if a raw LXC key cannot be set to this value.
fn validate_key(key: &str, value: &str) -> Option<String> {
    let plain = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || matches!(c, '.' | '_');
    if !key.starts_with("lxc.") || key.ends_with('.') || !key.chars().all(plain) {
        return Some(format!("{key:?} is not a key of LXC: write it as lxc.cap.drop=sys_time"));
    }
    if value.contains(['\n', '\r', '\0']) {
        return Some(format!("the value of {key} cannot hold a line feed: give each line as a key of its own"));
    }
    // A parent key such as `lxc.rootfs` covers all of the keys below it.
    let own = |ours: &&(&str, &str)| key.starts_with(ours.0) || ours.0.strip_suffix('.') == Some(key);
    if let Some((_, why)) = RESERVED_KEYS.iter().find(own) {
        return Some(format!("{key} cannot be set: {why}"));
    }
    (value.trim().is_empty() && NOT_EMPTY.iter().any(|ours| key.starts_with(ours)))
        .then(|| format!("{key} cannot be empty: that would clear what Roost has set"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::spec::{ContainerTemplate, ImageRef, PodTemplate};

    fn errors_for(key: &str, value: &str) -> Vec<String> {
        let rules = SystemRules { lxc: vec![(key.to_owned(), value.to_owned())], ..SystemRules::default() };
        rules.validate(ContainerKind::System)
    }

    #[test]
    fn keys_that_roost_relies_on_are_refused_with_a_sentence_each() {
        for (key, words) in [
            ("lxc.rootfs.path", "its files are the image's"),
            ("lxc.net.0.type", "the cluster's"),
            ("lxc.net", "the cluster's"),
            ("lxc.namespace.share.net", "made by Roost"),
            ("lxc.uts.name", "its host name"),
            ("lxc.log.file", "roost logs"),
            ("lxc.console.logfile", "roost attach"),
            ("lxc.cgroup.dir.container", "by its cgroup"),
            ("lxc.idmap", "--privileged"),
            ("lxc.include", "give the keys themselves"),
            ("lxc.cgroup2.memory.max", "--memory"),
            ("lxc.signal.halt", "--stop-timeout"),
        ] {
            let said = errors_for(key, "x");
            assert!(said.len() == 1 && said[0].contains(words), "{key}: {said:?}");
        }
    }

    #[test]
    fn other_keys_may_be_set_but_nothing_else_smuggled_in() {
        for (key, value) in
            [("lxc.cap.drop", "sys_time"), ("lxc.cap.drop", ""), ("lxc.prlimit.nofile", "1024"), ("lxc.sysctl.net.core.x", "1")]
        {
            assert_eq!(errors_for(key, value), Vec::<String>::new(), "{key}");
        }
        for (key, value, words) in [
            ("cap.drop", "x", "is not a key of LXC"),
            ("lxc.cap drop", "x", "is not a key of LXC"),
            ("lxc.cap.drop\nlxc.net", "x", "is not a key of LXC"),
            ("lxc.cap.drop", "x\nlxc.net.0.type = phys", "line feed"),
            ("lxc.mount.entry", " ", "would clear"),
        ] {
            let said = errors_for(key, value);
            assert!(said.len() == 1 && said[0].contains(words), "{key}: {said:?}");
        }
    }

    #[test]
    fn an_application_container_cannot_have_system_settings() {
        let rules = SystemRules { privileged: true, ..SystemRules::default() };
        assert!(rules.validate(ContainerKind::App)[0].contains("--type system"));
        assert!(SystemRules::default().validate(ContainerKind::App).is_empty());
    }

    #[test]
    fn raw_keys_with_access_to_the_server_are_dangerous() {
        let flags = |key: &str| {
            let image = ImageRef { name: "debian".to_owned(), digest: None };
            let mut pod = PodTemplate::new(ContainerTemplate::new(crate::Name::parse("container", "main").unwrap(), image));
            pod.containers[0].system.lxc.push((key.to_owned(), "x".to_owned()));
            pod.dangerous_flags().len()
        };
        assert_eq!(
            ["lxc.hook.pre_start", "lxc.mount.entry", "lxc.cgroup2.devices.allow", "lxc.cap.drop"].map(flags),
            [1, 1, 1, 0]
        );
    }
}
