//! Persistent network namespaces. Each is bind-mounted on a file, so that it outlives the process that created it.

use crate::{
    error::{Error, Result},
    kernel::{netlink::Netlink, sysctl},
    pods::delegated,
};
use base::sync::IgnorePoison as _;
use nix::{
    errno::Errno,
    mount::{MntFlags, MsFlags, mount, umount2},
    sched::{CloneFlags, setns, unshare},
    sys::statfs::{NSFS_MAGIC, fstatfs},
};
use std::{
    collections::BTreeSet,
    fs::{self, File},
    io,
    path::{Path, PathBuf},
    sync::Mutex,
    thread,
};

/// An open network namespace, with a netlink socket in it.
pub struct Namespace {
    /// The namespace's descriptor, which keeps it alive and identifies it in kernel requests.
    pub file: File,
    /// A netlink socket inside the namespace.
    pub netlink: Netlink,
    /// Whether the namespace was just created.
    pub new: bool,
}

/// The user namespace that owns a new network namespace.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Owner {
    /// The agent's own user namespace.
    Server,
    /// A new user namespace, for an unprivileged system container. See [`delegated`].
    Container,
}

/// The number of buckets in a pod's private hash table of TCP sockets. To list a namespace's sockets, the kernel walks its whole
/// table. By default a namespace shares the machine's table of 250,000 buckets, and that walk takes tens of milliseconds. A table
/// of this size is walked in 0.1 ms, uses 128 KiB, and suits tens of thousands of connections.
const SOCKET_BUCKETS: &str = "16384";
/// The highest group id that `ping_group_range` accepts (icmp(7)).
const GROUPS_MAX: u32 = 2_147_483_647;

/// The network namespace from which the pods' namespaces are created. It exists because the size of a new namespace's TCP hash
/// table can only be set in the namespace that creates it.
pub struct ParentNamespace {
    file: Option<File>,
    /// The directories of namespace files that are known to be mount points. The lock is held while a directory is being mounted,
    /// because a second mount would hide the namespaces in the first.
    mounted_dirs: Mutex<BTreeSet<PathBuf>>,
}

impl ParentNamespace {
    /// Creates the parent namespace. Kernels before 6.1 lack the sysctl for the size of the TCP hash table, and pods then share
    /// the machine's table.
    pub fn new() -> Result<Self> {
        let failed = |e: io::Error| Error::kernel("make a network namespace", e);
        on_own_thread(|| {
            unshare(CloneFlags::CLONE_NEWNET).map_err(|e| failed(e.into()))?;
            if fs::write("/proc/sys/net/ipv4/tcp_child_ehash_entries", SOCKET_BUCKETS).is_err() {
                return Ok(Self { file: None, mounted_dirs: Mutex::default() });
            }
            let file = File::open("/proc/thread-self/ns/net").map_err(failed)?;
            Ok(Self { file: Some(file), mounted_dirs: Mutex::default() })
        })
    }
}

/// Opens the namespace that is mounted at `path`, or creates it.
pub fn ensure(path: &Path, parent_ns: &ParentNamespace) -> Result<Namespace> {
    ensure_owned(path, parent_ns, Owner::Server)
}

/// Opens the namespace at `path`, or creates it with this owner. An existing namespace keeps its owner.
pub fn ensure_owned(path: &Path, parent_ns: &ParentNamespace, owner: Owner) -> Result<Namespace> {
    if let Some(file) = open(path)? {
        let netlink = run_inside(&file, Netlink::open)?;
        return Ok(Namespace { file, netlink, new: false });
    }
    let netlink = create(path, parent_ns, owner)?;
    let file = open(path)?.ok_or_else(|| Error::kernel(format!("open {}", path.display()), io::Error::from(Errno::ENOENT)))?;
    Ok(Namespace { file, netlink, new: true })
}

/// Opens the namespace that is mounted at `path`. Returns `None` if the file is missing or is no longer a mount point.
pub fn open(path: &Path) -> Result<Option<File>> {
    let failed = |e: io::Error| Error::kernel(format!("open {}", path.display()), e);
    let file = match File::open(path) {
        Err(e) if e.kind() == io::ErrorKind::NotFound => return Ok(None),
        opened => opened.map_err(failed)?,
    };
    let kind = fstatfs(&file).map_err(|e| failed(e.into()))?.filesystem_type();
    Ok((kind == NSFS_MAGIC).then_some(file))
}

