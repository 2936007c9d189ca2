//! Checks that shares and pools reject invalid input and full disks, and resist hostile containers.

use super::{part, parts, run_on};
use crate::{TIMEOUT, fails, ok, words};
use lab::{Lab, eventually};
use std::fs;

pub fn check_invalid_input(lab: &Lab) {
    let (top, two, three) = (lab.files().display(), parts(lab, "s1 s2", "x"), parts(lab, "s1 s2 s3", "x"));
    ["small", "used/file"].into_iter().for_each(|name| fs::create_dir_all(lab.files().join(name)).unwrap());
    run_on(lab, "s3", &format!("mount -t tmpfs -o size=1m small {top}/small")).assert_code(0);
    for (line, code, says) in [
        (format!("pool add x gluster {two} --replicas 2"), 2, "split brain"),
        (format!("pool add x gluster {two} {}", part(lab, "s2", "y")), 2, "on three servers"),
        (format!("pool add x moosefs {two} --replicas 3"), 2, "at least 3 servers"),
        (format!("pool add x ceph {three}"), 2, "gluster or moosefs"),
        (format!("pool add x gluster {two} s9:/srv/x"), 3, "s9"),
        (format!("pool add x gluster {two} s3:{top}/used"), 4, "is not empty"),
        (format!("pool add x gluster {two} s3:{top}/small"), 6, "has 1M free"),
        (format!("pool add x gluster {two} s3:{top}/media/inside"), 4, "belongs to media"),
        (format!("pool add media gluster {three}"), 4, "already"),
        (format!("pool grow gl {two}"), 2, "sets of three"),
        (format!("pool replace moo s2 {}", part(lab, "s1", "x")), 4, "has the master"),
        (format!("addshare x s3 {top}/small"), 2, "is on tmpfs"),
    ] {
        fails(lab, &line, code, says);
    }
    for (line, code, says) in [
        ("addshare x s1 /var/lib", 2, "overlaps /var/lib/roost"),
        ("addshare x s1 srv", 2, "absolute path"),
        ("share media s9", 3, "s9"),
        ("server delete s2", 4, "has the data of pool gl"),
        ("server delete s3", 4, "has the data of share media"),
        ("unshare media s1", 3, "not shared with s1"),
        ("pool replace gl s1 s1:/srv/x", 3, "no part on s1"),
        ("pool promote gl", 2, "has no master"),
        ("pool promote moo --i-have-stopped s2", 4, "is running on s2"),
        ("volume add x --source none", 3, "no share or pool none"),
        ("volume add x --source gl --driver nfs", 3, "driver nfs"),
        ("volume add x --source gl --size 1G", 2, "cannot limit"),
    ] {
        fails(lab, line, code, says);
    }
    let mounting = lab.roost(&words("share media s1 --dry-run"));
    let has_client = fs::read_to_string("/proc/filesystems").unwrap().contains("nfs4");
    assert_eq!(mounting.stderr.contains("has no NFS client"), !has_client, "{mounting}");
    assert_eq!(lab.roost(&words(&format!("pool add x gluster {three} --dry-run"))).text(), "make pool x");
    assert!(!lab.files().join("x-s1").exists());
    assert_eq!(ok(lab, "pool list -q").stdout, "gl\nmoo\n");
}

/// Checks that the server does not follow a symbolic link when it mounts or deletes a volume. A container that mounts the whole
/// share can replace a volume with such a link.
pub fn check_planted_links(lab: &Lab) {
    ok(lab, "volume add inner --source media");
    let (inner, secret) = (lab.files().join("media/.volumes/inner"), lab.files().join("used"));
    fs::remove_dir(&inner).and_then(|()| std::os::unix::fs::symlink(&secret, &inner)).unwrap();
    let starting = lab.command(&words("run -d --name thief -v inner:/v tiny -- /bin/sleep 600")).start();
    eventually(TIMEOUT, "the start fails", || lab.roost(&words("why thief")).stdout.contains("cannot open .volumes/inner"));
    drop(starting);
    fails(lab, "delshare media --force", 4, "used by thief");
    ok(lab, "rm -f thief");
    fails(lab, "delshare media", 4, "has the volume inner");
    ok(lab, "volume delete inner");
    assert!(secret.join("file").exists());
}
