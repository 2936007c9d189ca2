//! Tests backing up a volume, and repositories that are shared, damaged, missing, full or reached over SFTP.

use super::{
    PASSPHRASE, RESTIC, assert_no_leftovers, backup_view, file, repository, restore_points, run_idle, sh, start_sshd,
    wait_for_volumes, with_passphrase,
};
use crate::{TIMEOUT, fails, ok, script, tree, volume_dir};
use lab::{Lab, eventually};
use std::{ffi::OsStr, fs, os::unix::ffi::OsStrExt as _};

#[test]
fn a_volume_is_restored_identically_and_damage_is_detected() {
    let lab = &Lab::with_tiny(1);
    let to = repository(lab);
    run_idle(lab, "user", "-v data:/data -v empty:/empty", "true");
    wait_for_volumes(lab, 2);
    check_invalid_input(lab, &to);
    check_round_trip(lab, &to);
    check_retention(lab, &to);
    check_damage(lab);
    check_missing_and_full_disks(lab);
    check_sftp(lab);
    assert_no_leftovers(lab, "s1");
    sh(lab, "s1", &format!("! grep -rsF -D skip -e '{PASSPHRASE}' -e 'OPENSSH PRIVATE' /var/lib/roost"));
}

fn check_invalid_input(lab: &Lab, to: &str) {
    sh(lab, "s1", "echo short > wrong");
    let wrong = |place: &str| format!("data --to {} --passphrase-file {}", file(lab, place), file(lab, "wrong"));
    for (line, code, says) in [
        (format!("nothing --to {to}"), 3, "no volume, container or database"),
        (format!("db/nothing --to {to}"), 3, "there is no db/nothing"),
        (format!("volume/../x --to {to}"), 2, "not a volume's name"),
        (format!("data --keep 0 --to {to}"), 2, "keep at least 1"),
        (format!("data --every 0 --to {to}"), 2, "--every cannot be"),
        ("data --to here".to_owned(), 2, "absolute path"),
        ("data --to /srv/x".to_owned(), 2, "--passphrase-file"),
        (wrong("repository"), 2, "wrong password"),
        (wrong("new"), 2, "at least 12"),
        (wrong("new/below"), 3, "create or mount it first"),
        (wrong(""), 4, "neither an empty directory"),
    ] {
        fails(lab, &format!("backup add {line}"), code, says);
    }
    lab.roost(&crate::words(&format!("backup add data --dry-run --to {}", with_passphrase(lab, &file(lab, "new")))))
        .assert_code(2);
    assert!(ok(lab, "backup list -q").stdout.is_empty() && !lab.files().join("new").exists());
}

fn check_round_trip(lab: &Lab, to: &str) {
    let data = volume_dir(lab, "s1", "data");
    tree::fill(&data);
    std::os::unix::fs::symlink(OsStr::from_bytes(b"latin-\xe9\xff"), data.join("odd")).unwrap();
    let before = tree::describe(&data);
    ok(lab, &format!("backup add data --keep 1 --to {to}"));
    assert!(ok(lab, "backup list").stdout.contains(" proven "));
    assert_eq!(sh(lab, "s1", &format!("{RESTIC} dump --no-lock latest /volumes/data/program")).stdout, "program");
    script(lab, "exec user", "rm /data/program; echo later > /data/later");
    fails(lab, "backup restore data", 4, "--replace");
    fails(lab, "backup restore data --replace", 4, "user is running");
    fails(lab, "backup restore data --point 12345678", 3, "no restore point");
    ok(lab, "backup restore data --as beside");
    assert_eq!(tree::describe(&volume_dir(lab, "s1", "beside")), before);
    ok(lab, "stop user");
    ok(lab, "backup restore data --replace");
    assert_eq!(tree::describe(&data), before);
}

/// Checks retention when two backups and an unrelated restic snapshot share the repository, and a killed restic has left its lock
/// there.
fn check_retention(lab: &Lab, to: &str) {
    let killed =
        format!("mkfifo input; {RESTIC} backup --stdin <> input & until ls repository/locks | grep -qv tmp; do sleep 0.05; done");
    sh(lab, "s1", &format!("{RESTIC} backup wrong; {killed}; kill -9 $!; wait"));
    let old = restore_points(lab, "data");
    ok(lab, &format!("backup add empty --every 1s --keep 1 --prove-every 1d --to {to}"));
    let first = backup_view(lab, "empty").status;
    ok(lab, "backup run data");
    eventually(TIMEOUT, "the schedule runs again", || backup_view(lab, "empty").status.saved > first.saved);
    ok(lab, "backup set empty --pause");
    eventually(TIMEOUT, "the backup is idle", || backup_view(lab, "empty").activity.is_none());
    let (data, empty) = (restore_points(lab, "data"), restore_points(lab, "empty"));
    assert!(data.len() == 1 && data != old, "{data:?}");
    assert_eq!((empty.len(), Some(&empty[0].id)), (2, first.proven_point.as_ref()), "the proven point stays");
    assert_eq!(sh(lab, "s1", "ls repository/snapshots | wc -l").text(), "4");
}

fn check_damage(lab: &Lab) {
    let pack = file(lab, sh(lab, "s1", "ls -S repository/data/*/* | head -1").text());
    let flip = || {
        let mut bytes = fs::read(&pack).unwrap();
        bytes[40] ^= 1;
        fs::write(&pack, bytes).unwrap();
    };
    let proven = backup_view(lab, "data").status.proven;
    flip();
    fails(lab, "backup run data", 1, "fails its check");
    assert!(lab.fails(&["backup", "list"], 1).stdout.contains("proof-failed"));
    assert!(ok(lab, "events").stdout.contains("proof failed"));
    assert!(ok(lab, "metrics").stdout.contains("roost_backup_failing{name=\"data\"} 1"));
    assert_eq!(
        (backup_view(lab, "data").status.proven, restore_points(lab, "data").len()),
        (proven, 2),
        "nothing expires meanwhile"
    );
    flip();
    ok(lab, "backup prove data");
    ok(lab, "backup list");
}

fn check_missing_and_full_disks(lab: &Lab) {
    let before = restore_points(lab, "data");
    sh(lab, "s1", "cp -r repository copy; mount -t tmpfs -o size=1m small repository");
    fails(lab, "backup run data", 3, "is its disk mounted?");
    assert_eq!(sh(lab, "s1", "ls repository; cp -r copy/* repository").stdout, "");
    sh(lab, "s1", "head -c 2M /dev/urandom > /var/lib/roost/agent/volumes/data/large");
    fails(lab, "backup run data", 1, "no space left");
    assert_eq!(restore_points(lab, "data"), before);
    assert_no_leftovers(lab, "s1");
    sh(lab, "s1", "umount repository; mount -t tmpfs -o size=1m small /var/lib/roost/agent/backups");
    fails(lab, "backup run data", 1, "cannot copy volumes/data to the scratch directory");
    fails(lab, "backup restore data --as large", 1, "to spare");
    assert!(!volume_dir(lab, "s1", "large").exists());
    sh(lab, "s1", "umount -l /var/lib/roost/agent/backups");
}

fn check_sftp(lab: &Lab) {
    start_sshd(lab, "127.0.0.1");
    let to = with_passphrase(lab, &format!("sftp://root@127.0.0.1:2222/{}", file(lab, "repository")));
    let add =
        |known| format!("backup add data -n far --to {to} --ssh-key {} --known-hosts {}", file(lab, "key"), file(lab, known));
    fails(lab, &add("key.known"), 2, "HOST IDENTIFICATION");
    assert!(ok(lab, &add("host.known")).stderr.contains("proved"));
}
