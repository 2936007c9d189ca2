//! Renders a container as an OCI runtime configuration. Pure.
//!
//! <https://github.com/opencontainers/runtime-spec/blob/main/config.md>. Two things that a configuration can hold are done
//! by us at the last step before the program (`launch.rs`): the system call filter and the terminal.

use crate::{
    cgroup::CgroupLayout,
    container::devices::{self, Node},
    security::{capabilities, confinement::Confinement, idmap, user::User},
};
use api::spec::HostNamespaces;
use driver::runtime::{ContainerRun, MountRun};
use serde_json::{Value, json};
use std::path::{Path, PathBuf};

/// Where `PATH` points when the image says nothing (docker's default).
pub const DEFAULT_PATH: &str = "PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";

/// Open files a program may have when it asks for them, unless our own limit is lower: what docker's packages set.
const NOFILE_HARD: u64 = 1 << 20;
/// As many as it may have without asking, as services of systemd and containers of Docker since version 29. Some programs close every number
/// that there may be whenever they start another program, and `select` breaks with greater numbers. Who needs more asks for it.
const NOFILE_SOFT: u64 = 1024;

/// Size of `/dev/shm`, as in docker.
const DEFAULT_SHM_BYTES: u64 = 64 << 20;
/// Of file systems in memory that are asked for, unless their own options say otherwise. Docker's.
const TMPFS_OPTIONS: [&str; 3] = ["nosuid", "nodev", "noexec"];

/// Hidden from containers: moby, `oci/defaults.go`.
const MASKED: [&str; 12] = [
    "/proc/acpi",
    "/proc/asound",
    "/proc/interrupts",
    "/proc/kcore",
    "/proc/keys",
    "/proc/latency_stats",
    "/proc/sched_debug",
    "/proc/scsi",
    "/proc/timer_list",
    "/proc/timer_stats",
    "/sys/devices/virtual/powercap",
    "/sys/firmware",
];

/// Shown read-only: moby, `oci/defaults.go`, and the directory that holds the cgroup mounts.
const READ_ONLY: [&str; 6] = ["/proc/bus", "/proc/fs", "/proc/irq", "/proc/sys", "/proc/sysrq-trigger", "/sys/fs/cgroup"];

/// All that the configuration of one container depends on.
pub struct RenderInput<'a> {
    /// What its programs are held to.
    pub confinement: Confinement,
    /// Capabilities that we hold ourselves.
    pub own_capabilities: u64,
    /// Namespaces of the server that it is in.
    pub shared: HostNamespaces,
    /// Host name inside.
    pub hostname: &'a str,
    /// The container.
    pub container: &'a ContainerRun,
    /// Root file system, mounted.
    pub root: &'a Path,
    /// Process whose IPC and UTS namespaces are shared: the first container of the pod.
    pub leader: Option<i32>,
    /// Generated files for `/etc`, as source and target.
    pub etc: &'a [(PathBuf, &'static str)],
    /// Mounts, with their real sources.
    pub mounts: &'a [MountRun],
    /// As looked up in the container.
    pub user: &'a User,
    /// Devices of the server.
    pub devices: &'a [Node],
    /// Its cgroup, as a path from the root of each hierarchy.
    pub cgroup: &'a str,
    /// Cgroups of this server.
    pub layout: &'a CgroupLayout,
    /// Our own hard limit of open files, which we cannot exceed.
    pub files_hard: u64,
    /// Our own adjustment for the kernel's choice of victim when memory runs out.
    pub oom_score: i32,
}

/// The configuration.
pub fn render(input: &RenderInput<'_>) -> Value {
    let mut config = json!({
        "ociVersion": "1.0.2",
        "root": { "path": input.root, "readonly": input.container.read_only },
        "process": process(input),
        "mounts": mounts(input),
        "linux": linux(input),
    });
    if !input.shared.uts {
        config["hostname"] = json!(input.hostname);
    }
    config
}

/// A container's variables with those of one command, which win. What is given is given, `HOME` as well, whoever the user is.
pub fn merge_env(env: &[String], overrides: &[String]) -> Vec<String> {
    let key = |entry: &String| entry.split('=').next().unwrap_or_default().to_owned();
    let kept = env.iter().filter(|entry| !overrides.iter().any(|one| key(one) == key(entry)));
    kept.chain(overrides).cloned().collect()
}

/// The container's environment with what every program may rely on.
pub fn environment(env: &[String], user: &User, hostname: &str, terminal: bool) -> Vec<String> {
    let mut all = env.to_vec();
    let mut default = |key: &str, entry: String| {
        if !all.iter().any(|e| e.split_once('=').is_some_and(|(k, _)| k == key)) {
            all.push(entry);
        }
    };
    default("PATH", DEFAULT_PATH.to_owned());
    default("HOME", format!("HOME={}", user.home));
    default("HOSTNAME", format!("HOSTNAME={hostname}"));
    if terminal {
        default("TERM", "TERM=xterm".to_owned());
    }
    all
}

