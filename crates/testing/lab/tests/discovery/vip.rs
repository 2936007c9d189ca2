//! Tests the virtual addresses of jobs.

use lab::{Client, Lab, Requests};
use std::{collections::BTreeMap, net::SocketAddr};

/// A script that serves the instance's name at `/`, and its name and the client's address at `/cgi-bin/who`.
const SERVE: &str = "hostname > /srv/index.html; mkdir /srv/cgi-bin; \
    printf '#!/bin/sh\\necho; echo $(hostname) $REMOTE_ADDR\\n' > /srv/cgi-bin/who; chmod +x /srv/cgi-bin/who; exec httpd -f -p 8080 -h /srv";

fn add_web_and_client(lab: &Lab, more: &[&str]) {
    let job = [
        &["addjob", "tiny", "4", "--name", "web", "-s", "spread", "--health-tcp", "8080", "--stop-timeout", "1"],
        more,
        &["--", "/bin/sh", "-c", SERVE],
    ];
    lab.ok(&job.concat());
    lab.ok(&["run", "-d", "--name", "client", "--server", "s1", "tiny", "/bin/sleep", "600"]);
}

/// Fetches `url` `times` times from the container `client`, and counts how often each response occurred.
fn count_responses(lab: &Lab, url: &str, times: u32) -> BTreeMap<String, u32> {
    let script = format!("for i in $(seq {times}); do wget -qO- {url} || echo nobody; done");
    let mut answers = BTreeMap::new();
    for line in lab.ok(&["exec", "client", "/bin/sh", "-c", &script]).stdout.lines() {
        *answers.entry(line.to_owned()).or_default() += 1;
    }
    answers
}

#[test]
fn one_address_balances_over_all_instances() {
    let lab = Lab::with_tiny(2);
    add_web_and_client(&lab, &["--vip", "auto", "--vip-port", "80:8080"]);
    let all = |each: u32| (1..=4).map(|slot| (format!("web-{slot}"), each)).collect::<BTreeMap<_, _>>();
    assert_eq!(lab.dig("s2", "web.internal"), ["10.0.0.1".parse::<std::net::Ipv4Addr>().unwrap()]);
    assert_eq!(lab.dig("s2", "tasks.web.internal").len(), 4);
    assert_eq!(count_responses(&lab, "http://web/", 40), all(10));
    // Instances on another server see the client's real address.
    let client = lab.container("client").address.unwrap().to_string();
    let seen = count_responses(&lab, "http://web/cgi-bin/who", 4);
    for far in lab.instances_on("web", "s2") {
        assert!(seen.contains_key(&format!("{} [::ffff:{client}]", far.name.replace('/', "-"))), "{seen:?}");
    }
    // An instance that is no longer ready is removed promptly and receives no more connections.
    lab.ok(&["scalejob", "web", "1"]);
    assert_eq!(count_responses(&lab, "http://10.0.0.1/", 10).len(), 1);
    lab.ok(&["scalejob", "web", "0"]);
    assert_eq!(count_responses(&lab, "http://10.0.0.1/", 1), [("nobody".to_owned(), 1)].into());
    lab.ok(&["scalejob", "web", "4"]);
    assert_eq!(count_responses(&lab, "http://10.0.0.1/", 8), all(2));
}

#[test]
fn a_client_can_be_pinned_to_one_instance() {
    let lab = Lab::with_tiny(2);
    add_web_and_client(&lab, &["--vip", "10.0.0.9", "--vip-port", "80:8080", "--vip-by-source"]);
    assert_eq!(count_responses(&lab, "http://10.0.0.9/", 20).len(), 1);
}

#[test]
fn connections_are_shared_evenly_and_none_is_lost_while_scaling() {
    let connections = if std::env::var_os("ROOST_LONG").is_some() { 10_000 } else { 1_000 };
    let lab = Lab::with_tiny(2);
    add_web_and_client(&lab, &["--vip", "10.0.0.9", "--vip-port", "80:8080"]);
    let (client, at) = (lab.container_netns("s1", &["/bin/sleep", "600"]), SocketAddr::from(([10, 0, 0, 9], 80)));
    let answers = client.run(|| {
        let mut answers = BTreeMap::<String, usize>::new();
        (0..connections).for_each(|_| *answers.entry(Client::get(at).unwrap()).or_default() += 1);
        answers
    });
    assert_eq!(answers.len(), 4);
    assert!(answers.values().all(|share| share.abs_diff(connections / 4) <= connections / 80), "within 5 %: {answers:?}");
    let requests = Requests::start(&client, vec![at]);
    for count in ["1", "20", "3"] {
        lab.ok(&["scalejob", "web", count]);
    }
    requests.stop().assert_none_lost(200);
}

#[test]
fn instances_get_connections_by_the_weight_of_their_server() {
    let lab = Lab::with_tiny(2);
    add_web_and_client(&lab, &["--vip", "auto", "--vip-port", "80:8080", "--vip-weight", "s2=3"]);
    let shares = |server, each| lab.instances_on("web", server).into_iter().map(move |one| (one.name.replace('/', "-"), each));
    assert_eq!(count_responses(&lab, "http://web/", 40), shares("s1", 5).chain(shares("s2", 15)).collect());
}

#[test]
fn a_vservice_has_a_name_and_a_node_port_and_loses_no_request_in_an_upgrade() {
    let lab = &Lab::with_tiny(2);
    let ok = |line: &str| lab::command_line::ok(lab, line);
    ok("vservice add web --select app=web --port 80:8080 --node-ports");
    add_web_and_client(lab, &["--label", "app=web"]);
    assert_eq!(count_responses(lab, "http://web.default.svc.cluster.local/", 8).len(), 4);
    assert_eq!(lab.dig("s2", "web-1.web.default.svc.cluster.local"), lab.dig("s2", "web-1.web.internal"));
    assert!(lab.fails(&["run", "-d", "-p", "32767:80", "tiny", "/bin/true"], 4).stderr.contains("vservice web"));
    ok("scalejob web 2");
    let client = lab.container_netns("s1", &["/bin/sleep", "600"]);
    let requests = Requests::start(&client, vec![([10, 0, 0, 1], 80).into(), (lab.address("s2"), 32_767).into()]);
    ok("job upgrade web --env VERSION=2 --monitor 0");
    requests.stop().assert_none_lost(10);
    ok("vservice delete web");
    lab.fails(&["vservice", "show", "web"], 3);
}
