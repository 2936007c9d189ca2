//! Tests that a client needs nothing but `curl`, because the defaults and the long work belong to the manager.

use super::fixture::{Cluster, MANAGERS, TIMEOUT, others};
use lab::{command_line::words, eventually, eventually_some};
use nix::sys::signal::Signal;
use serde_json::{Value, json};

/// Sends a GET, or a POST if there is a body. Returns the body of the response, also if it is an error.
fn curl(cluster: &Cluster, server: &str, path: &str, body: Option<Value>) -> Value {
    let data = if body.is_some() { "--json @-" } else { "" };
    let line = format!("curl -sS --max-time 20 --unix-socket /run/roost/api.sock {data} http://roost/v1/{path}");
    let out = cluster.lab.exec_on(server, &words(&line)).stdin(body.map(|body| body.to_string()).unwrap_or_default()).run();
    serde_json::from_str(&out.stdout).unwrap_or_default()
}

#[test]
#[ignore = "long: runs PostgreSQL and HAProxy from packages"]
fn curl_creates_a_database_and_moves_a_balancer_while_the_leader_is_killed() {
    let cluster = &Cluster::up(3);
    let lab = &cluster.lab;
    lab.import_app_image("postgresql");
    lab.import_app_image("haproxy");
    cluster.add_site("3 -s spread");
    let leader = cluster.leader(&MANAGERS);
    let [from, to] = others(leader);
    let post = |path: &str, body: Value| curl(cluster, from, path, Some(body));

    let spec =
        json!({ "engine": "postgresql", "server": from, "databases": ["shop"], "users": { "ann": { "databases": ["shop"] } } });
    let created = post("dbs", spec);
    assert_eq!(created["name"], "postgresql1", "{created}");
    let password = post("dbs/postgresql1/passwords", json!({}))["ann"].as_str().unwrap().to_owned();
    let address = eventually_some(TIMEOUT, "the database has an address", || lab.container("postgresql1").address);
    let query = format!("env PGPASSWORD={password} PGCONNECT_TIMEOUT=3 psql -XqAtw -h {address} -U ann -c select(42) shop");
    eventually(TIMEOUT, "the generated password is accepted", || cluster.exec(from, &query).text() == "42");

    let created = post(
        "lbs",
        json!({ "servers": [from], "port": 80, "publish": [{ "host": 8000, "container": 80 }], "backends": ["job:site:80"] }),
    );
    assert_eq!(created["name"], "haproxy1", "{created}");
    cluster.wait_for_page(from, 8000);
    // The move cannot finish before the kill, because the agent of the target is paused.
    let agent = lab.roost_process(to, "agent").unwrap();
    agent.signal(Signal::SIGSTOP);
    let moved = post("lbs/haproxy1/move", json!({ "servers": [to] }));
    cluster.signal(leader, Signal::SIGKILL);
    agent.signal(Signal::SIGCONT);

    let operation = format!("operations/{}", moved["operation"].as_str().unwrap_or_else(|| panic!("{moved}")));
    eventually(TIMEOUT * 2, "the move succeeds", || curl(cluster, from, &operation, None)["state"] == "succeeded");
    cluster.wait_for_page(to, 8000);
    eventually(TIMEOUT, "only the target runs the balancer", || {
        let proxies = lab.containers().into_iter().filter(|one| one.name.starts_with("haproxy1"));
        proxies.filter_map(|one| one.server).map(|server| server.to_string()).eq([to])
    });
}
