//! Tests HAProxy and Nginx as load balancers.

use crate::{TIMEOUT, assert_rejected, certificate, cluster, curl, ok, pages, start_backend, words};
use lab::{Lab, OUTSIDE, Requests, eventually, is_long};
use std::net::SocketAddr;

const URL: &str = "http://10.200.0.1/";

#[test]
fn haproxy_tracks_backends_without_a_reload_and_fails_over() {
    let lab = &cluster(3, &["haproxy"]);
    create_balancer(lab, "haproxy");
    let worker = || lab.ok(&["exec", "lb", "sh", "-c", "grep -sl haproxy /proc/[0-9]*/comm | grep ."]).stdout;
    let before = worker();
    check_backend_updates(lab);
    assert_eq!(worker(), before);
    ok(lab, "setlb lb check /nothing");
    eventually(TIMEOUT, "its checks fail", || {
        curl(lab, URL).contains("503") && lab.roost(&["why", "lb"]).stdout.contains("L7STS")
    });
    ok(lab, "setlb lb check /");
    assert!(
        crate::curl_on(lab, "s2", &format!("http://{}:8404/metrics", lab.container("lb").address.unwrap()))
            .contains("haproxy_server_status")
    );
    check_settings(lab, ["leastconn", "source"]);
    check_invalid_input(lab);
    check_tcp_mode(lab);
    check_failover(lab);
}

#[test]
#[ignore = "long: builds Nginx from packages, and reloads it under load"]
fn nginx_follows_its_backends_and_loses_no_request_by_a_reload() {
    let lab = &cluster(2, &["nginx"]);
    create_balancer(lab, "nginx");
    check_backend_updates(lab);
    check_settings(lab, ["least_conn", "ip_hash"]);
}

fn create_balancer(lab: &Lab, engine: &str) {
    start_backend(lab, "run -d --name s1:a --network-alias also tiny");
    start_backend(lab, "addjob --name web tiny 1");
    let line = format!("addlb {engine} s1 -n lb -u lb.example -b a.app:80 -p 80");
    assert_eq!(lab.roost(&words(&format!("{line} --dry-run"))).assert_code(2).text(), "make lb lb");
    ok(lab, &line);
    assert!(curl(lab, &format!("{URL}cgi-bin/env")).contains(&format!("X_FORWARDED_FOR={}", external_address(lab))));
}

/// Returns the IP address of the external client.
pub fn external_address(lab: &Lab) -> String {
    let route = lab.exec_on(OUTSIDE, &words("ip route get 10.200.0.1")).run().stdout;
    words(&route).into_iter().skip_while(|word| *word != "src").nth(1).unwrap().to_owned()
}

fn constant_requests(lab: &Lab) -> lab::RequestLoop {
    Requests::start(&lab.netns(OUTSIDE), vec![SocketAddr::from((lab.address("s1"), 80))])
}

fn check_backend_updates(lab: &Lab) {
    let asking = constant_requests(lab);
    ok(lab, "addservice web site 80");
    ok(lab, "addbackends lb service:site");
    ok(lab, "delbackends lb a.app:80");
    for count in [1, if is_long() { 20 } else { 6 }, 3] {
        ok(lab, &format!("scalejob web {count}"));
        // `scalejob` returns only after the load balancer has been updated, so there is no need to wait.
        assert_eq!(pages(lab, URL, 150).len(), count);
    }
    let a = lab.container("a").address.unwrap();
    ok(lab, &format!("pubservice site {a}:9000"));
    eventually(TIMEOUT, "the registered address becomes a backend", || pages(lab, URL, 30).len() == 4);
    ok(lab, "delpubservice site");
    eventually(TIMEOUT, "the registered address is removed", || pages(lab, URL, 30).len() == 3);
    ok(lab, &format!("addbackends lb dead:{a}:81"));
    eventually(TIMEOUT, "the dead backend is marked down", || ok(lab, "listlbs").stdout.contains("3/4"));
    let picture = lab.roost(&["why", "lb"]).assert_code(1).stdout;
    assert!(picture.lines().any(|line| line.contains("backend dead:") && line.ends_with("first broken hop")), "{picture}");
    ok(lab, "delbackends lb dead");
    asking.stop().assert_none_lost(20);
}

