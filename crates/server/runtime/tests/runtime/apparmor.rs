//! Tests AppArmor in a virtual machine, and repeats the tests of application containers there under Roost's profile.

use crate::{
    cgroups_v2::ON_EXT4,
    privileges::run_and_exec,
    test_bed::{NO_GRACE, TestBed, request, run, until},
};
use driver::runtime::{PodRun, PodState};
use model::{spec::Privileges, stream::ExecRequest};
use std::{fs, os::unix::fs::PermissionsExt as _};

/// Installs the parser from the unpacked package in `$0`, and runs the other arguments.
const WITH_APPARMOR: &str = r#"mount -t securityfs securityfs /sys/kernel/security
cp -r "$0/etc/apparmor" "$0/etc/apparmor.d" /etc
cp -r "$0/usr/share/apparmor-features" /usr/share
cp "$(find "$0" -name apparmor_parser -type f)" /usr/sbin
exec "$@""#;
/// Prints the caller's label, and whether it can write to a masked file. That file is `/dev/null`, so only a profile can deny it.
const PROBE: &str =
    "cut -d' ' -f1 /proc/self/attr/apparmor/current; (echo x >/proc/keys) 2>/dev/null && echo written || echo denied";
const CONFINED: [&str; 2] = ["roost-default", "denied"];
const FREE: [&str; 2] = ["unconfined", "written"];

/// Runs tests of this binary in a machine with AppArmor, and returns their output.
fn run_in_vm(options: &[&str]) -> String {
    let (package, own) = (lab::unpack_debs("bookworm", &["apparmor"]), std::env::current_exe().unwrap());
    let setup = ["sh", "-ec", WITH_APPARMOR, package.to_str().unwrap(), "sh", "-c", ON_EXT4];
    let out = lab::Vm::new().run(&[&setup[..], &[own.to_str().unwrap(), "--color=never"][..], options].concat());
    assert!(out.code == 0, "{out}");
    out.stdout
}

#[test]
#[ignore = "long: runs containers under emulation"]
fn application_containers_pass_their_tests_under_the_profile() {
    if std::env::var_os(lab::IN_VM_ENV).is_some() {
        // This shows that the other tests of the same run are confined.
        assert_eq!(run_and_exec(Privileges::default(), "", PROBE), [CONFINED; 2]);
    } else {
        let skipped = ["--skip=system::", "--skip=system_containers::", "--skip=cgroups_v2::", "--skip=profiles_are_enforced"];
        // These two print millions of lines, which takes too long under emulation.
        let slow = ["--skip=a_client_that_does_not_read", "--skip=an_awaited_client_may_stall"];
        let out = run_in_vm(&[&["--test-threads=2", "--include-ignored"][..], &skipped[..], &slow[..]].concat());
        assert!(out.contains("under_the_profile ... ok") && out.contains("security::mount ... ok"), "{out}");
    }
}

#[test]
#[ignore = "long: runs containers under emulation"]
fn profiles_are_enforced() {
    if std::env::var_os(lab::IN_VM_ENV).is_some() {
        // The last steps change the machine's policy, so all of them run in one test.
        the_default_applies_unless_it_is_turned_off();
        the_small_init_and_user_namespaces_are_confined();
        the_profile_guards_the_kernel_s_settings();
        a_named_profile_applies_once_it_is_loaded();
        containers_start_without_a_parser_and_keep_their_state();
        the_profile_is_compiled_only_if_it_is_missing_or_different();
    } else {
        assert!(run_in_vm(&["--ignored", "profiles_are_enforced"]).contains("1 passed"));
    }
}

#[test]
fn a_profile_that_is_not_there_fails_the_start() {
    let bed = TestBed::app();
    let mut pod = bed.pod("true");
    pod.containers[0].rights = named("roost-test-missing");
    let error = bed.rt().ensure(&pod).unwrap_err();
    assert!(error.message.contains("the AppArmor profile \"roost-test-missing\" cannot be applied"), "{}", error.message);
}

fn named(profile: &str) -> Privileges {
    Privileges { apparmor: Some(profile.to_owned()), ..Privileges::default() }
}

fn start(bed: &TestBed, change: impl FnOnce(&mut PodRun)) -> PodRun {
    let mut pod = bed.pod(&format!("{PROBE}; sleep 600"));
    change(&mut pod);
    bed.rt().ensure(&pod).unwrap();
    until("it has probed", || bed.log(pod.id, "main").len() >= 2);
    pod
}

/// Asserts what the first process, a command and the pod's status say.
#[track_caller]
fn assert_state(bed: &TestBed, pod: &PodRun, expected: [&str; 2]) {
    assert_eq!(bed.log(pod.id, "main"), expected, "the first process");
    assert_eq!(Vec::from_iter(bed.exec(pod.id, &["sh", "-c", PROBE]).1.lines()), expected, "a command");
    assert_eq!(bed.status(pod.id).apparmor.as_deref(), Some(expected[0]), "the status");
}

