//! The default seccomp filter: an allow list of system calls, compiled to classic BPF.
//!
//! The list follows Docker's default profile. Calls for kernel modules, mounts, clocks, keyrings, kexec, kernel tracing and new
//! namespaces are denied, unless the container has the capability that they need. `tests/docker_profile.rs` compares the list
//! with Docker's, call by call. Roost compiles the filter itself: the compiler is a page of code, runs in microseconds, works for
//! both the first process and `exec`, and needs no C library.

mod calls;

use crate::{Error, Result};
use calls::{Calls, NATIVE};
use std::{
    collections::BTreeMap,
    os::fd::{FromRawFd as _, OwnedFd},
};

/// The bit that marks x32 system calls (asm/unistd.h). That ABI is unused, and would bypass lists of call numbers.
const X32_BIT: u32 = 0x4000_0000;

/// Offsets in `struct seccomp_data` (linux/seccomp.h).
const NR_OFFSET: u32 = 0;
const ARCH_OFFSET: u32 = 4;
const ARGS_OFFSET: u32 = 16;

/// Classic BPF opcodes (linux/bpf_common.h).
const LOAD: u16 = 0x20;
const EQUAL: u16 = 0x15;
const AT_LEAST: u16 = 0x35;
const ANY_BIT: u16 = 0x45;
const AND: u16 = 0x54;
const JUMP: u16 = 0x05;
const RETURN: u16 = 0x06;

const ALLOW: u32 = libc::SECCOMP_RET_ALLOW;
const DENY: u32 = libc::SECCOMP_RET_ERRNO | libc::EPERM as u32;
/// The verdict that fails a call with `ENOSYS`, as on a kernel without it, so that programs fall back to an older call.
const UNKNOWN: u32 = libc::SECCOMP_RET_ERRNO | libc::ENOSYS as u32;

/// The flags of `clone(2)` and `unshare(2)` that create namespaces (linux/sched.h). `CLONE_NEWTIME` is omitted, because its bit
/// has another meaning in `clone`.
const NAMESPACES: u32 = 0x7E02_0000;

/// One instruction: operation, jump if true, jump if false, operand.
type Instruction = libc::sock_filter;

const fn op(code: u16, operand: u32) -> Instruction {
    Instruction { code, jt: 0, jf: 0, k: operand }
}

/// Builds a conditional jump that continues if the test is true, and otherwise skips `otherwise` instructions.
const fn when(code: u16, operand: u32, otherwise: u8) -> Instruction {
    Instruction { code, jt: 0, jf: otherwise, k: operand }
}

/// Builds a conditional jump that skips `then` instructions if the test is true, and otherwise continues.
const fn unless(code: u16, operand: u32, then: u8) -> Instruction {
    Instruction { code, jt: then, jf: 0, k: operand }
}

/// Loads the low 32 bits of a call argument. The values that are checked fit in them, and the kernel ignores the high bits for
/// these calls.
const fn load_argument(index: u32) -> Instruction {
    op(LOAD, ARGS_OFFSET + 8 * index)
}

/// Compiles the filter for this architecture and a container with these capabilities. `nodes` allows creating device nodes.
pub fn compile(capabilities: u64, nodes: bool) -> Vec<Instruction> {
    compile_for(NATIVE, capabilities, nodes)
}