fn process(input: &RenderInput<'_>) -> Value {
    let confinement = input.confinement;
    // Where the filter comes first, we become the user ourselves (`launch.rs`), and are root until then.
    let root = User { uid: 0, gid: 0, groups: Vec::new(), home: String::new() };
    let (user, held) =
        if confinement.needs_early_filter() { (&root, input.own_capabilities) } else { (input.user, confinement.capabilities) };
    let capabilities = capabilities::names(held);
    let files = input.files_hard.min(NOFILE_HARD);
    let workdir = if input.container.workdir.is_empty() { "/" } else { &input.container.workdir };
    let mut process = json!({
        "terminal": false,
        "user": { "uid": user.uid, "gid": user.gid, "additionalGids": user.groups },
        "args": input.container.argv,
        "env": environment(&input.container.env, input.user, input.hostname, input.container.terminal),
        "cwd": workdir,
        "noNewPrivileges": !confinement.new_privileges,
        "capabilities": {
            "bounding": capabilities, "effective": capabilities, "permitted": capabilities, "inheritable": [], "ambient": [],
        },
        "rlimits": [{ "type": "RLIMIT_NOFILE", "soft": files.min(NOFILE_SOFT), "hard": files }],
    });
    let score = input.container.tuning.oom_score.or_else(|| (input.oom_score < 0).then_some(0));
    if let Some(score) = score {
        process["oomScoreAdj"] = json!(score);
    }
    process
}

fn mount(target: &str, kind: &str, source: &str, options: &[&str]) -> Value {
    json!({ "destination": target, "type": kind, "source": source, "options": options })
}

/// A bind mount with all that is mounted below. Devices and set-user-id programs on it have no effect.
fn bind(source: &Path, target: &str, read_only: bool) -> Value {
    let mode = if read_only { "rro" } else { "rw" };
    let options = ["rbind", "rprivate", "rnosuid", "rnodev", mode];
    json!({ "destination": target, "type": "bind", "source": source, "options": options })
}

fn mounts(input: &RenderInput<'_>) -> Vec<Value> {
    let (container, privileged) = (input.container, input.container.rights.privileged);
    let access = if privileged { "rw" } else { "ro" };
    let shm = format!("size={}", container.tuning.shm.map_or(DEFAULT_SHM_BYTES, |size| size.0));
    let mut all = vec![
        mount("/proc", "proc", "proc", &["nosuid", "noexec", "nodev"]),
        mount("/dev", "tmpfs", "tmpfs", &["nosuid", "strictatime", "mode=755", "size=65536k"]),
        mount("/dev/pts", "devpts", "devpts", &["nosuid", "noexec", "newinstance", "ptmxmode=0666", "mode=0620", "gid=5"]),
        if input.shared.ipc {
            bind(Path::new("/dev/shm"), "/dev/shm", false)
        } else {
            mount("/dev/shm", "tmpfs", "shm", &["nosuid", "noexec", "nodev", "mode=1777", &shm])
        },
        mount("/dev/mqueue", "mqueue", "mqueue", &["nosuid", "noexec", "nodev"]),
        sysfs_mount(container.user_namespace, access),
        mount("/sys/fs/cgroup", "tmpfs", "tmpfs", &["nosuid", "noexec", "nodev", "mode=755", "size=64k"]),
    ];
    // Whose names for cgroups are the server's finds all of them by these.
    for (source, target) in input.layout.container_mounts(if input.shared.cgroups { "" } else { input.cgroup }) {
        let options = ["bind", access, "nosuid", "noexec", "nodev"];
        all.push(json!({ "destination": target, "type": "bind", "source": source, "options": options }));
    }
    all.extend(input.etc.iter().map(|(source, target)| bind(source, target, false)));
    let mut own: Vec<Value> = container.tuning.tmpfs.iter().map(|(target, options)| tmpfs(target, options)).collect();
    own.extend(input.mounts.iter().map(|m| bind(&m.source, &m.target, m.read_only)));
    if !container.tuning.tmpfs.is_empty() {
        // What is mounted inside another has to come after it.
        own.sort_by_cached_key(|mount| {
            base::rooted_dir::relative(mount["destination"].as_str().unwrap_or_default()).components().count()
        });
    }
    all.extend(own);
    all.extend(input.devices.iter().filter(|node| !uses_mknod(input, node)).map(device_as_mount));
    all
}

fn tmpfs(target: &str, options: &str) -> Value {
    let all: Vec<&str> = TMPFS_OPTIONS.into_iter().chain(options.split(',').filter(|option| !option.is_empty())).collect();
    mount(target, "tmpfs", "tmpfs", &all)
}

/// In a user namespace no device can be made, only shown.
fn uses_mknod(input: &RenderInput<'_>, node: &Node) -> bool {
    node.is_in_dev() && !input.container.user_namespace
}

fn device_as_mount(node: &Node) -> Value {
    json!({ "destination": node.target, "type": "bind", "source": node.source, "options": ["bind", "rprivate", "nosuid", "noexec"] })
}

