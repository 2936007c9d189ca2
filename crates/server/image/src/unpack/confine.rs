//! Confines the unpack process: changes its root, isolates its namespaces, drops capabilities and sets resource limits.

use super::Failure;
use nix::{
    mount::{MntFlags, MsFlags, mount, umount2},
    sched::{CloneFlags, unshare},
    sys::{
        prctl,
        resource::{Resource, setrlimit},
        signal::{SigHandler, Signal, signal},
    },
    unistd::{chdir, chroot, pivot_root},
};
use std::{io, path::Path};

/// The capabilities that the helper retains (capability.h): CHOWN to set owners, DAC_OVERRIDE to write in read-only directories,
/// FOWNER to set modes and times of other users' files, FSETID to keep set-group-id bits, and SETFCAP to set file capabilities.
/// MKNOD is dropped, so the kernel rejects all device nodes except whiteouts (0/0), which need no capability since Linux 5.8.
const RETAINED_CAPABILITIES: [u32; 5] = [0, 1, 3, 4, 31];
/// An upper bound for capability numbers. The kernel defines fewer, and unknown numbers are ignored.
const MAX_CAPABILITIES: u32 = 64;
/// The limit on open files. The helper needs little more than the parent directories of the current entry.
const MAX_OPEN_FILES: u64 = 64;
/// The address space limit, in bytes. It covers buffers and the list of directories whose timestamps are set at the end.
const MAX_MEMORY_BYTES: u64 = 1 << 30;

/// Irreversibly confines this process to `dir`, which becomes its root directory.
pub fn enter(dir: &Path, max_file_size: u64) -> Result<(), Failure> {
    close_inherited_fds();
    prctl::set_pdeathsig(Signal::SIGKILL).map_err(syscall_error("set the parent-death signal"))?;
    unshare(CloneFlags::CLONE_NEWNS | CloneFlags::CLONE_NEWNET | CloneFlags::CLONE_NEWIPC | CloneFlags::CLONE_NEWUTS)
        .map_err(syscall_error("leave the machine's namespaces (unpacking needs root)"))?;
    change_root(dir)?;
    set_limits(max_file_size).map_err(syscall_error("set limits"))?;
    drop_capabilities()?;
    prctl::set_no_new_privs().map_err(syscall_error("give up new privileges"))
}

fn change_root(dir: &Path) -> Result<(), Failure> {
    let none = None::<&str>;
    mount(none, "/", none, MsFlags::MS_REC | MsFlags::MS_PRIVATE, none).map_err(syscall_error("make mounts private"))?;
    mount(Some(dir), dir, none, MsFlags::MS_BIND, none).map_err(syscall_error("bind the layer's directory"))?;
    let shut = MsFlags::MS_BIND | MsFlags::MS_REMOUNT | MsFlags::MS_NOSUID | MsFlags::MS_NODEV | MsFlags::MS_NOEXEC;
    mount(none, dir, none, shut, none).map_err(syscall_error("restrict the mount of the layer's directory"))?;
    chdir(dir).map_err(syscall_error("enter the layer's directory"))?;
    match pivot_root(".", ".") {
        Ok(()) => umount2(".", MntFlags::MNT_DETACH).map_err(syscall_error("leave the machine's root"))?,
        // `pivot_root` fails when the machine runs from its initramfs. Mount over the root and use `chroot` instead.
        Err(nix::Error::EINVAL) => {
            mount(Some("."), "/", none, MsFlags::MS_MOVE, none).map_err(syscall_error("cover the machine's root"))?;
            chroot(".").map_err(syscall_error("leave the machine's root"))?;
        }
        Err(e) => return Err(syscall_error("exchange the machine's root")(e)),
    }
    chdir("/").map_err(syscall_error("enter the new root"))
}

fn set_limits(max_file_size: u64) -> nix::Result<()> {
    // Exceeding the file size limit should return an error instead of killing the process.
    // SAFETY: ignoring a signal installs no handler.
    unsafe { signal(Signal::SIGXFSZ, SigHandler::SigIgn) }?;
    setrlimit(Resource::RLIMIT_FSIZE, max_file_size, max_file_size)?;
    setrlimit(Resource::RLIMIT_NOFILE, MAX_OPEN_FILES, MAX_OPEN_FILES)?;
    setrlimit(Resource::RLIMIT_AS, MAX_MEMORY_BYTES, MAX_MEMORY_BYTES)?;
    setrlimit(Resource::RLIMIT_CORE, 0, 0)
}

/// Closes all file descriptors except the three standard ones. One inherited by mistake would give access to files outside the
/// layer.
fn close_inherited_fds() {
    // SAFETY: the process has only just started, and nothing in it uses another descriptor.
    unsafe { libc::syscall(libc::SYS_close_range, 3u32, u32::MAX, 0u32) };
}

#[repr(C)]
struct CapHeader {
    version: u32,
    pid: i32,
}

#[repr(C)]
#[derive(Clone, Copy)]
struct CapData {
    effective: u32,
    permitted: u32,
    inheritable: u32,
}

/// The `capset` ABI version with two 32-bit words per set (capability.h, `_LINUX_CAPABILITY_VERSION_3`).
const CAP_VERSION: u32 = 0x2008_0522;

fn drop_capabilities() -> Result<(), Failure> {
    for cap in (0..MAX_CAPABILITIES).filter(|c| !RETAINED_CAPABILITIES.contains(c)) {
        // SAFETY: the call takes only integers. It fails harmlessly with EINVAL for a capability that the kernel does not define.
        unsafe { libc::prctl(libc::PR_CAPBSET_DROP, cap, 0, 0, 0) };
    }
    let word = RETAINED_CAPABILITIES.iter().fold(0u32, |word, cap| word | 1 << cap);
    let header = CapHeader { version: CAP_VERSION, pid: 0 };
    let low = CapData { effective: word, permitted: word, inheritable: 0 };
    let high = CapData { effective: 0, permitted: 0, inheritable: 0 };
    let data = [low, high];
    // SAFETY: `header` and `data` have the version 3 layout and outlive the call.
    let done = unsafe { libc::syscall(libc::SYS_capset, &raw const header, data.as_ptr()) };
    if done == 0 {
        Ok(())
    } else {
        Err(Failure::Call { what: "give up capabilities".to_owned(), source: io::Error::last_os_error() })
    }
}

fn syscall_error(what: &str) -> impl Fn(nix::Error) -> Failure + '_ {
    move |e| Failure::Call { what: what.to_owned(), source: e.into() }
}
