//! Tests of `roost rebalance` under load, and of `roost drill` against the real loss of a server.

use api::{drill::DrillReport, report::Phase};
use lab::{Lab, OUTSIDE, Requests, command_line::ok, eventually};
use std::{collections::BTreeMap, net::SocketAddr, time::Duration};

/// A generous timeout for any step on a loaded machine.
const TIMEOUT: Duration = Duration::from_secs(40);

/// A shell script that runs a web server and exits immediately on SIGTERM.
const SERVE: &str = "trap 'exit 0' TERM; httpd -f -p 80 -h /www & wait";

#[test]
fn a_rebalance_evens_out_a_job_under_load_after_a_server_joins() {
    let lab = Lab::with_tiny(3);
    lab.command_on("s3", &["leave", "-y"]).run().assert_code(0);
    lab.ok(&["job", "add", "tiny", "6", "--name", "web", "-p", "8080:80", "--health-http", "80/", "--", "/bin/sh", "-c", SERVE]);
    lab.command_on("s3", &["join", lab.ok(&["token", "create"]).text(), "--name", "s3"]).run().assert_code(0);
    let counts = || ["s1", "s2", "s3"].map(|server| lab.instances_on("web", server).len());
    assert_eq!(counts(), [3, 3, 0]);

    let targets: Vec<SocketAddr> = ["s1", "s2", "s3"].iter().map(|server| (lab.address(server), 8080).into()).collect();
    let netns = lab.netns(OUTSIDE);
    for target in &targets {
        let answers = |_| netns.run(|| lab::Client::get(*target)).is_ok();
        eventually(TIMEOUT, "every instance answers through this server", || (0..6).all(answers));
    }
    let load = Requests::start(&netns, targets);
    lab.roost(&["rebalance", "--dry-run"]).assert_code(2);
    assert_eq!(ok(&lab, "rebalance").stdout.lines().count(), 2);
    assert_eq!(counts(), [2, 2, 2]);

    let ids = || lab.job("web").instances.iter().map(|one| one.id).collect::<Vec<_>>();
    let before = ids();
    assert_eq!(ok(&lab, "rebalance").text(), "no instance has to move");
    assert_eq!(ids(), before);
    load.stop().assert_none_lost(100);
}

/// Returns the server of each instance that runs.
fn running(lab: &Lab) -> BTreeMap<String, String> {
    let all = lab.containers().into_iter().filter(|one| one.phase == Some(Phase::Running) && !one.is_server_lost());
    all.map(|one| (one.name, one.server.unwrap().to_string())).collect()
}

#[test]
fn a_drill_predicts_which_instances_return_after_a_server_is_killed() {
    let lab = Lab::with_tiny(3);
    ok(&lab, "volume add copied --server s3 --copies 2 --lease 3s");
    for line in [
        "job add tiny 6 --name web",
        "job add tiny 3 --name apart -r 1",
        "job add tiny 3 --name store -v own:/data",
        "run -d s3:lone tiny",
        "run -d ledger tiny -v copied:/data",
        "job add tiny 3 --name follower --after lone",
    ] {
        ok(&lab, &format!("{line} --stop-timeout 0 -- /bin/sleep 600"));
    }
    let drill = || lab.get::<DrillReport>(&["drill", "s3"]);
    eventually(TIMEOUT, "the volume has its copy", || drill().returning.iter().any(|one| one.name == "ledger"));
    let (mut expected, report) = (running(&lab), drill());
    assert_eq!((report.returning.len(), report.lost.len()), (3, 4), "{report:#?}");
    report.lost.iter().for_each(|one| assert_eq!(expected.remove(&one.name).as_deref(), Some("s3")));
    expected.extend(report.returning.iter().map(|one| (one.name.clone(), one.to.to_string())));

    lab.sandbox(&["kill", "s3"]).run().assert_code(0);
    eventually(TIMEOUT, "the last instance has returned", || running(&lab).get("ledger").is_some_and(|server| server != "s3"));
    assert_eq!(running(&lab), expected, "{report:#?}");
}
