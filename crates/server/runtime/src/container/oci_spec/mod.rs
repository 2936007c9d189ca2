//! Renders the OCI runtime configuration of a container. This module does no I/O.
//!
//! See <https://github.com/opencontainers/runtime-spec/blob/main/config.md>. The seccomp filter and the terminal are not in the
//! configuration, because Roost sets them up itself just before `execve` (`launch.rs`). Nor are the limits and
//! the device filter, which Roost applies to the cgroup ([`crate::cgroup`]).

use crate::{
    cgroup::CgroupLayout,
    container::devices::Node,
    security::{capabilities, confinement::Confinement, idmap, user::User},
};
use driver::runtime::{ContainerRun, MountRun};
use model::{collections::Order as _, spec::HostNamespaces};
use serde_json::{Value, json};
use std::path::{Path, PathBuf};

/// The `PATH` for an image that does not set one (Docker's default).
pub const DEFAULT_PATH: &str = "PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";

/// The hard limit on open files, unless the runtime's own is lower. Docker's packages set the same value.
const NOFILE_HARD: u64 = 1 << 20;
/// The soft limit on open files, as for systemd services and for Docker since version 29. It is low because some programs close
/// every possible descriptor when they spawn a process, and because `select` breaks with higher numbers. A program that needs
/// more raises the limit itself.
const NOFILE_SOFT: u64 = 1024;

/// The default size of `/dev/shm`, as in Docker.
const DEFAULT_SHM_BYTES: u64 = 64 << 20;
/// The default options of a requested tmpfs mount, as in Docker. The mount's own options override them.
const TMPFS_OPTIONS: [&str; 3] = ["nosuid", "nodev", "noexec"];

/// The paths that are hidden from containers (moby, `oci/defaults.go`).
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

/// The paths that are read-only in containers: those of moby's `oci/defaults.go`, and the directory of the cgroup mounts.
const READ_ONLY: [&str; 6] = ["/proc/bus", "/proc/fs", "/proc/irq", "/proc/sys", "/proc/sysrq-trigger", "/sys/fs/cgroup"];

/// The inputs for rendering the OCI configuration of one container.
pub struct RenderInput<'a> {
    /// The security restrictions on the container's processes.
    pub confinement: Confinement,
    /// The runtime's own capability mask.
    pub own_capabilities: u64,
    /// The host namespaces that the container shares.
    pub shared: HostNamespaces,
    /// The host name in the container.
    pub hostname: &'a str,
    pub container: &'a ContainerRun,
    /// The mount point of the root file system.
    pub root: &'a Path,
    /// The pid of a running container of the pod, whose IPC, UTS and user namespaces this one joins.
    pub leader: Option<i32>,
    /// Generated files for `/etc`, as source and target.
    pub etc: &'a [(PathBuf, &'static str)],
    /// The bind mounts, with their final source paths.
    pub mounts: &'a [MountRun],
    /// The program's user, resolved from the container's `/etc/passwd` and `/etc/group`.
    pub user: &'a User,
    /// The host devices to expose.
    pub devices: &'a [Node],
    /// The container's cgroup path, relative to the root of each hierarchy.
    pub cgroup: &'a str,
    pub layout: &'a CgroupLayout,
    /// The runtime's own hard limit on open files, which the container cannot exceed.
    pub files_hard: u64,
    /// The runtime's own `oom_score_adj`.
    pub oom_score: i32,
}

/// Renders the contents of `config.json`.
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

/// Returns the container's environment `env` with an exec command's `overrides` applied. All other variables, including `HOME`,
/// are kept even if the command runs as a different user.
pub fn merge_env(env: &[String], overrides: &[String]) -> Vec<String> {
    let key = |entry: &String| entry.split('=').next().unwrap_or_default().to_owned();
    let kept = env.iter().filter(|entry| !overrides.iter().any(|one| key(one) == key(entry)));
    kept.chain(overrides).cloned().collect()
}

/// Returns the environment with defaults added for `PATH`, `HOME`, `HOSTNAME` and, with a terminal, `TERM`.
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
    // If the seccomp filter must be installed early, the process starts as root and `launch.rs` switches the user.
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

