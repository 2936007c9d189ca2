//! Tests that the current binary runs on the state and the backup that release befae8b wrote, and on a member's state.
//! `compat/make-fixture.sh` shows their contents.

use lab::{Lab, OUTSIDE, command_line::ok, eventually};
use std::{fs, time::Duration};

const START_TIMEOUT: Duration = Duration::from_secs(60);

/// Unpacks the fixture into the lab's temporary directory and returns that directory.
fn unpack_fixture(lab: &Lab, format: u32) -> String {
    let archive = format!("{}/../../compat/format-{format}.tar.zst", env!("CARGO_MANIFEST_DIR"));
    let folder = lab.files().display().to_string();
    lab.exec_on(OUTSIDE, &["tar", "--xattrs", "--xattrs-include=*", "--numeric-owner", "-xf", &archive, "-C", &folder])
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
    restart_on(lab, &format!("{}/state", unpack_fixture(lab, 1)));
    assert_data_is_intact(lab);
}

/// Restarts s1 on a copy of a state directory.
fn restart_on(lab: &Lab, folder: &str) {
    let state = lab.server_dir("s1").join("lib").display().to_string();
    lab.sandbox(&["kill", "s1"]).run().assert_code(0);
    let replace = r#"find "$1" -mindepth 1 -delete && cp -a "$0/." "$1""#;
    lab.exec_on(OUTSIDE, &["sh", "-c", replace, folder, &state]).run().assert_code(0);
    // Reissue the server's certificate, because the one in the fixture expires after a year.
    crate::certificate::reissue(lab, "s1", "365");
    lab.sandbox(&["start", "s1"]).run().assert_code(0);
}

#[test]
fn a_manager_starts_on_the_etcd_data_of_format_4() {
    let lab = &Lab::up(1);
    let state = format!("{}/member", unpack_fixture(lab, 4));
    // Without these files, the keys of secrets must come from etcd.
    for keys in ["secrets.key", "agent/secrets.key"] {
        fs::remove_file(format!("{state}/{keys}")).unwrap();
    }
    restart_on(lab, &state);
    eventually(START_TIMEOUT, "a write succeeds", || lab.roost(&["object", "label", "job", "waits", "a=b"]).code == 0);
    assert_eq!(lab.json(&["cluster", "status"])["store"], "etcd");
    ok(lab, "run -d --server s1 --name new --pull never --stop-timeout 0 --secret word --config long:/etc/long idle /bin/idle");
    let copy = lab.files().join("copy").display().to_string();
    for (path, text) in [("new:/etc/long", "compressed".repeat(100)), ("new:/run/secrets/word", "from-secret".to_owned())] {
        lab.ok(&["cp", path, &copy]);
        assert_eq!(fs::read_to_string(&copy).unwrap(), text);
    }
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
    let repository = format!("{}/repository", unpack_fixture(lab, 1));
    lab.command_on("s1", &["down", "-y"]).run().assert_code(0);
    let restore = ["restore", &repository, "--passphrase-file", "-", "--advertise", "10.200.0.1"];
    lab.command_on("s1", &restore).stdin("a-long-passphrase\n").timeout(2 * START_TIMEOUT).run().assert_code(0);
    assert_data_is_intact(lab);
}
