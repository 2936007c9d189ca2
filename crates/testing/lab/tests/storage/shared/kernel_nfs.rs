//! Tests shares with the kernel's NFS client and server, in a virtual machine.

use super::{
    check_driver,
    faults::{assert_agent_responds, assert_nothing_lost, fault, start_writer, wait_for_writes},
    health, is_healthy, run_on, wait_for_health,
};
use crate::{TIMEOUT, fails, ok, script, words};
use lab::{Lab, Vm};
use std::{os::unix::fs::MetadataExt as _, process::Command};

#[test]
#[ignore = "long: runs a cluster under emulation"]
fn the_kernels_client_mounts_shares() {
    if std::env::var_os(lab::IN_VM_ENV).is_some() {
        run_in_vm();
    } else {
        let own = std::env::current_exe().unwrap();
        let out = Vm::new()
            .run(&[own.to_str().unwrap(), "the_kernels_client_mounts_shares", "--ignored", "--nocapture", "--color=never"])
            .assert_code(0);
        assert!(out.stdout.contains("1 passed"), "{out}");
        eprintln!("{}", out.stdout);
    }
}

fn run_in_vm() {
    // The machine's root is an overlay, which cannot be exported.
    let disk = "busybox modprobe -a loop crc32c_generic ext4 && mkfs.ext4 -q /run/disk 64M && mount -o loop /run/disk /srv";
    assert!(Command::new("sh").args(["-c", disk]).status().unwrap().success());
    let lab = &Lab::with_tiny(2);
    lab.command(&words("addshare media s2 /srv/media")).timeout(TIMEOUT * 2).run().assert_code(0);
    ok(lab, "share media s1");
    assert!(run_on(lab, "s1", "cat /proc/mounts").stdout.contains("/run/roost/mounts/media nfs4"));
    check_driver(lab, "media", ["s1", "s2"]);
    start_writer(lab, "media");
    fails(lab, "unshare media s1", 4, "used by media-writer");
    for (harm, cure) in [("kill", "start"), ("cut", "heal")] {
        fault(lab, harm, "s2");
        wait_for_health(lab, "media", |health| health.mounted.is_empty());
        assert_agent_responds(lab);
        fault(lab, cure, "s2");
        wait_for_health(lab, "media", is_healthy);
        wait_for_writes(lab, "media");
        assert_nothing_lost(lab, "media", "s2");
    }
    assert_eq!(lab.container("media-writer").restarts, 0);
    fault(lab, "cut", "s2");
    wait_for_health(lab, "media", |health| health.mounted.is_empty());
    eprintln!("a hung writer was removed in {:?}", ok(lab, "rm -f media-writer").elapsed);
    fault(lab, "heal", "s2");
    ok(lab, "unshare media s1");
    wait_for_health(lab, "media", is_healthy);
    check_kernel_server(lab);
}

fn check_kernel_server(lab: &Lab) {
    // Set `rootdir`, because the machine's root is an overlay, which cannot serve even as the NFS 4 pseudo-root that clients
    // traverse.
    let start = "printf '[exports]\\nrootdir=/srv\\n' >/etc/nfs.conf && mkdir -p /etc/exports.d /srv/srv /srv/docs && mount --bind /srv /srv/srv &&
        mount -t nfsd nfsd /proc/fs/nfsd && exportfs -r && rpc.mountd -N 3 && rpc.nfsd -N 3 -G 10 2";
    run_on(lab, "s2", "busybox modprobe nfsd").assert_code(0);
    lab.exec_on("s2", &["sh", "-c", start]).run().assert_code(0);
    ok(lab, "addshare docs s2 /srv/docs");
    assert_eq!(health(lab, "docs").parts[0].role, "kernel nfsd");
    ok(lab, "share docs s1");
    script(lab, "run --rm --server s1 -v docs:/d tiny", "echo hello >/d/file");
    assert_eq!(std::fs::read_to_string("/srv/docs/file").unwrap(), "hello\n");
    lab::eventually(TIMEOUT, "the container is gone", || lab.containers().is_empty());
    ok(lab, "unshare docs s1");
    wait_for_health(lab, "docs", is_healthy);
    assert!(!run_on(lab, "s2", "exportfs").stdout.contains("10.200.0.1"));
    run_on(lab, "s2", "rpc.nfsd 0").assert_code(0);
}

/// The kinds of containers that write to the share. Each container is named after its kind.
const KINDS: [&str; 2] = ["app", "system"];
/// Writes numbered files to `/v`, and prints the name of each that is flushed. A failed write prints its error instead.
const NUMBERED_WRITER: &str = "trap exit TERM; i=0; while :; do i=$((i+1)); name=$KIND-$i
error=$(echo $name | dd of=/v/$name conv=fsync 2>&1) && echo $name || echo $error; sleep 0.5; done";

