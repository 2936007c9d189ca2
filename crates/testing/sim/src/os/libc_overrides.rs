//! Replaces the C library's functions through which dependencies and the standard library reach the real machine.
//!
//! The order of a `HashMap`, the branch that `select!` tries first and the keys of TLS all come from the kernel's random source,
//! and `Instant::elapsed` reads the kernel's clock. A program that links this crate gets the definitions below instead of the C
//! library's. They pass each call on, unless the calling thread runs a simulation.

use super::{ENTROPY, current, elapsed};
use libc::{c_char, c_int, c_long, c_uint, c_ulong, c_void};
use std::{
    cell::Cell,
    ffi::{CStr, OsStr},
    fs, io,
    os::unix::{ffi::OsStrExt as _, fs::PermissionsExt as _},
    path::Path,
    sync::atomic::{AtomicUsize, Ordering},
    time::Duration,
};

/// The value of the monotonic clock when a run starts. It leaves room for code that subtracts from the current time.
const MONOTONIC_START: Duration = Duration::from_secs(10_000_000);
/// The size of every machine's disk, as a number of blocks of [`BLOCK_BYTES`] and as a number of inodes.
const DISK_BLOCKS: u64 = 25_000_000;
const BLOCK_BYTES: u64 = 4_096;
/// The kernel returns an error as a negated error number, which is at most this.
const MAX_ERRNO: c_long = 4_095;

thread_local! {
    static ACTIVE: Cell<bool> = const { Cell::new(false) };
}
/// The number of simulations that are running in this program.
static RUNS: AtomicUsize = AtomicUsize::new(0);

/// Keeps the overrides active on the thread that created it.
pub struct Active;

pub fn activate() -> Active {
    ACTIVE.set(true);
    RUNS.fetch_add(1, Ordering::SeqCst);
    Active
}

impl Drop for Active {
    fn drop(&mut self) {
        ACTIVE.set(false);
        RUNS.fetch_sub(1, Ordering::SeqCst);
    }
}

fn fail_with(errno: c_int) -> c_long {
    // SAFETY: the C library returns the address of the calling thread's `errno`.
    unsafe { *libc::__errno_location() = errno };
    -1
}

/// Makes a system call, and reports an error as the C library does.
///
/// # Safety
/// The arguments must be valid for the system call.
unsafe fn kernel(number: c_long, [a, b, c, d, e, f]: [usize; 6]) -> c_long {
    // SAFETY: the caller guarantees it.
    let result = unsafe { syscalls::raw::syscall6(number as usize, a, b, c, d, e, f) } as c_long;
    if (-MAX_ERRNO..0).contains(&result) { fail_with(-result as c_int) } else { result }
}

/// Returns the C library's own definition of a function.
///
/// # Safety
/// `F` must be the type of a pointer to that function.
unsafe fn original<F: Copy>(name: &CStr) -> F {
    // SAFETY: the name is a C string, and the caller guarantees the type.
    unsafe { std::mem::transmute_copy(&libc::dlsym(libc::RTLD_NEXT, name.as_ptr())) }
}

#[unsafe(no_mangle)]
unsafe extern "C" fn getrandom(buffer: *mut c_void, length: usize, flags: c_uint) -> isize {
    if !ACTIVE.get() {
        // SAFETY: the caller's arguments are passed on.
        return unsafe { kernel(libc::SYS_getrandom, [buffer as usize, length, flags as usize, 0, 0, 0]) } as isize;
    }
    if length > 0 {
        // SAFETY: the caller provides a buffer of this length, which is initialised before a reference to it is made.
        let bytes = unsafe {
            buffer.write_bytes(0, length);
            std::slice::from_raw_parts_mut(buffer.cast(), length)
        };
        ENTROPY.with(|random| random.fill(bytes));
    }
    length as isize
}

/// Defines `syscall`, through which `ring` asks for random bytes. The function is variadic in C. On x86-64 and AArch64 Linux, its
/// arguments arrive in the same places as those of a function with seven integer parameters.
macro_rules! define_syscall {
    ($a:ident $b:ident $c:ident $($rest:ident)*) => {
        #[unsafe(no_mangle)]
        unsafe extern "C" fn syscall(number: c_long, $a: usize, $b: usize, $c: usize, $($rest: usize),*) -> c_long {
            // SAFETY: the caller's arguments are passed on.
            unsafe {
                match number {
                    libc::SYS_getrandom => getrandom($a as *mut c_void, $b, $c as c_uint) as c_long,
                    _ => kernel(number, [$a, $b, $c, $($rest),*]),
                }
            }
        }
    };
}
define_syscall!(a b c d e f);

