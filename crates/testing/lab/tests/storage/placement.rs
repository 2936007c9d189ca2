//! Tests the directories and files of a server that containers mount.

use lab::Lab;
use std::{fs, path::Path};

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
    // The server inherits the mounts of other tests, and loses one when that test deletes the directory.
    let after = mounts();
    let is_deleted = |line: &str| !after.contains(line) && !Path::new(line.split(' ').nth(1).unwrap()).exists();
    assert_eq!(after.lines().collect::<Vec<_>>(), before.lines().filter(|line| !is_deleted(line)).collect::<Vec<_>>());
    assert_eq!(fs::read_to_string(folder.join("file")).unwrap(), "second");
}