/// `/sys`. In a user namespace that does not own the network namespace a new one may not be mounted: show ours.
fn sysfs_mount(user_namespace: bool, access: &str) -> Value {
    if user_namespace {
        mount("/sys", "bind", "/sys", &["rbind", "rprivate", "nosuid", "noexec", "nodev", access])
    } else {
        mount("/sys", "sysfs", "sysfs", &["nosuid", "noexec", "nodev", access])
    }
}

fn linux(input: &RenderInput<'_>) -> Value {
    let rights = &input.container.rights;
    let (masked, read_only): (&[&str], &[&str]) = match (rights.privileged, rights.unmasked) {
        (true, _) => (&[], &[]),
        // Its limits stay what they are.
        (false, true) => (&[], &READ_ONLY[READ_ONLY.len() - 1..]),
        (false, false) => (&MASKED, &READ_ONLY),
    };
    let mut linux = json!({
        "cgroupsPath": format!("/{}", input.cgroup),
        "namespaces": namespaces(input),
        "maskedPaths": masked,
        "readonlyPaths": read_only,
        "rootfsPropagation": "private",
    });
    if let CgroupLayout::V2 { .. } = input.layout {
        linux["resources"] = resources(input);
    }
    let made: Vec<Value> = input.devices.iter().filter(|node| uses_mknod(input, node)).map(device_as_file).collect();
    if !made.is_empty() {
        linux["devices"] = json!(made);
    }
    if input.container.user_namespace {
        let map = json!([{ "containerID": 0, "hostID": idmap::FIRST_HOST_ID, "size": idmap::COUNT }]);
        linux["uidMappings"] = map.clone();
        linux["gidMappings"] = map;
    }
    linux
}

/// Not the network: the maker is in it already, since from inside a new user namespace it could not be entered.
fn namespaces(input: &RenderInput<'_>) -> Vec<Value> {
    let shared = |kind: &str, file: &str| match input.leader {
        Some(pid) => json!({ "type": kind, "path": format!("/proc/{pid}/ns/{file}") }),
        None => json!({ "type": kind }),
    };
    // What is not named is the maker's, and so the server's.
    let apart = [
        (!input.shared.pid, json!({ "type": "pid" })),
        (true, json!({ "type": "mount" })),
        (!input.shared.cgroups, json!({ "type": "cgroup" })),
        (!input.shared.ipc, shared("ipc", "ipc")),
        (!input.shared.uts, shared("uts", "uts")),
    ];
    let mut all: Vec<Value> = apart.into_iter().filter(|(own, _)| *own).map(|(_, own)| own).collect();
    if input.container.user_namespace {
        all.push(shared("user", "user"));
    }
    all
}

fn device_as_file(node: &Node) -> Value {
    let ((major, minor), (uid, gid)) = (node.numbers, node.owner);
    json!({ "path": node.target, "type": node.kind, "major": major, "minor": minor, "fileMode": node.mode, "uid": uid, "gid": gid })
}

/// Devices only: all other limits are written by us ([`crate::limits`]), as they are when they change; and on v1 devices as well.
fn resources(input: &RenderInput<'_>) -> Value {
    let mut devices = vec![json!({ "allow": false, "access": "rwm" })];
    devices.extend(devices::cgroup_rules(&input.container.rights, input.devices).iter().map(|rule| {
        let mut all = json!({ "allow": true, "type": rule.kind, "access": rule.access });
        let numbers = [("major", rule.major), ("minor", rule.minor)];
        numbers.into_iter().filter_map(|(key, number)| Some((key, number?))).for_each(|(key, number)| all[key] = json!(number));
        all
    }));
    json!({ "devices": devices })
}

/// `/etc/hosts`, `/etc/hostname` and `/etc/resolv.conf` of a pod, by the name of the file.
pub fn etc_files(pod: &driver::runtime::PodRun) -> [(&'static str, String); 3] {
    [
        ("hosts", format!("{LOCALHOST}{}", host_entries(pod))),
        ("hostname", format!("{}\n", pod.hostname)),
        ("resolv.conf", pod.resolv_conf.clone()),
    ]
}

/// What every `/etc/hosts` begins with.
pub const LOCALHOST: &str = "127.0.0.1\tlocalhost\n::1\tlocalhost ip6-localhost ip6-loopback\n";

/// The lines of `/etc/hosts` about the pod itself, and those that were asked for.
pub fn host_entries(pod: &driver::runtime::PodRun) -> String {
    let (address, hostname) = (pod.address, &pod.hostname);
    let short = hostname.split('.').next().unwrap_or(hostname);
    let names = if short == hostname { hostname.clone() } else { format!("{hostname} {short}") };
    let further = pod.hosts.iter().map(|(name, address)| format!("{address}\t{name}\n"));
    std::iter::once(format!("{address}\t{names}\n")).chain(further).collect()
}

#[cfg(test)]
mod tests;