fn compile_for(calls: &Calls, capabilities: u64, nodes: bool) -> Vec<Instruction> {
    let mut code = vec![op(LOAD, ARCH_OFFSET), unless(EQUAL, calls.arch, 1), op(RETURN, UNKNOWN), op(LOAD, NR_OFFSET)];
    code.extend([when(AT_LEAST, X32_BIT, 1), op(RETURN, UNKNOWN)]);
    let freed = calls.by_capability.iter().filter(|(capability, _)| capabilities >> capability & 1 == 1);
    code.extend(freed.flat_map(|(_, calls)| *calls).flat_map(|call| [when(EQUAL, *call, 1), op(RETURN, ALLOW)]));
    // The arguments of clone3 are in memory, which a filter cannot read. With ENOSYS, programs fall back to clone.
    code.extend([when(EQUAL, calls.clone3, 1), op(RETURN, UNKNOWN)]);
    code.extend([when(EQUAL, calls.clone, 4), load_argument(0)]);
    code.extend([unless(ANY_BIT, NAMESPACES, 1), op(RETURN, ALLOW), op(RETURN, DENY)]);
    code.extend(for_call(calls.personality, personality()));
    code.extend(for_call(calls.socket, socket()));
    for (call, mode) in calls.nodes {
        code.extend(for_call(*call, if nodes { vec![op(RETURN, ALLOW)] } else { plain_nodes_only(*mode) }));
    }
    let of = |all: [&'static [u32]; 2], verdict| all.into_iter().flatten().map(move |call| (*call, verdict));
    code.extend(search(&ranges(of(calls.allowed, ALLOW).chain(of(calls.denied, DENY)).collect())));
    code
}

/// Merges consecutive call numbers with the same verdict into ranges of (first number, verdict). Each range ends where the next
/// starts.
fn ranges(verdicts: BTreeMap<u32, u32>) -> Vec<(u32, u32)> {
    let mut all = vec![(0, UNKNOWN)];
    for (call, verdict) in verdicts {
        // The previous call opened a range for the unlisted numbers after it. That range is empty if this call follows directly,
        // so drop it.
        if all.last().is_some_and(|(begin, _)| *begin == call) {
            all.pop();
        }
        if all.last().is_none_or(|(_, last)| *last != verdict) {
            all.push((call, verdict));
        }
        all.push((call + 1, UNKNOWN));
    }
    all
}

/// Compiles a binary search over the ranges. Speed matters because the kernel runs a new filter once for every system call number
/// when it is installed.
fn search(ranges: &[(u32, u32)]) -> Vec<Instruction> {
    let (lower, upper) = ranges.split_at(ranges.len() / 2);
    match (lower, upper) {
        ([], [(_, verdict), ..]) => vec![op(RETURN, *verdict)],
        (_, [(begin, _), ..]) => {
            let lower = search(lower);
            // Use a separate unconditional jump, because a conditional one can skip at most 255 instructions.
            let mut code = vec![when(AT_LEAST, *begin, 1), op(JUMP, u32::try_from(lower.len()).unwrap_or(u32::MAX))];
            code.extend(lower);
            code.extend(search(upper));
            code
        }
        (_, []) => vec![op(RETURN, UNKNOWN)],
    }
}

/// Builds the check for `personality(2)`, which allows only harmless values, as in Docker's profile.
fn personality() -> Vec<Instruction> {
    const VALUES: [u32; 5] = [0, 0x0008, 0x0002_0000, 0x0002_0008, 0xFFFF_FFFF];
    let mut code = vec![load_argument(0)];
    for value in VALUES {
        code.extend([when(EQUAL, value, 1), op(RETURN, ALLOW)]);
    }
    code.push(op(RETURN, DENY));
    code
}

/// The socket families that are denied in every container. `AF_VSOCK` reaches the hypervisor regardless of network namespaces,
/// `AF_ALG` exposes the kernel's ciphers, and the kernel code of the others has been unmaintained for years.
const DENIED_FAMILIES: [i32; 9] = [
    libc::AF_VSOCK,
    libc::AF_ALG,
    libc::AF_DECnet,
    libc::AF_ECONET,
    libc::AF_ATMSVC,
    libc::AF_IRDA,
    libc::AF_WANPIPE,
    libc::AF_ISDN,
    libc::AF_CAIF,
];

/// The highest allowed socket family (`AF_MCTP`, linux/socket.h). Families from later kernels are denied until they have been
/// reviewed.
const LAST_FAMILY: u32 = 45;

/// Builds the check for `socket(2)`, which rejects [`DENIED_FAMILIES`] and families above [`LAST_FAMILY`].
fn socket() -> Vec<Instruction> {
    let mut code = vec![load_argument(0)];
    for family in DENIED_FAMILIES {
        code.extend([when(EQUAL, family.cast_unsigned(), 1), op(RETURN, DENY)]);
    }
    code.extend([when(AT_LEAST, LAST_FAMILY + 1, 1), op(RETURN, DENY), op(RETURN, ALLOW)]);
    code
}

/// Returns the lines that deny the same socket families in system containers. They are appended to LXC's own profile, which is a
/// deny list (lxc.container.conf(5), "SECCOMP CONFIGURATION"). They do not restrict 32-bit programs, which only system containers
/// may run: `socketcall` passes the family in memory, which a filter cannot read.
pub fn lxc_profile_lines() -> String {
    let refused = DENIED_FAMILIES.map(|family| format!("socket errno {} [0,{family},SCMP_CMP_EQ]\n", libc::EPERM));
    format!("\n[all]\n{}", refused.concat())
}

/// Builds the check for `mknod`, which allows regular files, FIFOs and sockets but no devices.
fn plain_nodes_only(mode_argument: u32) -> Vec<Instruction> {
    let mut code = vec![load_argument(mode_argument), op(AND, libc::S_IFMT)];
    for kind in [0, libc::S_IFREG, libc::S_IFIFO, libc::S_IFSOCK] {
        code.extend([when(EQUAL, kind, 1), op(RETURN, ALLOW)]);
    }
    code.push(op(RETURN, DENY));
    code
}

/// Wraps `code`, which must end in a verdict, so that it runs only for the system call `call`.
fn for_call(call: u32, code: Vec<Instruction>) -> Vec<Instruction> {
    let length = u8::try_from(code.len()).unwrap_or(u8::MAX);
    let mut all = vec![when(EQUAL, call, length)];
    all.extend(code);
    all
}

/// Installs the filter for this process and all its future descendants. Needs `no_new_privs` or `CAP_SYS_ADMIN`.
pub fn install(program: &mut [Instruction]) -> Result<()> {
    install_with(program, 0).map(drop)
}

/// Installs a filter that suspends requests for raw ICMP sockets from this thread and its descendants until a supervisor
/// responds. Returns the descriptor on which these requests arrive (seccomp_unotify(2)). Needs `CAP_SYS_ADMIN`.
pub fn intercept_icmp_sockets() -> Result<OwnedFd> {
    /// The bits of a socket's type without its flags (`SOCK_TYPE_MASK`).
    const TYPE: u32 = 0xf;
    let mut code = vec![op(LOAD, ARCH_OFFSET), unless(EQUAL, NATIVE.arch, 1), op(RETURN, ALLOW)];
    code.extend([op(LOAD, NR_OFFSET), unless(EQUAL, NATIVE.socket, 1), op(RETURN, ALLOW)]);
    code.extend([
        load_argument(1),
        op(AND, TYPE),
        unless(EQUAL, libc::SOCK_RAW.cast_unsigned(), 1),
        op(RETURN, ALLOW),
        load_argument(2),
    ]);
    for protocol in [libc::IPPROTO_ICMP, libc::IPPROTO_ICMPV6] {
        code.extend([when(EQUAL, protocol.cast_unsigned(), 1), op(RETURN, libc::SECCOMP_RET_USER_NOTIF)]);
    }
    code.push(op(RETURN, ALLOW));
    let listener = install_with(&mut code, libc::SECCOMP_FILTER_FLAG_NEW_LISTENER)?;
    // SAFETY: with this flag the result is a new descriptor.
    Ok(unsafe { OwnedFd::from_raw_fd(listener as i32) })
}

fn install_with(program: &mut [Instruction], flags: libc::c_ulong) -> Result<libc::c_long> {
    let filter = libc::sock_fprog {
        len: u16::try_from(program.len()).map_err(|_| Error::text("the system call filter is too long"))?,
        filter: program.as_mut_ptr(),
    };
    // SAFETY: filter and program live through the call.
    let result = unsafe { libc::syscall(libc::SYS_seccomp, libc::SECCOMP_SET_MODE_FILTER, flags, &raw const filter) };
    if result < 0 { Err(Error::errno("install the system call filter")) } else { Ok(result) }
}

#[cfg(test)]
mod tests;
