//! Tests that Roost's commands alone recover a repository on MinIO or OpenSSH from a damaged pack, a stale lock and a full disk.
//!
//! s1 has the volume `data`, and serves the repository from a small file system in the lab's directory `disk`.

use super::{file, restore_points, run_idle, sh, start_sshd, wait_for_volumes, with_passphrase};
use crate::{TIMEOUT, tree, volume_dir, words};
use api::cluster::server::Liveness;
use lab::{Lab, Output, eventually};
use std::fs;

/// The scripts that reach a repository without Roost. They run in the lab's directory.
struct Remote {
    /// The start of a command line of restic.
    restic: String,
    /// Overwrites some bytes of the largest pack.
    corrupt_pack: String,
}

fn cluster() -> Lab {
    let lab = Lab::with_tiny(2);
    run_idle(&lab, "s1:user", "-v data:/data", "true");
    wait_for_volumes(&lab, 1);
    sh(&lab, "s1", "mkdir disk; mount -t tmpfs -o size=32m small disk");
    lab
}

/// Runs a command line, and asserts its exit code and a phrase of its standard error. restic repeats a failed write for a minute.
#[track_caller]
fn expect(lab: &Lab, line: &str, code: i32, phrase: &str) -> Output {
    let out = lab.command(&words(line)).timeout(TIMEOUT * 5).run().assert_code(code);
    assert!(out.stderr.contains(phrase), "{phrase:?}\n{out}");
    out
}

/// Replaces the volume's only file with random data of a size such as `1M`.
fn write_data(lab: &Lab, size: &str) {
    sh(lab, "s1", &format!("head -c {size} /dev/urandom > /var/lib/roost/agent/volumes/data/file"));
}

/// Saves the volume, and asserts that a restore of the new point as the volume `copy` has the same files.
#[track_caller]
fn assert_saves(lab: &Lab, copy: &str) -> Output {
    let saved = expect(lab, "backup run data", 0, "proved");
    expect(lab, &format!("backup restore data --as {copy}"), 0, "restored");
    assert_eq!(tree::describe(&volume_dir(lab, "s1", copy)), tree::describe(&volume_dir(lab, "s1", "data")));
    saved
}

fn point_ids(lab: &Lab) -> Vec<String> {
    restore_points(lab, "data").into_iter().map(|point| point.id).collect()
}

#[test]
#[ignore = "long: installs MinIO from conda-forge, and waits for restic's retries"]
fn an_s3_repository_recovers_from_damage_a_stale_lock_and_a_full_disk() {
    let minio = lab::cached("conda", &["minio-server"]).join("bin/minio");
    let lab = &cluster();
    let address = format!("{}:9000", lab.address("s1"));
    // By default MinIO frees the space of deleted objects every five minutes, which could make room in the full disk.
    let settings = "MINIO_ROOT_USER=roost MINIO_ROOT_PASSWORD=a-long-secret MINIO_SITE_REGION=eu-west-1 MINIO_UPDATE=off \
        MINIO_BROWSER=off MINIO_API_DELETE_CLEANUP_INTERVAL=1s";
    let (certificates, disk) = (file(lab, "certificates"), file(lab, "disk"));
    let server =
        format!("env {settings} {} server --quiet --certs-dir {certificates} --address {address} {disk}", minio.display());
    let _server = lab.exec_on("s1", &words(&server)).start();
    let ready = format!("curl --noproxy * -sf http://{address}/minio/health/cluster");
    eventually(TIMEOUT, "MinIO is ready", || lab.exec_on("s1", &words(&ready)).run().code == 0);

    fs::write(file(lab, "aws"), "[default]\naws_access_key_id = roost\naws_secret_access_key = a-long-secret\n").unwrap();
    let location = format!("s3:http://{address}/bucket/roost");
    let keys = format!("--s3-credentials {} --s3-region eu-west-1 --s3-lookup path", file(lab, "aws"));
    expect(lab, &format!("backup add data --paused --to {} {keys}", with_passphrase(lab, &location)), 0, "added backup");
    expect(lab, "backup set data --s3-region us-west-2", 2, "cannot open the repository");

    let curl = "curl --noproxy '*' -sSf --aws-sigv4 aws:amz:eu-west-1:s3 -u roost:a-long-secret -H x-amz-content-sha256:UNSIGNED-PAYLOAD";
    let corrupt_pack = format!(
        "url=http://{address}/$(ls -S disk/bucket/roost/data/*/*/*/part.1 | head -1 | cut -d/ -f2-6)
        {curl} -o pack $url; printf damage | dd of=pack bs=1 seek=40 conv=notrunc; {curl} -T pack $url"
    );
    let restic = format!("env AWS_SHARED_CREDENTIALS_FILE=aws restic --no-cache -q -p passphrase -r {location}");
    check_faults(lab, &Remote { restic, corrupt_pack });
}

