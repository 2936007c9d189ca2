//! The lists of allowed and denied system calls, by name, with their numbers for each architecture.

/// The system call numbers that the filter uses on one architecture.
pub struct Calls {
    /// The architecture's `AUDIT_ARCH_*` value (linux/audit.h).
    pub arch: u32,
    /// The calls that are allowed with any arguments: those of every architecture, then those of this one only.
    pub allowed: [&'static [u32]; 2],
    /// The calls that fail with `EPERM`. Calls that are in no list fail with `ENOSYS`.
    pub denied: [&'static [u32]; 2],
    /// The calls that each capability allows, by capability number. A capability would be useless without its calls.
    pub by_capability: &'static [(u32, &'static [u32])],
    /// The `mknod` calls, each with the index of its mode argument.
    pub nodes: &'static [(u32, u32)],
    /// The number of `clone`, whose first argument is its flags.
    pub clone: u32,
    pub clone3: u32,
    pub personality: u32,
    pub socket: u32,
}

/// Expands to the number of a system call. A name that the architecture lacks is a compile error.
macro_rules! number {
    ($machine:ident $call:ident) => {
        syscalls::$machine::Sysno::$call.id().cast_unsigned()
    };
}

macro_rules! numbers {
    ($machine:ident: $($call:ident)*) => { &[$(number!($machine $call)),*] };
}

/// The calls that are allowed on every architecture.
#[rustfmt::skip]
macro_rules! allowed {
    ($machine:ident) => { numbers!($machine:
        accept accept4 adjtimex bind brk cachestat capget capset chdir chroot clock_adjtime clock_getres clock_gettime
        clock_nanosleep close close_range connect copy_file_range dup dup3 epoll_create1 epoll_ctl epoll_pwait epoll_pwait2 eventfd2
        execve execveat exit exit_group faccessat faccessat2 fadvise64 fallocate fanotify_mark fchdir fchmod fchmodat fchmodat2
        fchown fchownat fcntl fdatasync fgetxattr file_getattr file_setattr flistxattr flock fremovexattr fsetxattr fstat fstatfs
        fsync ftruncate futex futex_requeue futex_wait futex_waitv futex_wake get_robust_list getcpu getcwd getdents64 getegid
        geteuid getgid getgroups getitimer getpeername getpgid getpid getppid getpriority getrandom getresgid getresuid getrlimit
        getrusage getsid getsockname getsockopt gettid gettimeofday getuid getxattr getxattrat inotify_add_watch inotify_init1
        inotify_rm_watch io_cancel io_destroy io_getevents io_pgetevents io_setup io_submit ioctl ioprio_get ioprio_set kill
        landlock_add_rule landlock_create_ruleset landlock_restrict_self lgetxattr linkat listen listmount listxattr listxattrat
        llistxattr lremovexattr lseek lsetxattr madvise map_shadow_stack membarrier memfd_create memfd_secret mincore mkdirat mlock mlock2
        mlockall mmap mprotect mq_getsetattr mq_notify mq_open mq_timedreceive mq_timedsend mq_unlink mremap mseal msgctl msgget
        msgrcv msgsnd msync munlock munlockall munmap name_to_handle_at nanosleep openat openat2 pidfd_open pidfd_send_signal pipe2
        pkey_alloc pkey_free pkey_mprotect ppoll prctl pread64 preadv preadv2 prlimit64 process_mrelease process_vm_readv
        process_vm_writev pselect6 ptrace pwrite64 pwritev pwritev2 read readahead readlinkat readv recvfrom recvmmsg recvmsg
        remap_file_pages removexattr removexattrat renameat renameat2 restart_syscall rseq rt_sigaction rt_sigpending rt_sigprocmask
        rt_sigqueueinfo rt_sigreturn rt_sigsuspend rt_sigtimedwait rt_tgsigqueueinfo sched_get_priority_max sched_get_priority_min
        sched_getaffinity sched_getattr sched_getparam sched_getscheduler sched_rr_get_interval sched_setaffinity sched_setattr
        sched_setparam sched_setscheduler sched_yield seccomp semctl semget semop semtimedop sendfile sendmmsg sendmsg sendto
        set_robust_list set_tid_address setfsgid setfsuid setgid setgroups setitimer setpgid setpriority setregid setresgid
        setresuid setreuid setrlimit setsid setsockopt setuid setxattr setxattrat shmat shmctl shmdt shmget shutdown sigaltstack
        signalfd4 socketpair splice statfs statmount statx symlinkat sync sync_file_range syncfs sysinfo tee tgkill timer_create timer_delete
        timer_getoverrun timer_gettime timer_settime timerfd_create timerfd_gettime timerfd_settime times tkill truncate umask uname
        unlinkat utimensat vmsplice wait4 waitid write writev
    ) };
}