#[test]
#[ignore = "long: runs a cluster under emulation"]
fn both_kinds_of_containers_write_through_a_restart_of_the_shares_server() {
    if std::env::var_os(lab::IN_VM_ENV).is_none() {
        let own = std::env::current_exe().unwrap();
        let out = Vm::new().run(&[
            own.to_str().unwrap(),
            "both_kinds_of_containers_write",
            "--ignored",
            "--nocapture",
            "--color=never",
        ]);
        assert!(out.stdout.contains("1 passed"), "{out}");
        return;
    }
    // The machine's own file systems can be neither exported nor ID-mapped, as a system container's layers must be.
    let disks = "busybox modprobe -a fuse loop crc32c_generic ext4; for place in /srv /var/lib/roost-sandbox; do
        disk=/run/${place##*/}.disk; mkfs.ext4 -q $disk 2G; mount -o loop $disk $place; done";
    assert!(Command::new("sh").args(["-ec", disks]).status().unwrap().success());
    let lab = &Lab::with_tiny(2);
    lab.command(&words("addshare media s2 /srv/media")).timeout(TIMEOUT * 2).run().assert_code(0);
    ok(lab, "share media s1");
    assert!(run_on(lab, "s1", "cat /proc/mounts").stdout.contains("/run/roost/mounts/media nfs4"));
    for kind in KINDS {
        script(lab, &format!("run -d --name {kind} --type {kind} -e KIND={kind} --server s1 -v media:/v tiny"), NUMBERED_WRITER);
    }
    KINDS.into_iter().for_each(|kind| assert_keeps_writing(lab, kind));
    fault(lab, "kill", "s2");
    wait_for_health(lab, "media", |health| health.mounted.is_empty());
    fault(lab, "start", "s2");
    wait_for_health(lab, "media", is_healthy);
    KINDS.into_iter().for_each(|kind| assert_keeps_writing(lab, kind));
    // The mount is aborted once no container needs it, so both can be removed while they wait for the share.
    fault(lab, "cut", "s2");
    wait_for_health(lab, "media", |health| health.mounted.is_empty());
    lab.command(&words("rm -f app system")).timeout(TIMEOUT * 2).run().assert_code(0);
    lab::eventually(TIMEOUT, "bindfs has ended", || {
        lab.processes("s1").iter().all(|process| process.argv.first().is_none_or(|program| !program.ends_with("/bindfs")))
    });
    fault(lab, "heal", "s2");
    ok(lab, "unshare media s1");
    wait_for_health(lab, "media", is_healthy);
}

/// Waits for further writes of a container. Asserts that it has run all along, that no write has failed, and that each file is on the
/// disk of the share's server and belongs to root.
#[track_caller]
fn assert_keeps_writing(lab: &Lab, name: &str) {
    let log = || ok(lab, &format!("logs {name}")).stdout;
    let before = log().lines().count();
    lab::eventually(TIMEOUT * 2, "the container writes", || log().lines().count() > before + 1);
    for (number, line) in (1..).zip(log().lines()) {
        assert_eq!(line, format!("{name}-{number}"));
        let file = std::path::Path::new("/srv/media").join(line);
        assert_eq!((std::fs::read_to_string(&file).unwrap().trim(), file.metadata().unwrap().uid()), (line, 0));
    }
    assert_eq!(lab.container(name).restarts, 0);
}

const NFS_MANIFESTS: &str = "
{apiVersion: v1, kind: PersistentVolume, metadata: {name: nas},
 spec: {accessModes: [ReadWriteMany], capacity: {storage: 1Gi}, mountOptions: [hard, noatime], nfs: {server: ADDRESS, path: /docs}}}
---
{apiVersion: v1, kind: PersistentVolumeClaim, metadata: {name: docs},
 spec: {accessModes: [ReadWriteMany], storageClassName: '', resources: {requests: {storage: 1Gi}}}}
---
{apiVersion: v1, kind: Pod, metadata: {name: copy},
 spec: {nodeName: s1, restartPolicy: Never, volumes: [{name: docs, persistentVolumeClaim: {claimName: docs}}],
  containers: [{name: copy, image: tiny, command: [/bin/sh, -c, 'cat /docs/old >/docs/new'], volumeMounts: [{name: docs, mountPath: /docs}]}]}}
";

#[test]
#[ignore = "long: runs a cluster under emulation"]
fn a_persistent_volume_mounts_an_export_of_another_machine() {
    if std::env::var_os(lab::IN_VM_ENV).is_none() {
        let own = std::env::current_exe().unwrap();
        let out =
            Vm::new().run(&[own.to_str().unwrap(), "a_persistent_volume_mounts", "--ignored", "--nocapture", "--color=never"]);
        assert!(out.stdout.contains("1 passed"), "{out}");
        return;
    }
    let disk =
        "busybox modprobe -a loop crc32c_generic ext4 nfsd nfsv4 && mkfs.ext4 -q /run/disk 64M && mount -o loop /run/disk /srv &&
        mkdir /srv/docs && echo kept >/srv/docs/old";
    assert!(Command::new("sh").args(["-c", disk]).status().unwrap().success());
    let lab = &Lab::with_tiny(1);
    let export = format!(
        "mount -t nfsd nfsd /proc/fs/nfsd && exportfs -o rw,no_root_squash,fsid=0 {}:/srv && rpc.mountd -N 3 && rpc.nfsd -N 3 -G 10 2 &&
        ip -o route get {0} | sed 's/.* src //; s/ .*//'",
        lab.address("s1")
    );
    let address = lab.exec_on(lab::OUTSIDE, &["sh", "-c", &export]).run().assert_code(0).stdout;
    let file = lab.files().join("nas.yaml");
    std::fs::write(&file, format!("---{}", NFS_MANIFESTS.replace("ADDRESS", address.trim()))).unwrap();
    lab.command(&["apply", "--stack", "nas", "-f", file.to_str().unwrap()]).timeout(TIMEOUT * 4).run().assert_code(0);
    lab::eventually(TIMEOUT * 2, "the file is copied", || {
        std::fs::read_to_string("/srv/docs/new").is_ok_and(|text| text == "kept\n")
    });
    lab.command(&words("stack rm nas --remove-data --yes")).timeout(TIMEOUT * 2).run().assert_code(0);
    lab::eventually(TIMEOUT * 2, "the export is unmounted", || !run_on(lab, "s1", "cat /proc/mounts").stdout.contains(":/docs"));
    assert_eq!(std::fs::read_to_string("/srv/docs/old").unwrap(), "kept\n");
    run_on(lab, lab::OUTSIDE, "rpc.nfsd 0").assert_code(0);
}