#[test]
#[ignore = "long: waits for restic's retries"]
fn an_sftp_repository_recovers_from_damage_a_stale_lock_and_a_full_disk() {
    let lab = &cluster();
    let address = lab.address("s1").to_string();
    start_sshd(lab, &address);
    let (location, key, known) =
        (format!("sftp://root@{address}:2222/{}", file(lab, "disk/roost")), file(lab, "key"), file(lab, "host.known"));
    let keys = format!("--ssh-key {key} --known-hosts {known}");
    expect(lab, &format!("backup add data --paused --to {} {keys}", with_passphrase(lab, &location)), 0, "added backup");

    let ssh = format!(
        "ssh -o BatchMode=yes -o IdentitiesOnly=yes -i {key} -o UserKnownHostsFile={known} -p 2222 root@{address} -s sftp"
    );
    let restic = format!("restic --no-cache -q -p passphrase -r {location} -o 'sftp.command={ssh}'");
    let corrupt_pack = "printf damage | dd of=$(ls -S disk/roost/data/*/* | head -1) bs=1 seek=40 conv=notrunc".to_owned();
    check_faults(lab, &Remote { restic, corrupt_pack });
}

fn check_faults(lab: &Lab, remote: &Remote) {
    check_damage(lab, remote);
    check_stale_lock(lab, remote);
    check_full_disk(lab);
    expect(lab, "backup list", 0, "");
    sh(lab, "s1", &format!("{} check --read-data", remote.restic));
}

fn check_damage(lab: &Lab, remote: &Remote) {
    let damaged = || restore_points(lab, "data").iter().map(|point| point.damaged).collect::<Vec<_>>();
    write_data(lab, "1M");
    expect(lab, "backup run data", 0, "proved");

    // The volume still has the data, so saving it again also heals the older points.
    sh(lab, "s1", &remote.corrupt_pack);
    expect(lab, "backup run data", 1, "fails its check");
    let healed = assert_saves(lab, "healed");
    assert!(healed.stderr.contains("the corrupt file data/"), "{healed}");
    assert_eq!(damaged(), [false; 3]);

    // Now the volume has other data, so the older points stay damaged.
    sh(lab, "s1", &remote.corrupt_pack);
    write_data(lab, "1M");
    expect(lab, "backup repair data", 0, "3 of its snapshots lack data");
    expect(lab, "backup restore data --as lost", 2, "the newest restore point is damaged");
    let (lost, saved) = (point_ids(lab).join(" "), assert_saves(lab, "repaired"));
    assert!(saved.stderr.contains(&format!("roost backup forget data {lost}")), "{saved}");
    assert_eq!(damaged(), [true, true, true, false]);
    expect(lab, &format!("backup forget data {lost}"), 0, "removed 3 restore points");
}

fn check_stale_lock(lab: &Lab, Remote { restic, .. }: &Remote) {
    let is_locked = || !sh(lab, "s1", &format!("{restic} list locks --no-lock")).text().is_empty();
    let script = format!("cd \"$0\"; sleep 3000 | {restic} backup --stdin");
    let _holder = lab.exec_on("s2", &["sh", "-c", &script, &file(lab, "")]).start();
    eventually(TIMEOUT, "s2 has a lock", is_locked);
    expect(lab, "backup prove data", 1, "already locked");

    lab.sandbox(&["kill", "s2"]).run().assert_code(0);
    eventually(TIMEOUT, "s2 is lost", || lab.server_views().iter().any(|view| view.liveness == Liveness::Lost));
    assert!(is_locked());
    expect(lab, "backup prove data", 0, "proved");
    assert!(!is_locked());
}

fn check_full_disk(lab: &Lab) {
    let fill = || sh(lab, "s1", "! cat /dev/zero >> disk/filler");
    for size in ["8M", "4M"] {
        write_data(lab, size);
        expect(lab, "backup run data", 0, "proved");
    }
    let before = point_ids(lab);
    write_data(lab, "1M");
    fill();
    expect(lab, "backup run data", 1, "if the repository is full");
    assert_eq!(point_ids(lab), before);
    expect(lab, &format!("backup forget data {}", before[1]), 0, &format!("removed restore point {}", before[1]));
    assert_saves(lab, "after-forget");

    fill();
    expect(lab, "backup set data --keep 1", 0, "");
    expect(lab, "backup prune data", 0, "removed 2 restore points");
    write_data(lab, "1M");
    assert_saves(lab, "after-prune");
}
