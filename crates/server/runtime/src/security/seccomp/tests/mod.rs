//! Tests the compiled filter by running it in a small BPF interpreter.

mod docker_profile;

use super::*;
use crate::security::capabilities;
use calls::{AARCH64, X86_64};

/// Returns a filter's verdict for a call. Only the BPF instructions that the filter uses are implemented.
fn run(code: &[Instruction], call: u32, machine: u32, arguments: [u64; 6]) -> u32 {
    let (mut at, mut value) = (0usize, 0u32);
    loop {
        let i = code[at];
        at += 1;
        let jump = |so: bool| usize::from(if so { i.jt } else { i.jf });
        match i.code {
            LOAD => {
                value = match i.k {
                    NR_OFFSET => call,
                    ARCH_OFFSET => machine,
                    offset => u32::try_from(arguments[((offset - ARGS_OFFSET) / 8) as usize] & 0xFFFF_FFFF).unwrap(),
                }
            }
            AND => value &= i.k,
            EQUAL => at += jump(value == i.k),
            AT_LEAST => at += jump(value >= i.k),
            ANY_BIT => at += jump(value & i.k != 0),
            JUMP => at += i.k as usize,
            RETURN => return i.k,
            other => panic!("operation {other:#x}"),
        }
    }
}

fn verdict(call: u32, machine: u32, arguments: [u64; 6]) -> u32 {
    run(&compile(capabilities::DEFAULT, false), call, machine, arguments)
}

fn native_verdict(call: libc::c_long, arguments: &[u64]) -> u32 {
    let mut all = [0; 6];
    all[..arguments.len()].copy_from_slice(arguments);
    verdict(u32::try_from(call).unwrap(), NATIVE.arch, all)
}

