//! Slow backup tests for `make test-long`: S3 against the moto emulator, shared volumes, and a timing comparison with plain
//! restic.

use super::{backup_view, file, run_idle, sh, wait_for_volumes, with_passphrase};
use crate::{TIMEOUT, ok, tree, volume_dir, words};
use lab::{Lab, eventually};
use std::fs;

fn with_volume() -> Lab {
    let lab = Lab::with_tiny(1);
    run_idle(&lab, "user", "-v data:/data", "true");
    wait_for_volumes(&lab, 1);
    lab
}

#[test]
#[ignore = "long: installs an S3 server from PyPI"]
fn a_bucket_is_a_repository() {
    let tools = lab::cached("pip", &["moto"]).display().to_string();
    let lab = &with_volume();
    let _server = lab.exec_on("s1", &[&format!("{tools}/bin/moto_server"), "-p", "9000"]).start();
    let anonymous =
        |path| lab.exec_on("s1", &words(&format!("curl -so /dev/null -w %{{http_code}} http://127.0.0.1:9000/{path}"))).run();
    eventually(TIMEOUT, "moto listens", || anonymous("").code == 0);
    tree::fill(&volume_dir(lab, "s1", "data"));
    fs::write(file(lab, "aws"), "[default]\naws_access_key_id = roost\naws_secret_access_key = secret\n").unwrap();
    let to = with_passphrase(lab, "s3:http://127.0.0.1:9000/bucket/roost");
    ok(lab, &format!("backup add data --to {to} --s3-credentials {}", file(lab, "aws")));
    assert_eq!(anonymous("bucket/roost/config").stdout, "403", "so restic has used the credentials");
    ok(lab, "backup restore data --as back");
    assert_eq!(tree::describe(&volume_dir(lab, "s1", "back")), tree::describe(&volume_dir(lab, "s1", "data")));
}

/// Compares backup times with plain restic. `ROOST_FILES` overrides the default of one million files.
#[test]
#[ignore = "long: saves and restores a million files"]
fn many_small_files_compared_with_plain_restic() {
    let (lab, count) = (&with_volume(), std::env::var("ROOST_FILES").map_or(1_000_000, |text| text.parse().unwrap()));
    let data = volume_dir(lab, "s1", "data");
    (0..=count / 1000).for_each(|folder| fs::create_dir(data.join(folder.to_string())).unwrap());
    let restic = |line: &str| sh(lab, "s1", &format!("restic -q --cache-dir cache -r alone -p passphrase {line}")).elapsed;
    ok(lab, &format!("backup add data --paused --prove-every 1d --to {}", with_passphrase(lab, &file(lab, "ours"))));
    restic("init");
    for (what, step) in [("all", 1), ("1 %", 100)] {
        (0..count)
            .step_by(step)
            .for_each(|n| fs::write(data.join(format!("{}/{n}", n / 1000)), format!("{n}{what}").repeat(20)).unwrap());
        sh(lab, "s1", "sync -f /var/lib/roost");
        let alone = restic("backup /var/lib/roost/agent/volumes/data");
        lab.command(&words("backup run data")).timeout(TIMEOUT * 40).run().assert_code(0);
        let ours = backup_view(lab, "data").status.run.unwrap().took.duration();
        eprintln!("{what} of {count} files written: roost {ours:.1?}, restic alone {alone:.1?}");
    }
    let (ours, alone) = (
        backup_view(lab, "data").status.proof.unwrap().took,
        restic("check --read-data") + restic("restore latest --verify -t back"),
    );
    eprintln!("proof: roost {:.1?}, restic's check and verified restore {alone:.1?}", ours.duration());
}

#[test]
#[ignore = "long: starts a share and pools"]
fn shared_volumes_are_restored_in_place_and_as_local_ones() {
    let lab = &Lab::with_tiny(1);
    let from = super::repository(lab);
    ok(lab, &format!("addshare files s1 {}", file(lab, "files")));
    run_idle(lab, "user", "-v files:/files", "echo kept > /files/file");
    tree::fill(&lab.files().join("files"));
    let fixture = tree::describe(&lab.files().join("files"));
    ok(lab, &format!("backup add cluster --to {from}"));
    for line in [
        "exec user rm /files/program /files/file",
        "stop user",
        "backup restore cluster --only container/user --replace",
        "start user",
    ] {
        ok(lab, line);
    }
    let is_back = || lab.roost(&words("exec user cat /files/file")).text() == "kept";
    assert!(is_back());
    assert_eq!(tree::describe(&lab.files().join("files")), fixture);
    ok(lab, "volume add inner --source files");
    crate::fails(lab, "backup restore cluster --only volume/files --replace", 4, "also holds volume inner");
    for line in ["down -y", &format!("restore {from}")] {
        lab.command_on("s1", &words(line)).run().assert_code(0);
    }
    eventually(TIMEOUT, "the container has its data", is_back);
    assert_eq!(tree::describe(&volume_dir(lab, "s1", "files")), fixture);
}
