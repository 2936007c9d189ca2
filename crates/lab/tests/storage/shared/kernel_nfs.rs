//! Tests shares with the kernel's NFS client and server, in a virtual machine.

use super::{
    check_driver,
    faults::{assert_agent_responds, assert_nothing_lost, fault, start_writer, wait_for_writes},
    health, is_healthy, run_on, wait_for_health,
};
use crate::{TIMEOUT, fails, ok, script, words};
use lab::{Lab, Vm};
use std::process::Command;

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
