//! Compares the filter with Docker's default profile (moby/profiles, `seccomp/default.json`, as of summer 2026) for every x86-64
//! system call. The profile's rules are copied here, and each difference is listed with its reason.

use super::*;
use model::spec::{ALL_CAPABILITIES, CAPABILITIES};

/// The calls that Docker's profile allows only with one of the named capabilities.
const WITH_A_CAPABILITY: [(&str, &str); 14] = [
    ("DAC_READ_SEARCH", "open_by_handle_at"),
    (
        "SYS_ADMIN",
        "bpf clone3 fanotify_init fsconfig fsmount fsopen fspick lookup_dcookie lsm_get_self_attr lsm_list_modules lsm_set_self_attr mount
         mount_setattr move_mount open_tree perf_event_open quotactl quotactl_fd setdomainname sethostname setns syslog umount2 unshare",
    ),
    ("SYS_BOOT", "reboot"),
    ("SYS_CHROOT", "chroot"),
    ("SYS_MODULE", "delete_module finit_module init_module"),
    ("SYS_NICE", "get_mempolicy mbind set_mempolicy set_mempolicy_home_node"),
    ("SYS_PACCT", "acct"),
    ("SYS_PTRACE", "kcmp pidfd_getfd process_madvise"),
    ("SYS_RAWIO", "ioperm iopl"),
    ("SYS_TIME", "clock_settime settimeofday"),
    ("SYS_TTY_CONFIG", "vhangup"),
    ("SYSLOG", "syslog"),
    ("PERFMON", "perf_event_open"),
    ("BPF", "bpf"),
];

/// The calls that Docker's profile never allows. It allows all remaining calls, some only with certain arguments.
const ALWAYS_DENIED: &str = "_sysctl add_key afs_syscall create_module file_getattr file_setattr get_kernel_syms getpmsg io_uring_enter
    io_uring_register io_uring_setup kexec_file_load kexec_load keyctl migrate_pages move_pages nfsservctl open_tree_attr pivot_root putpmsg
    query_module request_key security swapoff swapon sysfs tuxcall uprobe uselib userfaultfd ustat vserver";

/// The calls that Roost allows and Docker's profile does not, each with the reason.
const EXTRA_ALLOWED: [(&str, &str); 4] = [
    ("file_getattr file_setattr uprobe", "newer than the profile, which allows the older ways to the same: ioctl, uretprobe"),
    ("open_tree_attr", "newer than the profile; open_tree and mount_setattr in one, for containers that may use both"),
    ("pivot_root", "mount and chroot achieve the same; container runtimes need it"),
    ("chroot", "without its capability the kernel refuses it itself"),
];

fn is_listed(list: &str, call: &str) -> bool {
    list.split_whitespace().any(|one| one == call)
}

fn bit(capability: &str) -> u64 {
    1 << CAPABILITIES.iter().position(|name| *name == capability).unwrap()
}

fn profile_allows(call: &str, held: u64) -> bool {
    let mut with = WITH_A_CAPABILITY.iter().filter(|(_, calls)| is_listed(calls, call)).peekable();
    !is_listed(ALWAYS_DENIED, call) && (with.peek().is_none() || with.any(|(capability, _)| held & bit(capability) != 0))
}

/// Returns the capability masks to test: none, the default set, all, and the default set plus each single capability.
fn capability_masks() -> Vec<u64> {
    let more = (0..CAPABILITIES.len()).map(|number| capabilities::DEFAULT | 1 << number);
    [0, capabilities::DEFAULT, ALL_CAPABILITIES].into_iter().chain(more).collect()
}

#[test]
fn every_call_has_the_same_verdict_as_in_docker() {
    let (mut unexplained, mut used) = (Vec::new(), std::collections::BTreeSet::new());
    for held in capability_masks() {
        let code = compile_for(&X86_64, held, false);
        for call in syscalls::x86_64::Sysno::iter() {
            let ours = run(&code, call.id().cast_unsigned(), X86_64.arch, [0; 6]) == ALLOW;
            let theirs = profile_allows(call.name(), held);
            let reason = EXTRA_ALLOWED.iter().position(|(calls, _)| ours && is_listed(calls, call.name()));
            match reason {
                _ if ours == theirs => {}
                Some(reason) => drop(used.insert(reason)),
                None => unexplained.push(format!("{} with {held:x}: ours {ours}, theirs {theirs}", call.name())),
            }
        }
    }
    assert!(unexplained.is_empty(), "{unexplained:#?}");
    assert_eq!(used.len(), EXTRA_ALLOWED.len(), "a difference is gone, and its line can go too");
}

/// Asserts that the filter agrees with Docker's rule `theirs` for each value of the call's first argument.
fn assert_same_verdicts(call: u32, held: u64, values: impl IntoIterator<Item = u32>, theirs: impl Fn(u32) -> bool) {
    let code = compile_for(&X86_64, held, false);
    for value in values {
        let ours = run(&code, call, X86_64.arch, [u64::from(value), 0, 0, 0, 0, 0]) == ALLOW;
        assert_eq!(ours, theirs(value), "call {call} with {value:#x}, held {held:x}");
    }
}

#[test]
fn arguments_decide_as_they_do_in_docker() {
    let bits = || (0..32).map(|bit| 1 << bit);
    for held in capability_masks() {
        let admin = held & bit("SYS_ADMIN") != 0;
        assert_same_verdicts(X86_64.clone, held, bits(), |flag| admin || flag & 0x7E02_0000 == 0);
        let harmless = [0, 8, 0x20000, 0x20008, u32::MAX];
        assert_same_verdicts(X86_64.personality, held, bits().chain(harmless), |value| harmless.contains(&value));
        // DECnet, Econet, ATM, IrDA, WANPIPE, ISDN, CAIF, AF_ALG and AF_VSOCK are denied, as are families from 46 up.
        let refused = [12, 19, 20, 23, 25, 34, 37, 38, 40];
        assert_same_verdicts(X86_64.socket, held, 0..100, |family| family < 46 && !refused.contains(&family));
    }
}

#[test]
fn device_nodes_are_denied_unlike_in_docker() {
    // In Docker only the device cgroup stops a container from opening a disk whose node it has created.
    for (call, mode_argument) in X86_64.nodes {
        for (kind, allowed) in [(libc::S_IFIFO, true), (libc::S_IFREG, true), (libc::S_IFBLK, false), (libc::S_IFCHR, false)] {
            let mut arguments = [0; 6];
            arguments[*mode_argument as usize] = u64::from(kind | 0o600);
            let says = |nodes| run(&compile_for(&X86_64, capabilities::DEFAULT, nodes), *call, X86_64.arch, arguments);
            assert_eq!((says(false) == ALLOW, says(true)), (allowed, ALLOW), "{call} {kind:o}");
        }
    }
}
