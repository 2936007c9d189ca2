//! Mounts the relative directories of Compose projects on real servers.

use lab::{
    Lab, RootFs,
    command_line::words,
    eventually,
    release::{LAST_OF_0_1, install},
};
use nix::sys::signal::Signal;
use std::{fs, time::Duration};

const TIMEOUT: Duration = Duration::from_secs(60);
const IDLE: &str = "image: tiny, init: true, command: sleep 600";

/// Writes a file of the project `shop`.
fn write(lab: &Lab, path: &str, text: &str) {
    let file = lab.files().join("shop").join(path);
    fs::create_dir_all(file.parent().unwrap()).unwrap();
    fs::write(file, text).unwrap();
}

fn compose(lab: &Lab, line: &str) -> String {
    format!("compose -f {}/shop/compose.yaml {line}", lab.files().display())
}

#[track_caller]
fn inside(lab: &Lab, service: &str, script: &str) -> String {
    lab.ok(&["compose", "-p", "shop", "exec", "-T", service, "sh", "-c", script]).text().to_owned()
}

#[test]
fn directories_are_writable_and_large_files_reach_other_servers() {
    let lab = &Lab::with_tiny(2);
    let file = format!(
        "services:
  near: {{{IDLE}, volumes: ['./near:/data']}}
  far: {{{IDLE}, volumes: ['./site:/www:ro', './far:/www/data'], deploy: {{placement: {{constraints: [node.hostname == s2]}}}}}}"
    );
    write(lab, "compose.yaml", &file);
    write(lab, "site/large", &"x".repeat(5_000_000));
    write(lab, "site/key", "private");
    lab.exec_on("s1", &["chmod", "600", lab.files().join("shop/site/key").to_str().unwrap()]).run().assert_code(0);
    write(lab, "near/rows", "1\n");
    write(lab, "far/rows", "1\n");
    lab.ok(&words(&compose(lab, "up -d")));
    inside(lab, "near", "echo 2 >> /data/rows");
    inside(lab, "far", "echo 2 >> /www/data/rows && ! touch /www/new");
    lab.ok(&words(&compose(lab, "down -v")));
    assert_eq!(fs::read_to_string(lab.files().join("shop/near/rows")).unwrap(), "1\n2\n");
    lab.ok(&words(&compose(lab, "up -d")));
    assert_eq!(inside(lab, "far", "cat /www/data/rows; wc -c < /www/large"), "1\n2\n5000000");
    assert_eq!(inside(lab, "far", "cat /www/key"), "private");
    let images = lab.ok(&words("image list -q")).stdout;
    let image = images.lines().find(|name| name.starts_with("shop-mounted-files")).unwrap();
    let size =
        format!("run --rm -v /bin/busybox:/busybox:ro {image} /busybox stat -c %s /{}/key", api::spec::ImageMount::CONTENT);
    assert_eq!(lab.ok(&words(&size)).text(), "0");
}

#[test]
#[ignore = "long: needs a build of the release"]
fn a_project_of_release_0_1_keeps_its_data() {
    let lab = &Lab::up(1);
    let (binary, image) = (lab.files().join("roost"), lab.files().join("tiny.tar"));
    let run = |line: &str| {
        lab.exec_on("s1", &words(&format!("{} {line}", binary.display()))).timeout(TIMEOUT).run().assert_code(0);
    };
    lab.command_on("s1", &["down", "-y"]).run().assert_code(0);
    install(LAST_OF_0_1.binary(), &binary);
    run(&format!("up -d --name s1 --advertise {}", lab.address("s1")));
    RootFs::tiny().write(&image);
    run(&format!("image import {} --name tiny", image.display()));
    let file = format!("services:\n  db: {{{IDLE}, volumes: ['./data/db:/db', './conf.d:/conf']}}\n");
    write(lab, "compose.yaml", &file);
    write(lab, "conf.d/seed", "seed\n");
    run(&compose(lab, "up -d"));
    run("exec shop-db/1 -- /bin/busybox cp /conf/seed /db/rows");
    run("exec shop-db/1 -- /bin/busybox cp /conf/seed /conf/added");

    install(lab::binary(), &binary);
    let daemon = lab.roost_process("s1", "daemon").unwrap();
    daemon.signal(Signal::SIGTERM);
    eventually(TIMEOUT, "the daemon ends", || !daemon.is_alive());
    run("up -d");
    let assert_kept = || {
        run(&compose(lab, "up -d"));
        assert_eq!(inside(lab, "db", "cat /db/rows /conf/seed /conf/added"), "seed\nseed\nseed");
    };
    assert_kept();
    run(&compose(lab, "down -v"));
    write(lab, "compose.yaml", &format!("{file}  backup: {{{IDLE}, volumes: ['./data:/all']}}\n"));
    assert_kept();
    assert_eq!(inside(lab, "backup", "cat /all/db/rows"), "seed");
}
