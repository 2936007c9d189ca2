//! Tests that `cp`, `clone`, `--volumes-from` and `snapshot restore` either keep a standalone container's data or warn the user.

use super::{IDLE, assert_prints, build, read_marks, write_marks};
use crate::{TIMEOUT, fails, ok, script};
use lab::{Lab, eventually};
use std::fs;

#[test]
fn commands_on_containers_keep_data_or_warn() {
    let lab = Lab::with_tiny(2);
    cp_reaches_the_mounts_of_a_container_that_does_not_run(&lab);
    a_clone_has_its_own_copies(&lab);
    volumes_from_includes_anonymous_volumes(&lab);
    a_restore_names_the_volumes(&lab);
}

#[test]
fn nothing_starts_empty_after_a_boot_without_the_disk_of_the_volumes() {
    let lab = Lab::with_tiny(1);
    ok(&lab, &format!("run -d app tiny -v data:/a {IDLE}"));
    ok(&lab, &format!("job add tiny 1 --name job -v /a {IDLE}"));
    let (all, volumes) = (["app", "job/1"], lab.server_dir("s1").join("lib/agent/volumes"));
    all.iter().for_each(|name| write_marks(&lab, name, "/a", "kept"));
    lab.sandbox(&["kill", "s1"]).run().assert_code(0);
    let disk = volumes.with_extension("unmounted");
    fs::rename(&volumes, &disk).unwrap();
    fs::create_dir(&volumes).unwrap();
    lab.sandbox(&["start", "s1"]).run().assert_code(0);
    for name in all {
        eventually(TIMEOUT, "the instance waits", || lab.roost(&["why", name]).stdout.contains("its data is missing from"));
    }
    // The rename fails unless the directory is still empty.
    fs::rename(&disk, &volumes).unwrap();
    for name in all {
        eventually(TIMEOUT, "the instance runs", || lab.roost(&["exec", name, "--", "/bin/true"]).code == 0);
        assert_eq!(read_marks(&lab, name, "/a"), "kept");
    }
}

fn cp_reaches_the_mounts_of_a_container_that_does_not_run(lab: &Lab) {
    let (tree, out, conf) = (lab.files().join("tree"), lab.files().join("out"), lab.files().join("conf"));
    for directory in ["www", "srv/deep", "host"] {
        fs::create_dir_all(tree.join(directory)).unwrap();
        fs::write(tree.join(directory).join("mark"), "copied\n").unwrap();
    }
    fs::write(&conf, "early").unwrap();
    let mounts = format!("-v site:/www -v deep:/srv/deep -v /run/new:/host -v {}:/etc/conf", conf.display());
    ok(lab, &format!("create filled tiny --userns {mounts} {IDLE}"));
    ok(lab, &format!("cp {}/. filled:/", tree.display()));
    fails(lab, &format!("cp {} filled:/etc/", conf.display()), 4, "/etc/conf is not copied");
    ok(lab, &format!("cp filled:/srv {}", out.display()));
    assert_eq!(fs::read_to_string(out.join("deep/mark")).unwrap(), "copied\n");
    ok(lab, "start filled");
    assert_eq!(read_marks(lab, "filled", "/www /srv/deep /host"), "copied copied copied");
    assert_eq!(script(lab, "exec filled", "cat /www/index.html; busybox stat -c %u /www/mark"), "tiny\n0\n");
}

fn a_clone_has_its_own_copies(lab: &Lab) {
    ok(lab, "volume add recorded --server s1");
    ok(lab, &format!("run -d s1:original tiny -v plain:/a -v recorded:/b -v /c {IDLE}"));
    write_marks(lab, "original", "/a /b /c", "first");
    for (place, name) in [("near", "near"), ("s2:far", "far")] {
        assert_prints(lab, &format!("clone original {place} --start"), &format!("volume plain is copied as {name}-plain"));
        assert_eq!(read_marks(lab, name, "/a /b /c"), "first first first");
        write_marks(lab, name, "/a /b /c", name);
    }
    assert_eq!(read_marks(lab, "original", "/a /b /c"), "first first first");
    assert_prints(lab, "rm -f near", "the data in /c is deleted with near");
    fails(lab, "clone original near", 4, "has a volume near-plain already");
}

fn volumes_from_includes_anonymous_volumes(lab: &Lab) {
    build(lab, "store", "VOLUME /www");
    ok(lab, &format!("create s2:store store -v /extra {IDLE}"));
    assert_eq!(script(lab, "run --rm --volumes-from store tiny", "cat /www/index.html"), "tiny\n");
    ok(lab, "start store");
    write_marks(lab, "store", "/www /extra", "live");
    assert_prints(lab, &format!("run -d reader tiny --volumes-from store {IDLE}"), "/www is a read-only copy");
    assert_eq!(read_marks(lab, "reader", "/www /extra"), "live live");
    assert_ne!(lab.roost(&["exec", "reader", "--", "/bin/touch", "/www/lost"]).code, 0);
    write_marks(lab, "store", "/www", "later");
    ok(lab, "stop store");
    ok(lab, "restart reader");
    assert_eq!(read_marks(lab, "reader", "/www /extra"), "later live");
    fails(lab, "create --server s1 --volumes-from store tiny sh", 2, "is on s2");
    ok(lab, "rm -f reader");
    assert_eq!(lab.exec_on("s2", &["ls", "/var/lib/roost/agent/volume-copies"]).run().assert_code(0).stdout, "");
}

fn a_restore_names_the_volumes(lab: &Lab) {
    ok(lab, &format!("run -d neighbour tiny -v plain:/a {IDLE}"));
    ok(lab, "snapshot original files");
    ok(lab, "snapshot original all --volumes");
    write_marks(lab, "original", "/a /b /c", "second");
    let out = ok(lab, "snapshot restore original files");
    assert!(out.stderr.contains("volume plain is not restored") && !out.stderr.contains("is restored from snapshot"), "{out}");
    assert_eq!(read_marks(lab, "original", "/a /b /c"), "second second first");
    assert_prints(lab, "snapshot restore original all", "volume plain is also rolled back for neighbour");
    assert_eq!(read_marks(lab, "original", "/a /b /c"), "first first first");
    ok(lab, "rename original renamed");
    ok(lab, &format!("create s1:original tiny {IDLE}"));
    fails(lab, "snapshot restore original all", 4, "which original does not mount");
}