#[unsafe(no_mangle)]
unsafe extern "C" fn clock_gettime(clock: libc::clockid_t, time: *mut libc::timespec) -> c_int {
    let now = match clock {
        libc::CLOCK_MONOTONIC if ACTIVE.get() => MONOTONIC_START + elapsed(),
        libc::CLOCK_REALTIME if ACTIVE.get() => Duration::from_millis(current().machine.wall_millis()),
        // SAFETY: the caller's arguments are passed on.
        _ => return unsafe { kernel(libc::SYS_clock_gettime, [clock as usize, time as usize, 0, 0, 0, 0]) } as c_int,
    };
    // SAFETY: the caller provides room for the result.
    unsafe { time.write(libc::timespec { tv_sec: now.as_secs() as i64, tv_nsec: now.subsec_nanos().into() }) };
    0
}

/// Reports the simulated disk.
#[unsafe(no_mangle)]
unsafe extern "C" fn statvfs(path: *const c_char, found: *mut libc::statvfs) -> c_int {
    // SAFETY: the type is that of `statvfs`, and the caller's arguments are passed on.
    let result = unsafe { original::<unsafe extern "C" fn(*const c_char, *mut libc::statvfs) -> c_int>(c"statvfs")(path, found) };
    if result == 0 && ACTIVE.get() {
        // SAFETY: the call has initialised the result.
        let found = unsafe { &mut *found };
        let free = (DISK_BLOCKS as f64 * (1.0 - current().machine.disk_used())) as u64;
        (found.f_bsize, found.f_frsize) = (BLOCK_BYTES, BLOCK_BYTES);
        (found.f_blocks, found.f_bfree, found.f_bavail) = (DISK_BLOCKS, free, free);
        (found.f_files, found.f_ffree, found.f_favail) = (DISK_BLOCKS, DISK_BLOCKS / 2, DISK_BLOCKS / 2);
    }
    result
}

/// Hides the real machine's load, which the agent would put into its reports. The function is variadic in C, like `syscall`.
#[unsafe(no_mangle)]
unsafe extern "C" fn open64(path: *const c_char, flags: c_int, mode: c_uint) -> c_int {
    // SAFETY: the caller provides a C string.
    if ACTIVE.get()
        && [c"/proc/stat", c"/proc/meminfo", c"/proc/vmstat", c"/proc/net/dev"].contains(&unsafe { CStr::from_ptr(path) })
    {
        return fail_with(libc::ENOENT) as c_int;
    }
    let arguments = [libc::AT_FDCWD as usize, path as usize, flags as usize, mode as usize, 0, 0];
    // SAFETY: the caller's arguments are passed on. The kernel ignores the mode unless the flags create a file.
    let open = || unsafe { kernel(libc::SYS_openat, arguments) as c_int };
    let file = open();
    if file < 0 && ACTIVE.get() && has_failed_with(libc::EACCES) {
        // SAFETY: the caller provides a C string.
        let path = Path::new(OsStr::from_bytes(unsafe { CStr::from_ptr(path) }.to_bytes()));
        return open_like_root(path, open).unwrap_or_else(|_| fail_with(libc::EACCES) as c_int);
    }
    file
}

/// Opens a file of this user whatever its mode, as an agent can, because it is root.
fn open_like_root(path: &Path, open: impl Fn() -> c_int) -> io::Result<c_int> {
    let permissions = fs::metadata(path)?.permissions();
    fs::set_permissions(path, fs::Permissions::from_mode(permissions.mode() | 0o600))?;
    let file = open();
    fs::set_permissions(path, permissions).map(|()| file)
}

fn has_failed_with(errno: c_int) -> bool {
    io::Error::last_os_error().raw_os_error() == Some(errno)
}

