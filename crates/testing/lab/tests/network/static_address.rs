//! Tests `roost ip set`, which changes the address of an existing container.

use crate::{
    TIMEOUT,
    custom_networks::{reaches, run_httpd},
};
use lab::{Lab, eventually};

#[test]
fn a_container_gets_a_static_address_and_keeps_its_files() {
    let lab = Lab::with_tiny(2);
    lab.ok(&["network", "add", "blue", "--subnet", "10.9.0.0/24"]);
    run_httpd(&lab, "s1:web", &["--network", "default", "--network", "blue", "-p", "8080:80"]);
    run_httpd(&lab, "s2:client", &["--network", "blue", "--ip", "10.9.0.9"]);
    let inside = |script: &str| lab.ok(&["exec", "web", "sh", "-c", script]).stdout;
    inside("echo kept > /www/index.html");
    let page = || lab.curl(&format!("http://{}:8080/", lab.address("s1"))).stdout;
    let old = lab.container("web").address.unwrap();
    lab.ok(&["ip", "set", "web", "10.0.1.50"]);
    let seen = inside("ip address; cat /etc/hosts");
    assert!(seen.contains("10.0.1.50/24") && seen.contains("10.0.1.50\tweb") && !seen.contains(&format!("{old}/")), "{seen}");
    eventually(TIMEOUT, "the published port routes to the new address", || page() == "kept\n");
    let pid = lab.container("web").pid;
    lab.ok(&["ip", "set", "web", "10.9.0.50", "--network", "blue"]);
    lab.ok(&["setip", "client", "10.9.0.60"]);
    assert!(reaches(&lab, "client", "10.9.0.50") && reaches(&lab, "client", "web") && reaches(&lab, "web", "10.9.0.60"));
    assert!(lab.ok(&["exec", "client", "cat", "/etc/hosts"]).stdout.contains("10.9.0.60"));
    for (line, code, why) in [
        ("ip set web 10.0.2.50", 2, "use one of 10.0.1.0/24"),
        ("ip set web 10.0.1.1", 2, "reserved by the network"),
        ("ip set web 10.9.0.60", 4, "taken by client"),
        ("ip set web 10.8.0.5 --network red", 3, "not in network red"),
        ("ip set client 10.0.2.5 --network default", 3, "not in network default"),
        ("ip set nobody 10.0.1.7", 3, "no container nobody"),
    ] {
        let out = lab.fails(&line.split(' ').collect::<Vec<_>>(), code);
        assert!(out.stderr.contains(why), "{line}: {out}");
    }
    assert_eq!(lab.container("web").pid, pid, "only a new first address restarts it");
    lab.ok(&["stop", "web"]);
    lab.ok(&["ip", "set", "web", "10.0.1.51"]);
    lab.ok(&["start", "web"]);
    assert!(inside("ip address").contains("10.0.1.51/24"));
    eventually(TIMEOUT, "it serves its files again", || page() == "kept\n");
}