/// The calls that are denied on every architecture.
#[rustfmt::skip]
macro_rules! denied {
    ($machine:ident) => { numbers!($machine:
        acct add_key bpf clock_settime delete_module fanotify_init finit_module fsconfig fsmount fsopen fspick get_mempolicy
        init_module io_uring_enter io_uring_register io_uring_setup kcmp kexec_file_load kexec_load keyctl lookup_dcookie mbind
        migrate_pages mount mount_setattr move_mount move_pages nfsservctl open_by_handle_at open_tree open_tree_attr
        perf_event_open pidfd_getfd pivot_root process_madvise quotactl quotactl_fd reboot request_key set_mempolicy
        set_mempolicy_home_node setdomainname sethostname setns settimeofday swapoff swapon syslog umount2 unshare userfaultfd
        vhangup
    ) };
}

/// The calls that each capability allows on every architecture (moby's default profile).
macro_rules! by_capability {
    ($machine:ident; $($number:literal: [$($call:ident)*]),* $(,)?) => { &[$(($number, numbers!($machine: $($call)*))),*] };
    ($machine:ident $($more:tt)*) => { by_capability!($machine;
        // Capabilities DAC_READ_SEARCH, SYS_MODULE, SYS_PTRACE and SYS_PACCT.
        2: [open_by_handle_at], 16: [delete_module finit_module init_module], 19: [kcmp pidfd_getfd process_madvise], 20: [acct],
        // Capability SYS_ADMIN.
        21: [bpf clone clone3 fanotify_init fsconfig fsmount fsopen fspick lookup_dcookie lsm_get_self_attr lsm_list_modules
            lsm_set_self_attr mount mount_setattr move_mount open_tree open_tree_attr perf_event_open pivot_root quotactl quotactl_fd
            setdomainname sethostname setns syslog umount2 unshare],
        // Capabilities SYS_BOOT, SYS_NICE and SYS_TIME.
        22: [reboot], 23: [get_mempolicy mbind set_mempolicy set_mempolicy_home_node], 25: [clock_settime settimeofday],
        // Capabilities SYS_TTY_CONFIG, SYSLOG, PERFMON and BPF.
        26: [vhangup], 34: [syslog], 38: [perf_event_open], 39: [bpf],
        $($more)*
    ) };
}

/// The system calls of x86-64, which also has legacy forms of many calls.
#[cfg_attr(not(target_arch = "x86_64"), allow(dead_code, reason = "tests check every architecture"))]
#[rustfmt::skip]
pub const X86_64: Calls = Calls {
    arch: 0xC000_003E,
    allowed: [allowed!(x86_64), numbers!(x86_64:
        access alarm arch_prctl chmod chown creat dup2 epoll_create epoll_ctl_old epoll_wait epoll_wait_old eventfd fork futimesat
        get_thread_area getdents getpgrp inotify_init lchown link lstat mkdir modify_ldt newfstatat open pause pipe poll readlink
        rename rmdir select set_thread_area signalfd stat symlink time unlink uprobe uretprobe utime utimes vfork
    )],
    denied: [denied!(x86_64), numbers!(x86_64: ioperm iopl sysfs uselib ustat)],
    by_capability: by_capability!(x86_64 17: [ioperm iopl]),
    nodes: &[(number!(x86_64 mknodat), 2), (number!(x86_64 mknod), 1)],
    clone: number!(x86_64 clone),
    clone3: number!(x86_64 clone3),
    personality: number!(x86_64 personality),
    socket: number!(x86_64 socket),
};

/// The system calls of 64-bit ARM.
#[cfg_attr(not(target_arch = "aarch64"), allow(dead_code, reason = "tests check every architecture"))]
pub const AARCH64: Calls = Calls {
    arch: 0xC000_00B7,
    allowed: [allowed!(aarch64), numbers!(aarch64: fstatat)],
    denied: [denied!(aarch64), &[]],
    by_capability: by_capability!(aarch64),
    nodes: &[(number!(aarch64 mknodat), 2)],
    clone: number!(aarch64 clone),
    clone3: number!(aarch64 clone3),
    personality: number!(aarch64 personality),
    socket: number!(aarch64 socket),
};

/// The system calls of the architecture that this binary is built for.
#[cfg(target_arch = "x86_64")]
pub const NATIVE: &Calls = &X86_64;
#[cfg(target_arch = "aarch64")]
pub const NATIVE: &Calls = &AARCH64;
