//! Tests of what root in a container cannot do. Most tests are named after the forbidden action.

use crate::test_bed::TestBed;

/// Runs a script in a container and returns its output lines.
fn run_in_container(script: &str) -> Vec<String> {
    let bed = TestBed::app();
    let pod = bed.pod(script);
    bed.run(&pod);
    bed.log(pod.id, "main")
}

/// Asserts that `command` fails in a container with the error `why`. Also checks that it succeeds for the host's root in private
/// namespaces, which proves that the container's confinement is the cause.
fn assert_denied(command: &str, why: &str) {
    let bed = TestBed::app();
    let script = format!("mount -t tmpfs t /tmp; {command}");
    let (done, said) = run_on_host(&bed, &script);
    assert!(done, "{command} also fails on the host: {said}");
    assert_denied_in(&bed, command, why);
}

fn assert_denied_in(bed: &TestBed, command: &str, why: &str) {
    let pod = bed.pod(&format!("if {command}; then echo allowed; else echo refused; fi"));
    bed.run(&pod);
    let log = bed.log(pod.id, "main");
    assert!(log.contains(&"refused".to_owned()) && log.iter().any(|line| line.contains(why)), "{command}: {log:?}");
}

/// Runs `script` with the container's busybox as the host's root. Private namespaces keep its mounts and host name changes from
/// outliving it. Returns whether it succeeded, and its standard error.
fn run_on_host(bed: &TestBed, script: &str) -> (bool, String) {
    let bin = bed.layer.join("bin");
    let own = ["--mount", "--uts", "--ipc", "--pid", "--fork", "--mount-proc"];
    let mut command = std::process::Command::new("/usr/bin/unshare");
    let out = command.args(own).arg(bin.join("sh")).args(["-c", script]).env("PATH", &bin).output().unwrap();
    (out.status.success(), String::from_utf8(out.stderr).unwrap())
}

const DENIED: &str = "Operation not permitted";

#[test]
fn mount() {
    assert_denied("mount -t tmpfs tmpfs /tmp", "permission denied");
    assert_denied("chroot / mount -t proc proc /proc", "permission denied");
    assert_denied("umount -l /proc", DENIED);
}

#[test]
fn change_the_kernel_s_settings() {
    assert_denied("hostname other", DENIED);
    let bed = TestBed::app();
    // Some kernels lack some of these files.
    for file in ["sys/kernel/core_pattern", "sys/vm/swappiness", "sys/kernel/sysrq", "sysrq-trigger", "irq/default_smp_affinity"]
    {
        let path = std::path::Path::new("/proc").join(file);
        let Ok(before) = std::fs::metadata(&path).map(|_| std::fs::read(&path).ok()) else { continue };
        assert_denied_in(&bed, &format!("echo 0 > /proc/{file}"), "Read-only file system");
        assert_eq!(std::fs::read(&path).ok(), before, "{file}");
    }
}

#[test]
fn make_devices() {
    assert_denied("mknod /tmp/sda b 8 0", DENIED);
    assert_denied("mknod /tmp/kmem c 1 2", DENIED);
    let log = run_in_container("mknod /tmp/pipe p && echo pipe");
    assert!(log.contains(&"pipe".to_owned()), "{log:?}");
}

#[test]
fn load_modules_or_leave_its_namespaces() {
    for command in ["unshare -U true", "unshare -m true", "nsenter -t 1 -m true"] {
        assert_denied(command, DENIED);
    }
    // The file is not a module. On the host, the kernel rejects it as invalid or because modules are unsupported. In the
    // container, the call is denied before the file is read.
    let bed = TestBed::app();
    let (done, said) = run_on_host(&bed, &format!("insmod {}", bed.layer.join("bin/data").display()));
    assert!(!done && said.contains("can't insert") && !said.contains(DENIED), "{said}");
    assert_denied_in(&bed, "insmod /bin/data", DENIED);
}

/// Returns a pod that runs `script` with the host's Perl, because busybox cannot make a system call by number.
fn with_perl(bed: &TestBed, script: &str) -> driver::runtime::PodRun {
    for link in ["lib", "lib64"] {
        let _ = std::os::unix::fs::symlink(format!("usr/{link}"), bed.layer.join(link));
    }
    let mut pod = bed.pod("echo ready; sleep 600");
    pod.containers[0].argv = ["/usr/bin/perl", "-e", script].map(str::to_owned).to_vec();
    pod.containers[0].mounts =
        vec![driver::runtime::MountRun { subpath: None, source: "/usr".into(), target: "/usr".to_owned(), read_only: true }];
    pod
}

/// System and application containers alike cannot open a vsock socket, which would reach the hypervisor without passing through
/// any network.
pub fn sockets_that_bypass_the_network_are_denied(bed: &mut TestBed) {
    const SCRIPT: &str =
        "$| = 1; for (2, 38, 40) { print socket(my $s, $_, $_ == 38 ? 5 : 1, 0) ? \"made\\n\" : \"$!\\n\" } sleep 600";
    let out = std::process::Command::new("/usr/bin/perl").args(["-e", SCRIPT.trim_end_matches(" sleep 600")]).output().unwrap();
    assert!(!String::from_utf8(out.stdout).unwrap().contains(DENIED), "the call also fails on the host");
    let pod = with_perl(bed, SCRIPT);
    bed.rt().ensure(&pod).unwrap();
    crate::test_bed::until("it has tried them", || bed.log(pod.id, "main").len() >= 3);
    assert_eq!(bed.log(pod.id, "main"), ["made", DENIED, DENIED]);
    let (_, text) = bed.exec(pod.id, &["/usr/bin/perl", "-e", SCRIPT.trim_end_matches(" sleep 600")]);
    assert_eq!(text.lines().collect::<Vec<_>>(), ["made", DENIED, DENIED], "the same through exec");
}