/// Creates a namespace and bind-mounts it at `path`. Returns a netlink socket inside it.
fn create(path: &Path, parent_ns: &ParentNamespace, owner: Owner) -> Result<Netlink> {
    let failed = |e: io::Error| Error::kernel(format!("make a network namespace at {}", path.display()), e);
    if let Some(directory) = path.parent() {
        let mut held = parent_ns.mounted_dirs.lock().ignore_poison();
        if !held.contains(directory) {
            fs::create_dir_all(directory).and_then(|()| make_mount_point(directory)).map_err(failed)?;
            held.insert(directory.to_owned());
        }
    }
    File::create(path).map_err(failed)?;
    let made = on_own_thread(|| {
        if let Some(mother) = &parent_ns.file {
            setns(mother, CloneFlags::CLONE_NEWNET).map_err(|e| failed(e.into()))?;
        }
        let entered = match owner {
            Owner::Server => unshare(CloneFlags::CLONE_NEWNET),
            Owner::Container => setns(delegated::create().map_err(failed)?, CloneFlags::CLONE_NEWNET),
        };
        entered.map_err(|e| failed(e.into()))?;
        // As in Docker, unprivileged programs may listen on low ports such as 80, because the namespace is theirs alone
        // (ip-sysctl in the kernel docs).
        sysctl::ensure("net/ipv4/ip_unprivileged_port_start", 0)?;
        // As in Docker, allow ping sockets, so that root in a user namespace can ping without network capabilities.
        sysctl::ensure_range("net/ipv4/ping_group_range", 0, GROUPS_MAX)?;
        let netlink = Netlink::open()?;
        mount(Some("/proc/thread-self/ns/net"), path, None::<&str>, MsFlags::MS_BIND, None::<&str>)
            .map_err(|e| failed(e.into()))?;
        Ok(netlink)
    });
    if made.is_err() {
        // The cleanup is best effort, because the original error is the one to report.
        let _ = fs::remove_file(path);
    }
    made
}

/// Bind-mounts the directory of namespace files on itself, so that a starting container can unmount all of them at once.
/// Otherwise every start would read and copy the mounts of all pods. A directory that is not empty is left as it is.
fn make_mount_point(directory: &Path) -> io::Result<()> {
    let mounts = fs::read_to_string("/proc/self/mountinfo")?;
    let held = mounts.lines().any(|line| line.split(' ').nth(4).is_some_and(|point| Path::new(point) == directory));
    if held || fs::read_dir(directory)?.next().is_some() {
        return Ok(());
    }
    mount(Some(directory), directory, None::<&str>, MsFlags::MS_BIND, None::<&str>)?;
    Ok(mount(None::<&str>, directory, None::<&str>, MsFlags::MS_PRIVATE, None::<&str>)?)
}

/// Unmounts the namespace at `path` and deletes the file. Succeeds if there is none.
pub fn remove(path: &Path) -> Result<()> {
    let failed = |e: io::Error| Error::kernel(format!("remove {}", path.display()), e);
    match umount2(path, MntFlags::MNT_DETACH) {
        Ok(()) | Err(Errno::EINVAL | Errno::ENOENT) => {}
        Err(e) => return Err(failed(e.into())),
    }
    match fs::remove_file(path) {
        Err(e) if e.kind() != io::ErrorKind::NotFound => Err(failed(e)),
        _ => Ok(()),
    }
}

/// Runs `work` on a thread that has entered the namespace.
pub fn run_inside<T: Send>(namespace: &File, work: impl FnOnce() -> Result<T> + Send) -> Result<T> {
    on_own_thread(|| {
        setns(namespace, CloneFlags::CLONE_NEWNET).map_err(|e| Error::kernel("enter a network namespace", e))?;
        work()
    })
}

/// Runs `work` on a new thread, which can change its namespace without affecting other threads.
fn on_own_thread<T: Send>(work: impl FnOnce() -> Result<T> + Send) -> Result<T> {
    thread::scope(|scope| {
        let thread = thread::Builder::new().name("netns".into()).spawn_scoped(scope, work);
        let ended = thread.map_err(|e| Error::kernel("start a thread", e))?.join();
        ended.unwrap_or_else(|_| Err(Error::kernel("work in a network namespace", io::Error::other("the thread panicked"))))
    })
}
