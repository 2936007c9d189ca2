//! Tests managed services in images that have only BusyBox's tools and no bash, like images based on Alpine.

use crate::{TIMEOUT, assert_rejected, cluster, curl, databases::check_lifecycle, file, ok, pages, start_backend, words};
use lab::{Lab, OUTSIDE, eventually};
use std::fs;

/// A script that makes an image resemble Alpine: it replaces every tool that BusyBox provides, removes the other shells and gives
/// `nogroup` Alpine's group id.
const CONVERT: &str = "for tool in $(busybox --list); do \
        [ $tool = busybox ] || { busybox rm -f /usr/bin/$tool /usr/sbin/$tool && busybox ln -s busybox /usr/bin/$tool; }; \
    done && rm -f /usr/bin/bash /usr/bin/dash /usr/bin/mawk /usr/bin/install && \
    sed -i s/^nogroup:x:65534:/nogroup:x:65533:/ /etc/group";

/// Starts a cluster in which the images of these apps have only BusyBox's tools.
fn busybox_cluster(servers: u16, apps: &[&str]) -> Lab {
    let lab = cluster(servers, apps);
    let folder = file(&lab, "busybox");
    fs::create_dir(&folder).unwrap();
    fs::copy("/bin/busybox", format!("{folder}/busybox")).unwrap();
    let run = serde_json::json!(["/usr/bin/busybox", "sh", "-c", CONVERT]);
    for image in ok(&lab, "images -q").stdout.lines().filter(|image| image.starts_with("app/")) {
        fs::write(format!("{folder}/Dockerfile"), format!("FROM {image}\nCOPY busybox /usr/bin/\nRUN {run}\n")).unwrap();
        ok(&lab, &format!("build {folder} -t {image}"));
    }
    lab
}

#[track_caller]
fn assert_no_bash(lab: &Lab, container: &str) {
    assert_eq!(lab.ok(&["exec", container, "sh", "-c", "command -v bash || readlink /usr/bin/grep"]).text(), "busybox");
}

#[test]
#[ignore = "long: converts an image from packages to BusyBox"]
fn a_web_server_reloads_and_reads_its_password_files() {
    let lab = &busybox_cluster(1, &["nginx"]);
    start_backend(lab, "run -d --name a tiny");
    ok(lab, "addws s1 -n ws");
    assert_no_bash(lab, "ws");
    ok(lab, "pub ws 80");
    let hash = lab.exec_on(OUTSIDE, &words("openssl passwd -6 sesame")).run().assert_code(0).stdout;
    fs::write(file(lab, "users"), format!("ali:{hash}")).unwrap();
    ok(lab, &format!("pubapp ws x.example a.app:80 --auth {}", file(lab, "users")));
    let ask = |more: &str| curl(lab, &format!("-H Host:x.example {more} {}", lab.address("s1")));
    assert!(ask("-u ali:wrong").contains("401"));
    assert_eq!(ask("-u ali:sesame"), "a");
    let status = ok(lab, "exec ws /etc/roost/control status");
    assert!(serde_json::from_str::<serde_json::Value>(&status.stdout).unwrap()["connections"].is_u64(), "{status}");
}

#[test]
#[ignore = "long: converts two images from packages to BusyBox"]
fn a_balancer_with_a_floating_ip_changes_its_backends_and_reloads() {
    const ADDRESS: &str = "10.200.0.100";
    let lab = &busybox_cluster(2, &["haproxy", "keepalived"]);
    start_backend(lab, "run -d --name s1:a tiny");
    start_backend(lab, "run -d --name s1:b tiny");
    ok(lab, &format!("addlb haproxy s1,s2 --vip {ADDRESS} -n pair -b a.app:80"));
    ["pair-s1", "pair-vrrp-s1"].iter().for_each(|container| assert_no_bash(lab, container));
    assert_eq!(curl(lab, ADDRESS), "a");
    ok(lab, "addbackends pair b.app:80");
    eventually(TIMEOUT, "both backends answer", || pages(lab, &format!("{ADDRESS}/"), 6) == ["a", "b"]);
    ok(lab, "setlb pair mode source");
    eventually(TIMEOUT, "one backend answers", || pages(lab, &format!("{ADDRESS}/"), 6).len() == 1);
    assert_rejected(lab, &[("delvip pair", 4, "roost lb delete pair")]);
    assert_eq!(ok(lab, "listvips -q -f state=up -f holder=s1").text(), "pair");
    let accepts = |port: &str| lab.roost(&["exec", "pair-vrrp-s1", "/etc/roost/control", "accepts", port]).code == 0;
    assert!(accepts("80") && !accepts("81"));
    ok(lab, "dellb pair");
    assert!(!lab.exec_on("s1", &words("ip -4 address")).run().stdout.contains(ADDRESS));
}

#[test]
#[ignore = "long: the whole lifecycle of a database, with crashes, restores and a promotion"]
fn mariadb_keeps_its_data() {
    check_lifecycle(&busybox_cluster(3, &["mariadb"]), "mysql");
}

#[test]
#[ignore = "long: the whole lifecycle of a database, with crashes, restores and a promotion"]
fn postgresql_keeps_its_data() {
    check_lifecycle(&busybox_cluster(3, &["postgresql"]), "postgresql");
}
