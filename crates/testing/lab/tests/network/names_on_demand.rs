//! Tests a container's DNS queries in a cluster that is too large for every server to have all names.
//!
//! Only s1 is real. The other servers join through the API and have no agent. One of them sends empty reports, so the manager
//! places instances on it that never start.

use crate::{TIMEOUT, run_httpd};
use api::{
    Bytes, Cpu,
    cluster::server::{Liveness, ServerFacts},
    path,
};
use lab::{Background, Lab, eventually};
use nix::sys::signal::Signal;
use serde_json::{Value, json};
use std::{fs, net::Ipv4Addr, process::Command};
use wire::join_token::JoinToken;

/// The product of these two is the limit for complete name tables, and the real containers exceed it.
const MOCK_SERVERS: u32 = 250;
const MOCK_INSTANCES: u32 = 8_000;

fn post(lab: &Lab, route: &str, body: &Value) -> Value {
    let mut curl = Command::new("curl");
    curl.args(["-sS", "--fail-with-body", "--noproxy", "*", "--unix-socket"]).arg(lab.socket("s1"));
    curl.args(["--json", &body.to_string(), &format!("http://localhost{route}")]);
    serde_json::from_str(&lab::TestCommand::new(curl).run().assert_code(0).stdout).unwrap()
}

/// Joins the mock servers, and returns the process that reports for the first.
fn join_mock_servers(lab: &Lab) -> Background {
    // Nothing that s1 sends to them leaves it.
    lab.exec_on("s1", &["ip", "route", "add", "blackhole", "10.201.0.0/24"]).run().assert_code(0);
    let token: JoinToken = post(lab, path::TOKENS, &json!({"uses": MOCK_SERVERS}))["token"].as_str().unwrap().parse().unwrap();
    let (csr, key) = wire::identity::signing_request().unwrap();
    let facts = ServerFacts { cpu: Cpu(1_000_000), memory: Bytes(1 << 42), ..lab.server_views()[0].spec.facts.clone() };
    let join = |number: u32, subnet: &str| {
        let request = json!({
            "secret": token.secret, "name": format!("m{number}"), "address": format!("10.201.0.{number}"), "subnet": subnet,
            "csr": csr, "facts": facts, "labels": {"mock": "yes"},
        });
        post(lab, path::JOIN, &request)
    };
    for number in 2..=MOCK_SERVERS {
        join(number, &format!("{}/29", Ipv4Addr::from_bits(Ipv4Addr::new(10, 0, 16, 0).to_bits() + number * 8)));
    }
    let first = join(1, "10.0.128.0/19");
    for file in ["certificate", "authority"] {
        fs::write(lab.files().join(file), first[file].as_str().unwrap()).unwrap();
    }
    fs::write(lab.files().join("key"), key).unwrap();
    let report = json!({"server": "m1", "generation": 0, "instances": {}});
    let url = format!("https://{}{}", token.address, path::AGENT_REPORT);
    let curl = format!("curl -sS --noproxy '*' --cacert authority --cert certificate --key key --json '{report}' {url}");
    lab.exec_on("s1", &["sh", "-c", &format!("cd {}; while sleep 0.2; do {curl}; done", lab.files().display())]).start()
}

#[test]
#[ignore = "long: joins 250 servers and places 8,000 instances"]
fn a_container_in_a_large_cluster_gets_the_names_that_it_asks_for() {
    let lab = &Lab::with_tiny(1);
    let [_, asked, removed, _] = ["client", "asked", "removed", "unasked"].map(|name| {
        run_httpd(lab, name, &[]);
        lab.container(name).address.unwrap()
    });
    let resolver = format!("@{}", lab.resolver("s1"));
    let look_up = |name: &str| {
        let out = lab.roost(&["exec", "client", "--", "/bin/nslookup", "-type=a", &format!("{name}.internal")]);
        out.stdout + &out.stderr
    };
    let _reports = join_mock_servers(lab);
    eventually(TIMEOUT, "m1 is alive", || lab.server_views().iter().filter(|one| one.liveness == Liveness::Alive).count() == 2);
    let job = format!("addjob tiny {MOCK_INSTANCES} --name filler --require mock=yes --healthy-deadline 1h --detach -- sleep 1");
    lab.ok(&job.split(' ').collect::<Vec<_>>());

    // Only a partial table mentions a name that does not exist.
    let journal = lab.server_dir("s1").join("lib/agent/ledger/assignment.journal");
    eventually(TIMEOUT, "the manager answers for a missing name", || {
        look_up("no-such-name").contains("NXDOMAIN") && fs::read_to_string(&journal).unwrap().contains("no-such-name")
    });
    for (name, address) in [("asked", asked), ("removed", removed)] {
        let answer = look_up(name);
        assert!(answer.contains(&address.to_string()), "the first query waits for the name: {answer}");
    }
    // The command may wait for m1, which acknowledges nothing.
    let _removal = lab.command(&["rm", "-f", "removed"]).start();
    eventually(TIMEOUT, "a requested name is kept current", || look_up("removed").contains("NXDOMAIN"));

    let daemon = lab.roost_process("s1", "daemon").unwrap();
    daemon.signal(Signal::SIGSTOP);
    lab.roost_process("s1", "manager").unwrap().signal(Signal::SIGKILL);
    assert_eq!(lab.dig("s1", "asked.internal"), [asked]);
    let answer = lab.exec_on("s1", &["dig", &resolver, "unasked.internal"]).run();
    daemon.signal(Signal::SIGCONT);
    assert!(answer.stdout.contains("SERVFAIL"), "{answer}");
}