/// Skips plain allocations, so that each agent's reserve of disk space takes no real memory.
#[unsafe(no_mangle)]
unsafe extern "C" fn fallocate(file: c_int, mode: c_int, offset: libc::off_t, length: libc::off_t) -> c_int {
    if ACTIVE.get() && mode == 0 {
        return 0;
    }
    // SAFETY: the caller's arguments are passed on.
    unsafe { kernel(libc::SYS_fallocate, [file as usize, mode as usize, offset as usize, length as usize, 0, 0]) as c_int }
}

/// Lets a user other than root run simulations. An agent is root and gives files to other users, which the kernel then refuses.
#[unsafe(no_mangle)]
unsafe extern "C" fn fchownat(directory: c_int, path: *const c_char, owner: c_uint, group: c_uint, flags: c_int) -> c_int {
    let arguments = [directory as usize, path as usize, owner as usize, group as usize, flags as usize, 0];
    // SAFETY: the caller's arguments are passed on.
    let result = unsafe { kernel(libc::SYS_fchownat, arguments) } as c_int;
    if result != 0 && has_failed_with(libc::EPERM) && RUNS.load(Ordering::SeqCst) > 0 { 0 } else { result }
}

#[unsafe(no_mangle)]
unsafe extern "C" fn chown(path: *const c_char, owner: c_uint, group: c_uint) -> c_int {
    // SAFETY: the caller's arguments are passed on.
    unsafe { fchownat(libc::AT_FDCWD, path, owner, group, 0) }
}

#[unsafe(no_mangle)]
unsafe extern "C" fn lchown(path: *const c_char, owner: c_uint, group: c_uint) -> c_int {
    // SAFETY: the caller's arguments are passed on.
    unsafe { fchownat(libc::AT_FDCWD, path, owner, group, libc::AT_SYMLINK_NOFOLLOW) }
}

#[unsafe(no_mangle)]
unsafe extern "C" fn fchown(file: c_int, owner: c_uint, group: c_uint) -> c_int {
    // SAFETY: the empty path selects the file itself.
    unsafe { fchownat(file, c"".as_ptr(), owner, group, libc::AT_EMPTY_PATH) }
}

/// Mounts nothing, because a real mount needs root and outlasts a test that is killed. The directory stands in for the tmpfs that
/// an agent asks for, and is removed with its pod.
#[unsafe(no_mangle)]
unsafe extern "C" fn mount(
    source: *const c_char,
    target: *const c_char,
    kind: *const c_char,
    flags: c_ulong,
    data: *const c_void,
) -> c_int {
    if ACTIVE.get() {
        // SAFETY: the caller provides a C string or null.
        let is_tmpfs = !kind.is_null() && unsafe { CStr::from_ptr(kind) } == c"tmpfs";
        return if is_tmpfs { 0 } else { fail_with(libc::EPERM) as c_int };
    }
    let arguments = [source as usize, target as usize, kind as usize, flags as usize, data as usize, 0];
    // SAFETY: the caller's arguments are passed on.
    unsafe { kernel(libc::SYS_mount, arguments) as c_int }
}

/// Refuses IP sockets, so that a client that does not use `wire::transport`, such as a webhook's, cannot reach the real network.
#[unsafe(no_mangle)]
unsafe extern "C" fn socket(domain: c_int, kind: c_int, protocol: c_int) -> c_int {
    if ACTIVE.get() && domain != libc::AF_UNIX {
        return fail_with(libc::ENETUNREACH) as c_int;
    }
    // SAFETY: the caller's arguments are passed on.
    unsafe { kernel(libc::SYS_socket, [domain as usize, kind as usize, protocol as usize, 0, 0, 0]) as c_int }
}

type GetAddrInfo = unsafe extern "C" fn(*const c_char, *const c_char, *const libc::addrinfo, *mut *mut libc::addrinfo) -> c_int;

/// Resolves no names while any simulation runs. It applies to all threads, because Tokio resolves names on its thread pool.
#[unsafe(no_mangle)]
unsafe extern "C" fn getaddrinfo(
    host: *const c_char,
    service: *const c_char,
    hints: *const libc::addrinfo,
    found: *mut *mut libc::addrinfo,
) -> c_int {
    if RUNS.load(Ordering::SeqCst) > 0 {
        return libc::EAI_NONAME;
    }
    // SAFETY: the type is that of `getaddrinfo`, and the caller's arguments are passed on.
    unsafe { original::<GetAddrInfo>(c"getaddrinfo")(host, service, hints, found) }
}