/// Returns the filter's verdict for every system call of an architecture, by name.
fn verdicts(calls: &Calls, names: impl Iterator<Item = (&'static str, i32)>) -> BTreeMap<&'static str, u32> {
    let code = compile_for(calls, capabilities::DEFAULT, false);
    names.map(|(name, number)| (name, run(&code, number.cast_unsigned(), calls.arch, [0; 6]))).collect()
}

fn all_architectures() -> [BTreeMap<&'static str, u32>; 2] {
    let intel = syscalls::x86_64::Sysno::iter().map(|call| (call.name(), call.id()));
    let arm = syscalls::aarch64::Sysno::iter().map(|call| (call.name(), call.id()));
    [verdicts(&X86_64, intel), verdicts(&AARCH64, arm)]
}

#[test]
fn common_calls_are_allowed_on_every_architecture() {
    // Each row lists the system calls for one operation. Older architectures have all of them, and newer ones only the last. A C
    // library uses the first call that its headers define.
    let forms: [&[&str]; 20] = [
        &["rename", "renameat", "renameat2"],
        &["chmod", "fchmodat", "fchmodat2"],
        &["chown", "lchown", "fchownat"],
        &["stat", "lstat", "newfstatat", "fstatat", "statx"],
        &["access", "faccessat", "faccessat2"],
        &["open", "creat", "openat", "openat2"],
        &["mkdir", "mkdirat"],
        &["rmdir", "unlink", "unlinkat"],
        &["link", "linkat"],
        &["symlink", "symlinkat"],
        &["readlink", "readlinkat"],
        &["mknod", "mknodat"],
        &["utime", "utimes", "futimesat", "utimensat"],
        &["getrlimit", "setrlimit", "prlimit64"],
        &["dup2", "dup3"],
        &["pipe", "pipe2"],
        &["poll", "ppoll", "select", "pselect6"],
        &["epoll_wait", "epoll_pwait", "epoll_pwait2"],
        &["fork", "vfork", "clone"],
        &["sync_file_range", "getdents64", "rt_sigtimedwait", "execve", "socket", "exit_group"],
    ];
    for machine in all_architectures() {
        for form in forms {
            let here: Vec<_> = form.iter().filter_map(|name| machine.get_key_value(name)).collect();
            assert!(!here.is_empty() && here.iter().all(|(_, verdict)| **verdict == ALLOW), "{form:?}: {here:x?}");
        }
    }
}

#[test]
fn architectures_agree_on_the_calls_they_share() {
    let [intel, arm] = all_architectures();
    for (name, verdict) in &intel {
        assert!(arm.get(name).is_none_or(|other| other == verdict), "{name}");
    }
    // A call that is added to the `syscalls` crate is not allowed automatically: it fails with ENOSYS.
    let unknown = |machine: &BTreeMap<&'static str, u32>| -> Vec<&'static str> {
        machine.iter().filter(|(_, verdict)| **verdict == UNKNOWN).map(|(name, _)| *name).collect()
    };
    let known_to_none = ["clone3", "lsm_get_self_attr", "lsm_list_modules", "lsm_set_self_attr"];
    for machine in [&intel, &arm] {
        assert!(known_to_none.iter().all(|name| unknown(machine).contains(name)), "{:?}", unknown(machine));
    }
    assert!(unknown(&intel).contains(&"_sysctl") && !unknown(&intel).contains(&"iopl"));
}

#[test]
fn basic_calls_are_allowed() {
    for call in [libc::SYS_read, libc::SYS_execve, libc::SYS_openat, libc::SYS_futex, libc::SYS_epoll_pwait, libc::SYS_exit_group]
    {
        assert_eq!(native_verdict(call, &[]), ALLOW, "{call}");
    }
}

#[test]
fn administrative_calls_are_denied() {
    for call in [
        libc::SYS_mount,
        libc::SYS_umount2,
        libc::SYS_move_mount,
        libc::SYS_open_tree,
        libc::SYS_fsopen,
        libc::SYS_pivot_root,
        libc::SYS_init_module,
        libc::SYS_finit_module,
        libc::SYS_delete_module,
        libc::SYS_kexec_load,
        libc::SYS_reboot,
        libc::SYS_unshare,
        libc::SYS_setns,
        libc::SYS_bpf,
        libc::SYS_perf_event_open,
        libc::SYS_keyctl,
        libc::SYS_add_key,
        libc::SYS_swapon,
        libc::SYS_settimeofday,
        libc::SYS_clock_settime,
        libc::SYS_io_uring_setup,
        libc::SYS_userfaultfd,
        libc::SYS_open_by_handle_at,
        libc::SYS_acct,
        libc::SYS_syslog,
        libc::SYS_quotactl,
        libc::SYS_mount_setattr,
    ] {
        assert_eq!(native_verdict(call, &[]), DENY, "{call}");
    }
}

#[test]
fn new_namespaces_are_refused_in_clone_and_threads_allowed() {
    assert_eq!(native_verdict(libc::SYS_clone, &[libc::CLONE_VM as u64 | libc::CLONE_THREAD as u64]), ALLOW);
    for flag in [
        libc::CLONE_NEWNS,
        libc::CLONE_NEWUSER,
        libc::CLONE_NEWPID,
        libc::CLONE_NEWNET,
        libc::CLONE_NEWIPC,
        libc::CLONE_NEWUTS,
        libc::CLONE_NEWCGROUP,
    ] {
        assert_eq!(native_verdict(libc::SYS_clone, &[u64::from(flag.cast_unsigned())]), DENY, "{flag:#x}");
    }
    assert_eq!(native_verdict(libc::SYS_clone3, &[]), UNKNOWN);
}

#[test]
fn nodes_are_made_but_no_devices() {
    let dir = u64::MAX;
    for (kind, wanted) in [
        (0, ALLOW),
        (libc::S_IFREG, ALLOW),
        (libc::S_IFIFO, ALLOW),
        (libc::S_IFSOCK, ALLOW),
        (libc::S_IFCHR, DENY),
        (libc::S_IFBLK, DENY),
    ] {
        assert_eq!(native_verdict(libc::SYS_mknodat, &[dir, 0, u64::from(kind | 0o644), 8]), wanted, "{kind:o}");
        #[cfg(target_arch = "x86_64")]
        assert_eq!(native_verdict(libc::SYS_mknod, &[0, u64::from(kind | 0o644), 8]), wanted, "{kind:o}");
    }
    // For a container with device rules, the device cgroup decides instead of the filter.
    let mknodat = u32::try_from(libc::SYS_mknodat).unwrap();
    let arguments = [dir, 0, u64::from(libc::S_IFBLK | 0o644), 8, 0, 0];
    assert_eq!(run(&compile(capabilities::DEFAULT, true), mknodat, NATIVE.arch, arguments), ALLOW);
}

#[test]
fn foreign_architectures_and_unknown_numbers_get_enosys() {
    assert_eq!(verdict(4, 0x4000_0003, [0; 6]), UNKNOWN);
    assert_eq!(verdict(X32_BIT | 1, NATIVE.arch, [0; 6]), UNKNOWN);
    // 400 is an unassigned number between assigned ones, and 4000 is beyond the last.
    for call in [400, 4000] {
        assert_eq!(verdict(call, NATIVE.arch, [0; 6]), UNKNOWN);
    }
}

#[test]
fn sockets_of_the_hypervisor_are_refused() {
    assert_eq!(native_verdict(libc::SYS_socket, &[libc::AF_INET as u64]), ALLOW);
    assert_eq!(native_verdict(libc::SYS_socket, &[libc::AF_VSOCK as u64]), DENY);
}

#[test]
fn personality_allows_only_harmless_values() {
    assert_eq!(native_verdict(libc::SYS_personality, &[0xFFFF_FFFF]), ALLOW);
    assert_eq!(native_verdict(libc::SYS_personality, &[0x0040_0000]), DENY);
}

#[test]
fn every_jump_stays_inside_and_the_kernel_would_take_it() {
    for code in [compile_for(&X86_64, capabilities::DEFAULT, false), compile_for(&AARCH64, capabilities::DEFAULT, false)] {
        assert!(code.len() <= 4096, "BPF_MAXINSNS");
        for (at, i) in code.iter().enumerate() {
            assert!(at + 1 + usize::from(i.jt.max(i.jf)) < code.len() || i.code == RETURN, "{at}");
        }
    }
}

#[test]
fn a_capability_allows_only_its_own_calls() {
    let verdict_with = |capabilities: u64, call: libc::c_long| {
        run(&compile(capabilities, false), u32::try_from(call).unwrap(), NATIVE.arch, [0; 6])
    };
    let admin = capabilities::DEFAULT | 1 << 21;
    for call in [libc::SYS_mount, libc::SYS_unshare, libc::SYS_clone3] {
        assert_eq!((verdict_with(admin, call), verdict_with(capabilities::DEFAULT, call) == ALLOW), (ALLOW, false), "{call}");
    }
    assert_eq!([libc::SYS_reboot, libc::SYS_init_module, libc::SYS_kexec_load].map(|call| verdict_with(admin, call)), [DENY; 3]);
    let whole = compile(model::spec::ALL_CAPABILITIES, false);
    assert!(whole.len() < 4096, "the kernel takes no more (BPF_MAXINSNS): {}", whole.len());
}