/// Returns a recursive bind mount on which device nodes and set-user-ID bits have no effect.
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
    // A container in the host's cgroup namespace sees the host's cgroup paths, so each hierarchy is mounted from its root.
    for (source, target) in input.layout.container_mounts(if input.shared.cgroups { "" } else { input.cgroup }) {
        let options = ["bind", access, "nosuid", "noexec", "nodev"];
        all.push(json!({ "destination": target, "type": "bind", "source": source, "options": options }));
    }
    all.extend(input.etc.iter().map(|(source, target)| bind(source, target, false)));
    let mut own: Vec<Value> = container.tuning.tmpfs.iter().map(|(target, options)| tmpfs(target, options)).collect();
    own.extend(input.mounts.iter().map(|m| bind(&m.source, &m.target, m.read_only)));
    if !container.tuning.tmpfs.is_empty() {
        // A nested mount must come after its parent.
        own.order_by_key(|mount| {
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

/// Whether the device node is created with `mknod`. In a user namespace it can only be bind-mounted.
fn uses_mknod(input: &RenderInput<'_>, node: &Node) -> bool {
    node.is_in_dev() && !input.container.user_namespace
}

fn device_as_mount(node: &Node) -> Value {
    json!({ "destination": node.target, "type": "bind", "source": node.source, "options": ["bind", "rprivate", "nosuid", "noexec"] })
}

/// Returns the mount for `/sys`. A user namespace that does not own the network namespace may not mount a new sysfs, so the
/// host's is bind-mounted.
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
        // The cgroup mounts stay read-only, so that the container cannot change its limits.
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

/// Returns the container's namespaces. The network namespace is omitted: the process that creates the container joins it earlier,
/// because it cannot be joined from a new user namespace.
fn namespaces(input: &RenderInput<'_>) -> Vec<Value> {
    let shared = |kind: &str, file: &str| match input.leader {
        Some(pid) => json!({ "type": kind, "path": format!("/proc/{pid}/ns/{file}") }),
        None => json!({ "type": kind }),
    };
    let processes = match &input.container.lifecycle.pid_namespace {
        Some(path) => json!({ "type": "pid", "path": path }),
        None => json!({ "type": "pid" }),
    };
    // A namespace that is not listed is inherited from the creating process, so it is the host's.
    let apart = [
        (!input.shared.pid, processes),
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

/// Returns the name and contents of a pod's `/etc/hosts`, `/etc/hostname` and `/etc/resolv.conf`.
pub fn etc_files(pod: &driver::runtime::PodRun) -> [(&'static str, String); 3] {
    [
        ("hosts", format!("{LOCALHOST}{}", host_entries(pod))),
        ("hostname", format!("{}\n", pod.hostname)),
        ("resolv.conf", pod.resolv_conf.clone()),
    ]
}

/// The localhost entries at the top of every `/etc/hosts`.
pub const LOCALHOST: &str = "127.0.0.1\tlocalhost\n::1\tlocalhost ip6-localhost ip6-loopback\n";

/// Returns the `/etc/hosts` lines for the pod's own name and for its extra hosts.
pub fn host_entries(pod: &driver::runtime::PodRun) -> String {
    let (address, hostname) = (pod.address, &pod.hostname);
    let short = hostname.split('.').next().unwrap_or(hostname);
    let names = if short == hostname { hostname.clone() } else { format!("{hostname} {short}") };
    // A first extra host that qualifies the pod's own name leads the pod's line, which is where `hostname -f` reads it.
    let qualified = pod.hosts.first().filter(|(name, at)| *at == address && name.starts_with(&format!("{hostname}.")));
    let names = qualified.map(|(name, _)| format!("{name} {names}")).unwrap_or(names);
    let further = pod.hosts.iter().skip(usize::from(qualified.is_some())).map(|(name, address)| format!("{address}\t{name}\n"));
    std::iter::once(format!("{address}\t{names}\n")).chain(further).collect()
}

#[cfg(test)]
mod tests;