fn check_settings(lab: &Lab, modes: [&str; 2]) {
    let asking = constant_requests(lab);
    // The first name is an alias that exists only in DNS. The second does not exist at all.
    ok(lab, "addbackends lb also.internal:80 nobody.internal:80 --allow-missing");
    eventually(TIMEOUT, "a name is resolved", || pages(lab, URL, 30).contains(&"a".to_owned()));
    ok(lab, "delbackends lb also.internal:80 nobody.internal:80");
    for setting in ["workers 1", "resolvers 10.0.1.1", "log on", &format!("mode {}", modes[0]), &format!("mode {}", modes[1])] {
        ok(lab, &format!("setlb lb {setting}"));
    }
    assert_eq!(pages(lab, URL, 10).len(), 1);
    asking.stop().assert_none_lost(20);
    let ([first, first_key], [second, second_key]) =
        (certificate(lab, "one", "IP:10.200.0.1"), certificate(lab, "two", "IP:10.200.0.1"));
    let is_served = |root: &str| {
        curl(lab, &format!("-L --proto-redir =https -w %{{scheme}} --cacert {root} {URL}")).to_lowercase().ends_with("\nhttps")
    };
    assert!(ok(lab, &format!("setlb lb cert {first}")).stderr.contains("waits for its key"));
    assert_rejected(lab, &[(&format!("setlb lb key {second_key}"), 2, "the key belongs to another certificate")]);
    ok(lab, &format!("setlb lb key {first_key}"));
    ok(lab, &format!("setlb lb key {second_key}"));
    assert!(is_served(&first));
    ok(lab, &format!("setlb lb cert {second}"));
    assert!(is_served(&second) && !is_served(&first));
    // Append a corrupt intermediate certificate to the chain.
    let broken = crate::file(lab, "broken.crt");
    std::fs::write(
        &broken,
        std::fs::read_to_string(&second).unwrap() + "-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----\n",
    )
    .unwrap();
    assert_rejected(lab, &[(&format!("setlb lb cert {broken}"), 2, "lb refuses this configuration")]);
    ok(lab, "kill lb");
    eventually(TIMEOUT, "it starts again with the configuration that works", || {
        lab.container("lb").restarts == 1 && is_served(&second)
    });
}

fn check_invalid_input(lab: &Lab) {
    assert_rejected(
        lab,
        &[
            ("addbackends lb 10.0.1.9", 2, "and a port"),
            ("delbackends lb web9", 3, "lb has no backend web9"),
            ("setlb lb mode fastest", 2, "use one of roundrobin, leastconn, source"),
            ("setlb lb url no_host", 2, "is not a host name"),
            ("setlb lb workers many", 2, "use 1 to 64"),
            ("setlb other mode source", 3, "no lb other"),
            ("addlb haproxy s9", 3, "no server s9"),
            ("addlb haproxy s1 -n web", 4, "there is a job web already"),
            ("addlb haproxy s1 -p 80", 4, "port 80 is taken"),
            ("addlb haproxy s1 -p 8006", 2, "publish 8006:80"),
            ("addlb nginx s1 -b a.app:80", 2, "needs a host name"),
            ("addlb haproxy s1 --vip 10.200.0.100", 2, "needs 2 to 8 different servers"),
            ("pub s2:lb 81", 3, "lb"),
            ("pub lb 7443:80", 4, "Roost's own"),
            ("rm -f lb", 2, "belongs to lb lb"),
        ],
    );
}

fn check_tcp_mode(lab: &Lab) {
    lab.ok(&["run", "-d", "--name", "s1:echo", "tiny", "/bin/sh", "-c", "exec nc -ll -p 7 -e busybox od -An -tu1 -j16 -N4"]);
    ok(lab, "addlb haproxy s1 -n raw --tcp --port 7 -p 7 --proxy-protocol -b echo.app:7");
    // The backend prints the bytes of the PROXY protocol header that hold the client's address.
    assert_eq!(words(&curl(lab, "telnet://10.200.0.1:7")).join("."), external_address(lab));
    ok(lab, "dellb raw lb");
}

fn check_failover(lab: &Lab) {
    ok(lab, "addlb haproxy -n free -b a.app:80");
    assert_rejected(lab, &[("deljob free", 2, "belongs to lb free"), ("scalejob free 2", 2, "belongs to lb free")]);
    let home = lab.job("free").instances[0].server.clone().unwrap();
    assert_eq!((curl(lab, URL).as_str(), home.as_str() != "s1"), ("a", true));
    lab.sandbox(&["kill", home.as_str()]).run().assert_code(0);
    let lost = base::env::instant();
    eventually(TIMEOUT, "the load balancer runs on another server", || curl(lab, &format!("--connect-timeout 0.2 {URL}")) == "a");
    println!("back {:?} after its server died", lost.elapsed());
    ok(lab, "dellb free");
    eventually(TIMEOUT, "the load balancer's job is deleted", || ok(lab, "listjobs -q").text() == "web");
}
