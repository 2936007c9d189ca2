//! Tests that create images, clones, jobs and snapshots from a container's current files.

use api::{
    image::ImageRecord,
    view::{ContainerView, InstanceState},
};
use lab::{Lab, eventually};
use std::time::Duration;

/// A generous timeout for any step on a loaded machine.
const TIMEOUT: Duration = Duration::from_secs(30);

const SLEEP: [&str; 4] = ["--stop-timeout", "0", "--", "/bin/sleep"];

/// Runs a container on `server`, then changes, deletes and creates files in it.
fn run_modified(lab: &Lab, name: &str, server: &str) {
    lab.ok(&[&["run", "-d", name, "tiny", "--server", server], &SLEEP[..], &["3600"]].concat());
    write(lab, name, "one");
    sh(lab, name, "rm /etc/group && rm -r /www && mkdir /www && echo fresh > /www/fresh");
}

fn sh(lab: &Lab, container: &str, script: &str) -> String {
    lab.ok(&["exec", container, "--", "/bin/sh", "-c", script]).stdout
}

fn write(lab: &Lab, container: &str, text: &str) {
    sh(lab, container, &format!("echo {text} > /srv/state"));
}

/// Returns the state of the modified files as seen inside the container.
fn file_state(lab: &Lab, container: &str) -> String {
    sh(lab, container, "cat /srv/state; ls /www; test -e /etc/group && echo group; true")
}

const CHANGED: &str = "one\nfresh\n";

fn images(lab: &Lab, args: &[&str]) -> Vec<ImageRecord> {
    lab.get(&[&["image", "list"], args].concat())
}

fn server(container: &ContainerView) -> &str {
    container.server.as_ref().unwrap().as_str()
}

#[test]
fn a_commit_captures_the_current_files() {
    let lab = Lab::with_tiny(3);
    run_modified(&lab, "c1", "s2");
    let before = lab.container("c1");
    let out = lab.ok(&["commit", "s2:c1", "web:2"]);
    assert!(out.stderr.contains("web:2@sha256:"), "{out}");
    let after = lab.container("c1");
    assert_eq!((after.id, after.pid, after.state), (before.id, before.pid, InstanceState::Running), "the container kept running");
    // The image has the committed files on every server. Later changes in the base container do not affect it.
    write(&lab, "c1", "two");
    for place in ["s1", "s2", "s3"] {
        let name = format!("on-{place}");
        lab.ok(&[&["run", "-d", &name, "web:2", "--server", place], &SLEEP[..], &["3600"]].concat());
        assert_eq!(file_state(&lab, &name), CHANGED, "{place}");
    }
    lab.ok(&["commit", "c1", "web:3", "--pause=false"]);
    lab.ok(&["stop", "c1"]);
    lab.ok(&["commit", "c1", "web:4"]);
    lab.ok(&[&["run", "-d", "four", "web:4", "--server", "s1"], &SLEEP[..], &["3600"]].concat());
    assert_eq!(file_state(&lab, "four"), "two\nfresh\n");
    assert!(images(&lab, &[]).iter().any(|image| image.name == "web:4"));
    // Committing a container that never ran gives an image with no changes.
    lab.ok(&["create", "s3:new", "tiny", "/bin/sleep", "9"]);
    lab.ok(&["commit", "new", "plain"]);
    lab.ok(&[&["run", "-d", "plain1", "plain", "--server", "s2"], &SLEEP[..], &["3600"]].concat());
    assert_eq!(sh(&lab, "plain1", "cat /www/index.html"), "tiny\n");
}

#[test]
fn a_clone_runs_on_any_server_and_is_independent() {
    let lab = Lab::with_tiny(3);
    lab.ok(&[&["run", "-d", "c1", "tiny", "--server", "s1", "-e", "KEY=kept", "-p", "8080:80"], &SLEEP[..], &["3600"]].concat());
    write(&lab, "c1", "one");
    sh(&lab, "c1", "rm /etc/group && rm -r /www && mkdir /www && echo fresh > /www/fresh");
    let out = lab.ok(&["clone", "c1", "s3:c2"]);
    assert!(out.stderr.contains("roost start c2"), "{out}");
    let (c1, c2) = (lab.container("c1"), lab.container("c2"));
    assert_eq!((server(&c2), c2.state, c1.state), ("s3", InstanceState::Stopped, InstanceState::Running));
    assert!(c2.address != c1.address && c2.publish.is_empty());
    lab.ok(&["start", "c2"]);
    assert_eq!(file_state(&lab, "c2"), CHANGED);
    assert_eq!(sh(&lab, "c2", "echo $KEY"), "kept\n");
    write(&lab, "c2", "other");
    assert_eq!(file_state(&lab, "c1"), CHANGED);
    let out = lab.ok(&["clone", "c2", "s2:c3", "--start"]);
    assert!(out.stderr.contains("c3 running on s2"), "{out}");
    assert_eq!(file_state(&lab, "c3"), "other\nfresh\n");
    assert!(images(&lab, &[]).iter().all(|image| !image.name.starts_with("commit/")), "internal images are hidden");
    assert_eq!(images(&lab, &["-a"]).iter().filter(|image| image.name.starts_with("commit/")).count(), 2);
    // A clone keeps working after its base container is removed.
    lab.ok(&["rm", "-f", "c1", "c2"]);
    lab.ok(&["restart", "c3"]);
    assert_eq!(file_state(&lab, "c3"), "other\nfresh\n");
}

