//! Tests that an instance runs on the server that has its volumes, or waits for that server.

use lab::{Lab, eventually};
use std::{fs, time::Duration};

/// A generous timeout for any step on a loaded machine.
const TIMEOUT: Duration = Duration::from_secs(30);

/// Returns how many times the server is killed: once, or 50 times with `ROOST_LONG`.
fn rounds() -> u32 {
    if lab::is_long() { 50 } else { 1 }
}

#[test]
fn bind_sources_outlive_their_container_and_are_remounted_when_replaced() {
    let lab = Lab::with_tiny(1);
    let folder = lab.files().join("own");
    let put = |text: &str| fs::create_dir(&folder).and_then(|()| fs::write(folder.join("file"), text)).unwrap();
    // Ignore the mounts below `/run/roost`, where the first container creates a mount that all containers share.
    let mounts = || lab.exec_on("s1", &["grep", "-v", " /run/roost/", "/proc/mounts"]).run().assert_code(0).stdout;
    put("first");
    let (before, own) = (mounts(), format!("{}:/own", folder.display()));
    lab.ok(&["run", "-d", "--stop-timeout", "300ms", "-v", "/:/server", "-v", &own, "c1", "tiny", "--", "/bin/sleep", "600"]);
    let reads = |path: &str| lab.ok(&["exec", "c1", "--", "/bin/cat", path]).stdout;
    assert_eq!((reads("/own/file"), reads(&format!("/server{}/file", folder.display()))), ("first".into(), "first".into()));
    fs::remove_dir_all(&folder).unwrap();
    put("second");
    lab.ok(&["restart", "c1"]);
    assert_eq!(reads("/own/file"), "second");
    // Unlike Docker, Roost does not create a directory in place of a missing bind-mounted file. The container cannot start until
    // the file is back.
    let conf = lab.files().join("conf");
    fs::write(&conf, "early").unwrap();
    let bind = format!("{}:/etc/conf", conf.display());
    lab.ok(&["run", "-d", "--name", "c2", "--stop-timeout", "300ms", "-v", &bind, "tiny", "sleep", "600"]);
    fs::remove_file(&conf).unwrap();
    let out = lab.roost(&["restart", "c2"]);
    assert!(out.code != 0 && out.stderr.contains("conf does not exist on this server") && !conf.exists(), "{out}");
    fs::write(&conf, "late").unwrap();
    lab.ok(&["start", "c2"]);
    assert_eq!(lab.ok(&["exec", "c2", "cat", "/etc/conf"]).stdout, "late");
    lab.ok(&["rm", "-f", "c1", "c2"]);
    assert_eq!((mounts(), fs::read_to_string(folder.join("file")).unwrap()), (before, "second".to_owned()));
}

#[test]
fn a_job_with_a_volume_waits_for_its_server_and_has_its_data_again() {
    let lab = Lab::with_tiny(3);
    let count = "echo >>/data/starts; exec sleep 600";
    lab.ok(&[
        "addjob",
        "tiny",
        "1",
        "--name",
        "db",
        "--on",
        "s2",
        "--on",
        "s3",
        "-v",
        "data:/data",
        "--",
        "/bin/sh",
        "-c",
        count,
    ]);
    let home = lab.job("db").instances[0].server.clone().unwrap().to_string();
    let other = if home == "s2" { "s3" } else { "s2" };
    lab.ok(&["exec", "db/1", "--", "/bin/sh", "-c", "echo mine >/data/file"]);
    let out = lab.fails(&["drain", &home, "--timeout", "1s"], 6);
    assert!(out.stderr.contains("db/1 still there"), "{out}");
    lab.ok(&["undrain", &home]);
    for round in 1..=rounds() {
        lab.sandbox(&["kill", &home]).run().assert_code(0);
        let why = || lab.roost(&["why", "db/1"]).stdout;
        eventually(TIMEOUT, "the instance waits for its server", || {
            why().contains(&format!("is waiting for {home}, which has its data"))
        });
        assert!(why().contains(&format!("volume data is on {home}")), "{}", why());
        assert!(lab.instances_on("db", other).is_empty(), "round {round}: the instance was started without its data");
        lab.sandbox(&["start", &home]).run().assert_code(0);
        eventually(TIMEOUT, "it runs with its data", || {
            lab.roost(&["exec", "db/1", "--", "/bin/cat", "/data/file"]).stdout == "mine\n"
        });
    }
    // During an upgrade only one instance uses the volume at a time, and the new instance sees its data.
    lab.ok(&["upgradejob", "db", "-e", "A=1", "--monitor", "1s"]);
    assert_eq!(lab.ok(&["exec", "db/1", "--", "/bin/cat", "/data/file"]).stdout, "mine\n");
    let out = lab.fails(&["job", "start-empty", "db/1"], 4);
    assert!(out.stderr.contains("nothing has to be given up"), "{out}");
    lab.sandbox(&["kill", &home]).run().assert_code(0);
    eventually(TIMEOUT, "it is lost", || lab.roost(&["why", "db/1"]).stdout.contains("is waiting for"));
    lab.ok(&["job", "start-empty", "db/1"]);
    assert_eq!(lab.instances_on("db", other).len(), 1);
    assert_eq!(lab.ok(&["exec", "db/1", "--", "/bin/ls", "/data"]).stdout, "starts\n");
}

#[test]
fn of_two_volumes_with_one_name_none_is_picked_by_chance() {
    let lab = Lab::with_tiny(2);
    let run = |server| lab.ok(&["run", "--rm", "--server", server, "-v", "data:/data", "tiny", "/bin/true"]).stderr;
    assert_eq!(run("s1"), "");
    eventually(TIMEOUT, "it is listed", || lab.ok(&["volume", "list"]).stdout.contains("data"));
    assert_eq!(
        (run("s1").as_str(), run("s2").trim()),
        ("", "the data of volume data is on s1; s2 gets a new volume of that name")
    );
    eventually(TIMEOUT, "both are listed", || lab.ok(&["volume", "list"]).stdout.matches("data").count() == 2);
    assert!(lab.fails(&["run", "--rm", "-v", "data:/data", "tiny", "/bin/true"], 2).stderr.contains("each have a volume"));
}