fn the_default_applies_unless_it_is_turned_off() {
    let bed = TestBed::app();
    let pod = start(&bed, |_| ());
    assert_state(&bed, &pod, CONFINED);
    let privileged = ExecRequest { privileged: true, ..request(&["sh", "-c", PROBE]) };
    assert_eq!(Vec::from_iter(bed.exec_request(pod.id, &privileged, "").1.lines()), FREE);
    assert_state(&bed, &start(&bed, |pod| pod.containers[0].rights = named("unconfined")), FREE);
    assert_state(&bed, &start(&bed, |pod| pod.containers[0].rights.add = vec!["SYS_ADMIN".to_owned()]), FREE);
    let gaining = Privileges { new_privileges: true, ..Privileges::default() };
    assert_eq!(run_and_exec(gaining, "web", PROBE), [CONFINED; 2]);
}

fn the_small_init_and_user_namespaces_are_confined() {
    let bed = TestBed::app();
    let pod = start(&bed, |pod| pod.containers[0].tuning.init = true);
    assert_state(&bed, &pod, CONFINED);
    let init = bed.status(pod.id).pid.unwrap();
    assert_eq!(fs::read_to_string(format!("/proc/{init}/attr/apparmor/current")).unwrap(), "roost-default (enforce)\n");
    assert_state(&bed, &start(&bed, |pod| pod.containers[0].user_namespace = true), CONFINED);
}

/// A container that names Roost's profile keeps it, although its rights alone would allow all of this.
fn the_profile_guards_the_kernel_s_settings() {
    let script = "for file in domainname shmmni; do (echo 9 >/proc/sys/kernel/$file) 2>/dev/null && echo $file; done; \
                  mount -t tmpfs t /tmp 2>/dev/null && echo mounted";
    let with = |profile: &str| Privileges { unmasked: true, add: vec!["SYS_ADMIN".to_owned()], ..named(profile) };
    assert_eq!(run_and_exec(with("roost-default"), "", script), [["shmmni"]; 2]);
    assert_eq!(run_and_exec(with("docker-default"), "", script), [["domainname", "shmmni", "mounted"]; 2]);
}

fn a_named_profile_applies_once_it_is_loaded() {
    let bed = TestBed::app();
    let mut early = bed.pod("true");
    early.containers[0].rights = named("tidy");
    assert!(bed.rt().ensure(&early).unwrap_err().message.contains("it is not loaded on this server"));
    fs::write("/run/tidy", "profile tidy flags=(attach_disconnected) { file, signal, deny /tmp/* w, }").unwrap();
    run("apparmor_parser", &["--replace", "--skip-cache", "/run/tidy"]);
    let pod = start(&bed, |pod| pod.containers[0].rights = named("tidy"));
    assert_state(&bed, &pod, ["tidy", "written"]);
    assert_eq!(run_and_exec(named("tidy"), "", "touch /tmp/a"), [["touch: /tmp/a: Permission denied"]; 2]);
}

/// A container that started without the profile, as before an upgrade, accepts commands and signals after the profile is loaded.
fn containers_start_without_a_parser_and_keep_their_state() {
    let bed = TestBed::app();
    runtime::remove_apparmor();
    fs::rename("/usr/sbin/apparmor_parser", "/usr/sbin/apparmor_parser.away").unwrap();
    assert_eq!(runtime::check_apparmor(), Err(runtime::AppArmorGap::NoParser));
    let earlier = start(&bed, |_| ());
    fs::rename("/usr/sbin/apparmor_parser.away", "/usr/sbin/apparmor_parser").unwrap();
    assert_state(&bed, &start(&bed, |_| ()), CONFINED);
    assert_state(&bed, &earlier, FREE);
    assert_eq!(bed.rt().stop(earlier.id, NO_GRACE).unwrap().state, PodState::Stopped);
}

fn the_profile_is_compiled_only_if_it_is_missing_or_different() {
    let parser = "/usr/sbin/apparmor_parser";
    fs::rename(parser, format!("{parser}.real")).unwrap();
    fs::write(parser, "#!/bin/sh\necho >>/run/parsed\nexec \"$0.real\" \"$@\"\n").unwrap();
    fs::set_permissions(parser, fs::Permissions::from_mode(0o755)).unwrap();
    let runs_after_install = || {
        runtime::install_apparmor().unwrap();
        fs::read_to_string("/run/parsed").unwrap().lines().count()
    };
    runtime::remove_apparmor();
    assert_eq!([runs_after_install(), runs_after_install()], [1, 1]);
    fs::write("/etc/apparmor.d/roost", "# the profile of another version").unwrap();
    assert_eq!([runs_after_install(), runs_after_install()], [2, 2]);
    fs::write("/sys/kernel/security/apparmor/.remove", "roost-default").unwrap();
    assert_eq!(runs_after_install(), 3);
}