#[test]
fn a_restored_container_keeps_its_name_address_and_server() {
    let lab = Lab::with_tiny(3);
    run_modified(&lab, "c1", "s2");
    let out = lab.ok(&["snapshot", "c1", "before"]);
    assert_eq!(out.text(), "before");
    write(&lab, "c1", "two");
    assert_eq!(lab.ok(&["addsnapshot", "s2:c1"]).text(), "snap0");
    sh(&lab, "c1", "rm -r /www; echo junk > /junk");
    let was = lab.container("c1");
    lab.ok(&["snapshot", "restore", "c1", "before"]);
    let now = lab.container("c1");
    assert_eq!((server(&now), now.address, now.state), (server(&was), was.address, InstanceState::Running));
    assert_eq!(file_state(&lab, "c1"), CHANGED);
    assert_eq!(sh(&lab, "c1", "test -e /junk || echo clean"), "clean\n");
    // Restoring the same snapshot again must discard the newer changes.
    write(&lab, "c1", "three");
    lab.ok(&["restoresnapshot", "c1", "before"]);
    assert_eq!(file_state(&lab, "c1"), CHANGED);
    // A stopped container stays stopped after a restore.
    lab.ok(&["stop", "c1"]);
    lab.ok(&["snapshot", "restore", "s2:c1", "snap0"]);
    assert_eq!(lab.container("c1").state, InstanceState::Stopped);
    lab.ok(&["start", "c1"]);
    assert_eq!(file_state(&lab, "c1"), "two\nfresh\n");
    assert_eq!(lab.container("c1").address, was.address);
    let names = |args: &[&str]| -> Vec<String> {
        lab.get::<Vec<ImageRecord>>(args).iter().map(|image| image.snapshot().unwrap().to_owned()).collect()
    };
    assert_eq!(names(&["snapshot", "list", "c1"]), ["before", "snap0"]);
    assert_eq!(names(&["listsnapshots"]), ["before", "snap0"]);
    assert!(images(&lab, &[]).iter().all(|image| image.snapshot().is_none()), "image list shows none");
    assert_eq!(images(&lab, &["-a"]).iter().filter(|image| image.name.starts_with("snapshot/c1:")).count(), 2);
    // The snapshot `snap0` can be deleted even though the container now runs from its image.
    lab.ok(&["delsnapshot", "c1", "snap0"]);
    lab.ok(&["restart", "c1"]);
    assert_eq!(file_state(&lab, "c1"), "two\nfresh\n");
    assert_eq!(names(&["snapshot", "list", "c1"]), ["before"]);
}

#[test]
fn a_job_copies_its_base_container_and_upgrades_copy_it_again() {
    let lab = Lab::with_tiny(3);
    run_modified(&lab, "c1", "s2");
    // Distribute the base image to all servers first.
    lab.ok(&["addjob", "tiny", "3", "--name", "warm", "-r", "1", "--stop-timeout", "0", "--", "/bin/sleep", "3600"]);
    let pid = lab.container("c1").pid;
    let out = lab.ok(&["addjob", "c1", "5"]);
    assert!(out.stderr.contains("5/5 healthy"), "{out}");
    eprintln!("five clones on three servers: {:?}", out.elapsed);
    let all = |text: &str| {
        let instances = lab.job("c1").instances;
        let current = instances.iter().filter(|one| one.wanted == Some(api::plan::Wanted::Run));
        let names: Vec<_> = current.map(|one| one.name.clone()).collect();
        names.len() == 5 && names.iter().all(|name| file_state(&lab, name) == text)
    };
    assert!(all(CHANGED));
    assert_eq!(lab.container("c1").pid, pid, "the base container kept running");
    // Each instance has its own files.
    write(&lab, "c1/1", "alone");
    assert_eq!(file_state(&lab, "c1/2"), CHANGED);
    write(&lab, "c1", "two");
    let out = lab.ok(&["upgradejob", "c1", "--monitor", "0"]);
    assert!(out.stderr.contains("revision 2"), "{out}");
    eventually(TIMEOUT, "all instances have the new files", || all("two\nfresh\n"));
    lab.ok(&["rollbackjob", "c1"]);
    eventually(TIMEOUT, "all instances have the original files", || all(CHANGED));
    // Images that the job can roll back to cannot be deleted.
    let records = images(&lab, &["-a"]);
    let ours: Vec<_> = records.iter().filter(|image| image.name.starts_with("commit/c1:")).collect();
    assert_eq!(ours.len(), 2, "{records:?}");
    for image in ours {
        let out = lab.fails(&["image", "delete", &image.name], 4);
        assert!(out.stderr.contains("is used by job c1"), "{out}");
    }
    lab.ok(&["rm", "-f", "c1"]);
    let out = lab.fails(&["upgradejob", "c1"], 3);
    assert!(out.stderr.contains("job c1 was made of a container, and ") && out.stderr.contains("--image"), "{out}");
    lab.ok(&["upgradejob", "c1", "-e", "A=1", "--monitor", "0"]);
    eventually(TIMEOUT, "the image stays", || all(CHANGED));
}
