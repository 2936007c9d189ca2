//! Tests of backups, using Debian's restic.

mod cluster;
mod configs_and_secrets;
mod containers;
mod files;
mod jobs;
mod long;
mod mirrors;
mod remote_faults;
mod retention;
mod shares;
mod volumes;

use crate::{TIMEOUT, ok, script, words};
use api::backup::{BackupView, Point};
use lab::{Lab, OUTSIDE, Output, eventually};
use std::fs;

const PASSPHRASE: &str = "correct horse battery";

fn file(lab: &Lab, name: &str) -> String {
    lab.files().join(name).display().to_string()
}

/// Runs a script on a server, in the lab's directory.
#[track_caller]
fn sh(lab: &Lab, server: &str, script: &str) -> Output {
    lab.exec_on(server, &["sh", "-ec", &format!("cd \"$0\"\n{script}"), &file(lab, "")])
        .timeout(TIMEOUT * 20)
        .run()
        .assert_code(0)
}

/// Returns `location` followed by the `--passphrase-file` flag, after writing the passphrase file.
fn with_passphrase(lab: &Lab, location: &str) -> String {
    fs::write(file(lab, "passphrase"), PASSPHRASE).unwrap();
    format!("{location} --passphrase-file {}", file(lab, "passphrase"))
}

/// Creates an empty restic repository and returns its location and passphrase flag. The repository's key has the lowest scrypt
/// cost, because restic's default would add half a second to every call.
fn repository(lab: &Lab) -> String {
    sh(lab, OUTSIDE, concat!("cp -r ", env!("CARGO_MANIFEST_DIR"), "/tests/storage/backup/repository ."));
    with_passphrase(lab, &file(lab, "repository"))
}

/// The command line that runs restic directly on the test repository.
const RESTIC: &str = "restic --no-cache --quiet -r repository -p passphrase";

/// Starts an SFTP server on port 2222 of s1. It accepts the key in the file `key`. The file `host.known` lists its own key for
/// `address`, and `key.known` a wrong one.
fn start_sshd(lab: &Lab, address: &str) {
    let server = r#"for key in key host; do ssh-keygen -qt ed25519 -N '' -f $key; echo "[$address]:2222 $(cat $key.pub)" > $key.known; done
        chmod 755 /run; mkdir -p /run/sshd; /usr/sbin/sshd -f /dev/null -p 2222 -h "$PWD/host" -E /run/sshd.log -o StrictModes=no \
        -o KexAlgorithms=curve25519-sha256 -o UsePAM=yes -o "AuthorizedKeysFile=$PWD/key.pub" -o 'Subsystem=sftp internal-sftp'
        until grep -q listening /run/sshd.log; do sleep 0.05; done"#;
    sh(lab, "s1", &format!("address={address}\n{server}"));
}

fn backup_view(lab: &Lab, name: &str) -> BackupView {
    let all: Vec<BackupView> = serde_json::from_str(&lab.roost(&words("backup list -o json")).stdout).unwrap();
    all.into_iter().find(|view| view.name.as_str() == name).unwrap()
}

fn restore_points(lab: &Lab, name: &str) -> Vec<Point> {
    lab.get(&["backup", "points", name])
}

/// Starts an idle container and runs the script `then` in it.
fn run_idle(lab: &Lab, name: &str, flags: &str, then: &str) {
    ok(lab, &format!("run -d --stop-timeout 0 --name {name} {flags} tiny /bin/sleep 3000"));
    script(lab, &format!("exec {name}"), then);
}

/// Gives a server its own volume of a name that other servers have, which only a job can do.
fn add_twin_volume(lab: &Lab, server: &str, volume: &str) {
    ok(lab, &format!("job add tiny --name twin --global --on {server} --stop-timeout 0 -v {volume}:/v -- /bin/sleep 3000"));
    eventually(TIMEOUT, "the volume is reported", || {
        let volumes = lab.json(&words("volume list"));
        volumes.as_array().unwrap().iter().any(|one| one["name"] == volume && one["server"] == server)
    });
    ok(lab, "job delete twin");
}

fn wait_for_volumes(lab: &Lab, count: usize) {
    eventually(TIMEOUT, "the volumes are reported", || lab.json(&words("volume list")).as_array().unwrap().len() >= count);
}

#[track_caller]
fn assert_no_leftovers(lab: &Lab, server: &str) {
    let scratch = lab.server_dir(server).join("lib/agent/backups");
    eventually(TIMEOUT, "no scratch directory, worker or throw-away container", || {
        let works =
            lab.processes(server).iter().any(|one| one.argv.iter().any(|word| word == "backup-worker" || word == "restic"));
        !works && fs::read_dir(&scratch).unwrap().count() == 0 && !ok(lab, "ls").stdout.contains("proof-")
    });
}

/// Runs a command line and asserts that it exits with 0 and prints all `phrases` to standard error, which it returns.
#[track_caller]
fn assert_prints(lab: &Lab, line: &str, phrases: &[&str]) -> String {
    let out = ok(lab, line);
    assert!(phrases.iter().all(|phrase| out.stderr.contains(phrase)), "{phrases:?}\n{out}");
    out.stderr
}

/// Retries each command line until it succeeds, because a volume or config stays in use briefly after its container is removed.
#[track_caller]
fn retry_until_ok(lab: &Lab, lines: &[&str]) {
    for line in lines {
        eventually(TIMEOUT, line, || lab.roost(&words(line)).code == 0);
    }
}

/// Runs a command such as `config add` or `secret set`, with `value` on standard input.
#[track_caller]
fn set_value(lab: &Lab, line: &str, value: &str) {
    lab.command(&words(&format!("{line} -"))).stdin(value).run().assert_code(0);
}

#[track_caller]
fn wait_for_content(lab: &Lab, instance: &str, files: &str, text: &str) {
    eventually(TIMEOUT, &format!("{instance} has {text}"), || {
        lab.roost(&words(&format!("exec {instance} cat {files}"))).stdout == text
    });
}