#[test]
fn make_unknown_system_calls() {
    // No kernel has assigned these system call numbers.
    let pod = |bed: &TestBed| with_perl(bed, "for (400, 900, 9999) { syscall($_, 0, 0, 0, 0) < 0 and print \"$!\\n\" }");
    let bed = TestBed::app();
    let pod = pod(&bed);
    bed.run(&pod);
    assert_eq!(bed.log(pod.id, "main"), ["Function not implemented"; 3], "as on a kernel that does not have them");
}

#[test]
fn see_other_processes_or_hidden_files() {
    let log = run_in_container(
        "ls -d /proc/[0-9]* | wc -l; cat /proc/kcore 2>/dev/null | wc -c; cat /proc/keys | wc -c; ls /sys/firmware | wc -l; readlink /proc/1/exe",
    );
    assert!(log[0].parse::<u32>().unwrap() <= 4, "{log:?}");
    assert_eq!(log[1..], ["0", "0", "0", "/bin/busybox"]);
}

#[test]
fn hold_extra_privileges() {
    let log = run_in_container("grep -E 'Cap|NoNewPrivs|Seccomp:|Sig(Blk|Ign)' /proc/self/status; cat /proc/self/oom_score_adj");
    for line in [
        "CapInh:\t0000000000000000",
        "CapPrm:\t00000000a80425fb",
        "CapEff:\t00000000a80425fb",
        "CapBnd:\t00000000a80425fb",
        "CapAmb:\t0000000000000000",
        "NoNewPrivs:\t1",
        "Seccomp:\t2",
        "SigBlk:\t0000000000000000",
        "SigIgn:\t0000000000000000",
    ] {
        assert!(log.contains(&line.to_owned()), "{line}: {log:?}");
    }
}

#[test]
fn a_non_root_user_has_no_capabilities() {
    let bed = TestBed::app();
    let mut pod = bed.pod("id -u; id -g; id -G; grep CapEff /proc/self/status; { echo x > /file; } 2>/dev/null || echo refused");
    pod.containers[0].user = "web".to_owned();
    bed.run(&pod);
    let log = bed.log(pod.id, "main");
    assert_eq!(log[..2], ["33", "33"]);
    assert!(log[2].contains("44"), "{log:?}");
    assert!(log.contains(&"CapEff:\t0000000000000000".to_owned()) && log.contains(&"refused".to_owned()), "{log:?}");
}

#[test]
fn inherit_our_file_descriptors() {
    // Only the three standard streams and the directory that `ls` is reading are open.
    assert_eq!(run_in_container("ls /proc/self/fd"), ["0", "1", "2", "3"]);
}

#[test]
fn reach_another_network() {
    let log = run_in_container("ls /sys/class/net; readlink /proc/self/ns/net");
    let own = std::fs::read_link("/proc/self/ns/net").unwrap().display().to_string();
    assert_eq!(log[0], "lo");
    assert_ne!(log.last().unwrap(), &own);
}

/// Until `execve`, the container's first process runs the Roost binary, so `/proc/self/exe` points to it.
#[test]
fn run_our_own_binary() {
    let bed = TestBed::app();
    std::fs::write(bed.layer.join("bin/script"), "#!/proc/self/exe\n").unwrap();
    std::fs::set_permissions(bed.layer.join("bin/script"), std::os::unix::fs::PermissionsExt::from_mode(0o755)).unwrap();
    std::os::unix::fs::symlink("/proc/self/exe", bed.layer.join("bin/ours")).unwrap();
    for program in ["/proc/self/exe", "/proc/1/exe", "/bin/ours", "/bin/script"] {
        let mut pod = bed.pod("");
        pod.containers[0].argv = vec![program.to_owned()];
        let error = bed.rt().ensure(&pod).unwrap_err();
        assert!(error.message.contains("cannot be executed: Permission denied"), "{program}: {}", error.message);
        assert_eq!(bed.status(pod.id).exit_code, Some(126));
    }
    let pod = bed.pod("sleep 600");
    bed.rt().ensure(&pod).unwrap();
    for program in ["/proc/self/exe", "/bin/ours", "/bin/script"] {
        let (code, text) = bed.exec(pod.id, &[program]);
        assert!(code == 126 && text.contains("Permission denied"), "{program}: {code} {text}");
    }
}

#[test]
fn write_to_our_own_binary() {
    let mut bed = TestBed::app();
    // Use a private copy of the binary. The kernel rejects writes to a running binary anyway, which would hide a failure.
    let copy = bed.dir.path().join("shim");
    std::fs::copy(std::env::current_exe().unwrap(), &copy).unwrap();
    bed.options.shim[0] = copy.clone().into();
    bed.restart_agent();
    let pod = bed.pod("sleep 600");
    bed.rt().ensure(&pod).unwrap();
    let held = std::fs::File::open(format!("/proc/{}/exe", bed.shims()[0])).unwrap();
    bed.rt().remove(pod.id).unwrap();
    crate::test_bed::until("the shim is gone", || bed.shims().is_empty());
    let again = format!("/proc/self/fd/{}", std::os::fd::AsRawFd::as_raw_fd(&held));
    let error = std::fs::OpenOptions::new().write(true).open(again).unwrap_err();
    assert_eq!(error.kind(), std::io::ErrorKind::ReadOnlyFilesystem);
    std::fs::OpenOptions::new().write(true).open(copy).unwrap();
}
