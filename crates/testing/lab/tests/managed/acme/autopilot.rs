//! Tests `roost autopilot` as it is used in production: with a Compose file that builds, a CA, and backups on another machine.

use super::{Pebble, start_dns};
use crate::{TIMEOUT, cluster, curl, file, ok, words};
use api::backup::BackupView;
use lab::Lab;
use std::fs;

const COMPOSE_FILE: &str = "
services:
  web:
    build: {context: web, args: {PORT: 8000}}
    ports: ['8080:8000']
    depends_on: [store]
  store:
    build: {context: web, target: base}
    command: [/bin/sh, -c, 'echo kept > /data/file; exec sleep 9999']
    volumes: ['data:/data']
volumes:
  data:
";
const DOCKERFILE: &str = "FROM tiny AS base\nSTOPSIGNAL SIGKILL\nFROM base\nARG PORT\nENV LISTEN=$PORT\nCOPY index.html /www/\n\
    CMD exec httpd -f -p $LISTEN -h /www\n";

/// Starts an SFTP server on `s2`, and returns the flags that send backups there.
fn start_sftp(lab: &Lab) -> String {
    let script = r#"cd "$0"; for key in key host; do ssh-keygen -qt ed25519 -N '' -f $key; done
        echo "$1 $(cat host.pub)" > known; chmod 755 /run; mkdir -p /run/sshd
        /usr/sbin/sshd -f /dev/null -h "$PWD/host" -E /run/sshd.log -o StrictModes=no -o KexAlgorithms=curve25519-sha256 \
            -o UsePAM=yes -o "AuthorizedKeysFile=$PWD/key.pub" -o 'Subsystem=sftp internal-sftp'"#;
    let (address, dir) = (lab.address("s2").to_string(), lab.files().display().to_string());
    lab.exec_on("s2", &["sh", "-ec", script, &dir, &address]).run().assert_code(0);
    format!("--backup-to sftp:root@{address}:{dir}/repository --ssh-key {dir}/key --known-hosts {dir}/known")
}

#[test]
#[ignore = "long: builds a project three times, and proves its backups over SFTP"]
fn a_compose_project_is_built_certified_and_backed_up_over_sftp() {
    let lab = &cluster(2, &["nginx"]);
    let _dns = start_dns(lab);
    let pebble = Pebble::start_with(lab, 14_000, "pebble -dnsserver 127.0.0.1:8053", serde_json::json!({}));
    fs::create_dir_all(file(lab, "shop/web")).unwrap();
    for (name, text) in [("compose.yaml", COMPOSE_FILE), ("web/Dockerfile", DOCKERFILE), ("web/index.html", "one")] {
        fs::write(file(lab, &format!("shop/{name}")), text).unwrap();
    }
    let autopilot = |flags: &str| {
        let command = lab.command(&words(&format!("autopilot {} {flags}", file(lab, "shop"))));
        command.env("XDG_CONFIG_HOME", &file(lab, "config")).timeout(TIMEOUT * 3).run()
    };
    let page = || curl(lab, &format!("--cacert {} --resolve shop.example:443:10.200.0.1 https://shop.example", pebble.root));

    let flags = format!("--url shop.example {} {}", pebble.flags, start_sftp(lab));
    let planned = autopilot(&format!("{flags} --dry-run")).assert_code(2);
    assert!(planned.to_string().contains("has to be built"), "{planned}");
    autopilot(&format!("{flags} -y")).assert_code(0);
    let certificate = pebble.verified_certificate(lab, "s1", "shop.example");
    let backups: Vec<BackupView> = lab.get(&words("backup list"));
    assert!(backups.len() == 2 && backups.iter().all(|backup| backup.status.proven.is_some()), "{backups:?}");
    let again = autopilot("-y").assert_code(0);
    assert!(again.stderr.contains("stack shop is unchanged at revision 1"), "{again}");

    // The build moves the image's tag, and the flags of the first run are not repeated.
    fs::write(file(lab, "shop/web/index.html"), "two").unwrap();
    autopilot("-y").assert_code(0);
    assert_eq!(page(), "two");
    ok(lab, "stack undo shop");
    assert_eq!(page(), "one");
    assert_eq!(pebble.verified_certificate(lab, "s1", "shop.example"), certificate);
    ok(lab, "backup run shop-web");
}

#[test]
#[ignore = "long: runs a backup over SFTP twice"]
fn a_second_run_does_not_hide_a_failed_first_backup() {
    let lab = &cluster(2, &[]);
    fs::write(file(lab, "Dockerfile"), "FROM tiny\nVOLUME /data\nSTOPSIGNAL SIGKILL\nCMD sleep 9999\n").unwrap();
    let line = format!("autopilot {} -n notes -y {}", file(lab, "Dockerfile"), start_sftp(lab));
    let autopilot = || lab.command(&words(&line)).env("XDG_CONFIG_HOME", &file(lab, "config")).timeout(TIMEOUT).run();
    // The manager can use the repository, but the server that gets the data cannot.
    ok(lab, "server drain s1");
    lab.exec_on("s2", &words("mount --bind /bin/false /usr/bin/ssh")).run().assert_code(0);
    let first = autopilot();
    assert!(first.code != 0 && first.stderr.contains("stack notes is applied"), "{first}");
    let second = autopilot().assert_code(1);
    assert!(second.stderr.contains("backup notes has never been proven"), "{second}");
    lab.exec_on("s2", &words("umount /usr/bin/ssh")).run().assert_code(0);
    ok(lab, "backup run notes");
    autopilot().assert_code(0);
}
