//! Tests that the current binary runs on the state and the backup that release befae8b wrote. `compat/make-fixture.sh` shows
//! their contents.

use lab::{Lab, OUTSIDE, command_line::ok, eventually};
use std::{fs, time::Duration};

const START_TIMEOUT: Duration = Duration::from_secs(60);

/// Unpacks the fixture into the lab's temporary directory and returns that directory.
fn unpack_fixture(lab: &Lab) -> String {
    let archive = concat!(env!("CARGO_MANIFEST_DIR"), "/../../compat/format-1.tar.zst");
    let folder = lab.files().display().to_string();
    lab.exec_on(OUTSIDE, &["tar", "--xattrs", "--xattrs-include=*", "--numeric-owner", "-xf", archive, "-C", &folder])
        .run()
        .assert_code(0);
    folder
}

/// Checks the image, writable layer, volumes, config and secret in the running containers.
#[track_caller]
pub fn assert_data_is_intact(lab: &Lab) {
    let copy = lab.files().join("copy").display().to_string();
    for (path, text) in [
        ("one:/etc/image-file", "from-image\n"),
        ("one:/layer-file", "from-layer\n"),
        ("one:/data/volume-file", "from-volume\n"),
        ("web/1:/data/volume-file", "from-volume\n"),
        ("one:/etc/settings", "from-config\n"),
        ("one:/run/secrets/word", "from-secret"),
    ] {
        eventually(START_TIMEOUT, path, || {
            lab.roost(&["cp", path, &copy]).code == 0 && fs::read_to_string(&copy).unwrap() == text
        });
    }
    eventually(START_TIMEOUT, "the containers run", || ["one", "web/1"].iter().all(|name| lab.container(name).pid.is_some()));
}

/// Restarts s1 on the fixture's state, and waits until its containers run.
pub fn start_on_fixture(lab: &Lab) {
    let (folder, state) = (unpack_fixture(lab), lab.server_dir("s1").join("lib").display().to_string());
    lab.sandbox(&["kill", "s1"]).run().assert_code(0);
    let replace = r#"find "$1" -mindepth 1 -delete && cp -a "$0/state/." "$1""#;
    lab.exec_on(OUTSIDE, &["sh", "-c", replace, &folder, &state]).run().assert_code(0);
    // Reissue the server's certificate, because the one in the fixture expires after a year.
    crate::certificate::reissue(lab, "s1", "365");
    lab.sandbox(&["start", "s1"]).run().assert_code(0);
    assert_data_is_intact(lab);
}

#[test]
fn a_server_starts_on_the_state_of_format_1() {
    let lab = &Lab::up(1);
    start_on_fixture(lab);

    // In the fixture, this passphrase was stored with a byte order mark and a trailing space.
    lab.command(&["secret", "key", "recover", "-"]).stdin("correct horse battery\n").run().assert_code(0);
    for list in ["volume snapshots data", "snapshot list one"] {
        assert!(ok(lab, list).stdout.contains("first"), "{list}");
    }
    assert_eq!(lab.job("web").spec.revision, 2);
}

#[test]
fn a_cluster_is_restored_from_a_backup_of_format_1() {
    let lab = &Lab::up(1);
    let repository = format!("{}/repository", unpack_fixture(lab));
    lab.command_on("s1", &["down", "-y"]).run().assert_code(0);
    let restore = ["restore", &repository, "--passphrase-file", "-", "--advertise", "10.200.0.1"];
    lab.command_on("s1", &restore).stdin("a-long-passphrase\n").timeout(2 * START_TIMEOUT).run().assert_code(0);
    assert_data_is_intact(lab);
}
