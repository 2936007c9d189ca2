//! Tests backing up and restoring jobs, on their own and as part of a cluster backup.

use super::{
    add_twin_volume, assert_prints, repository, retry_until_ok, run_idle, set_value, wait_for_content, wait_for_volumes,
};
use crate::{fails, ok, script, volume_dir, words};
use lab::Lab;
use std::fs;

/// Asserts that each slot (a job's numbered replica) sees the file that it wrote, which shows that it runs on the server with its
/// volume.
#[track_caller]
fn assert_slot_data(lab: &Lab, job: &str, texts: [&str; 2]) {
    for (slot, text) in (1..).zip(texts) {
        wait_for_content(
            lab,
            &format!("{job}/{slot}"),
            "/run/secrets/key /cache/slot /queue/file",
            &format!("key-{slot}\n{text}\n"),
        );
    }
}

/// Starts a cluster with a job on s2 and s3 that has a named and an anonymous volume. s1 has an unrelated volume of the same
/// name.
fn cluster() -> Lab {
    let lab = Lab::with_tiny(3);
    set_value(&lab, "secret add key", "key-");
    let flags = "--on s2 --on s3 -r 1 --stop-timeout 0 --secret key -v queue:/queue -v /cache";
    ok(&lab, &format!("addjob tiny 2 --name work {flags} -- /bin/sleep 3000"));
    script(&lab, "exec work/1", "echo one > /queue/file; echo 1 > /cache/slot");
    script(&lab, "exec work/2", "echo two > /queue/file; echo 2 > /cache/slot");
    add_twin_volume(&lab, "s1", "queue");
    run_idle(&lab, "s1:other", "-v queue:/queue", "echo unrelated > /queue/file");
    wait_for_volumes(&lab, 5);
    lab
}

#[test]
fn a_job_is_restored_with_each_slot_on_its_volume() {
    let lab = &cluster();
    let add = ["backup", "add", "work", "--check", "test -s /cache/slot && test -s /queue/file", "--to"];
    let out = lab.ok(&[&add[..], &words(&repository(lab))].concat());
    assert!(["saved job/work", "work/1", "work/2"].iter().all(|said| out.stderr.contains(said)), "{out}");
    assert!(!out.stderr.contains("warning"), "{out}");
    fails(lab, "backup restore work", 4, "job/work exists");
    fails(lab, "backup restore work --replace", 4, "roost job scale work 0");
    fails(lab, "backup restore work --as copy --server s1", 4, "cannot be assigned to a server");
    script(lab, "exec work/1", "echo newer > /queue/file");
    let lost = lab.container("work/2").server.unwrap();
    retry_until_ok(lab, &["job delete work", "secret delete key", &format!("volume delete queue --server {lost}")]);

    fails(lab, "backup restore work", 4, "--keep-volumes");
    assert_prints(lab, "backup restore work --keep-volumes", &["with secret/key", "scaled to 2"]);
    assert_slot_data(lab, "work", ["newer", "two"]);
    script(lab, "exec work/2", "rm /cache/slot");
    ok(lab, "job scale work 0");
    ok(lab, "backup restore work --replace");
    assert_slot_data(lab, "work", ["one", "two"]);
    assert_eq!(fs::read_to_string(volume_dir(lab, "s1", "queue").join("file")).unwrap(), "unrelated\n");
}

#[test]
#[ignore = "long: backs up a cluster of three servers twice, and restores in a second cluster"]
fn a_job_and_a_secret_are_restored_from_the_clusters_backup() {
    let lab = &cluster();
    let to = repository(lab);
    ok(lab, &format!("backup add cluster --keep 1 --to {to}"));
    assert_prints(lab, "backup restore cluster --only job/work --as copy", &["scaled to 0"]);
    ok(lab, "job scale copy 2");
    assert_slot_data(lab, "copy", ["one", "two"]);
    script(lab, "exec work/2", "rm /queue/file");
    let emptied = lab.container("work/2").server.unwrap();
    assert_prints(lab, "backup run cluster", &[&format!("volume queue on {emptied} lost all")]);

    // The new cluster has no server s3, and uses different keys to encrypt secrets.
    let (new, point) = (&Lab::up(2), super::restore_points(lab, "cluster").remove(0).id);
    ok(new, &format!("backup add cluster --paused --to {to}"));
    ok(new, &format!("backup restore cluster --point {point} --only secret/key"));
    ok(new, &format!("backup restore cluster --point {point} --only job/work"));
    assert_slot_data(new, "work", ["one", "two"]);
}
