//! Tests fleets with the simulated cloud. `s1` has 16 cores, a `small` machine 8 and a `large` one 16.

mod faulty;

use crate::commands::harness::{Lab, TIMEOUT, advance, block_on, eventually, fails, ok, with_tiny, words};
use api::resource::fleet::{FleetStatus, Phase};
use sim::cluster::CloudFaults;
use std::{fs, time::Duration};

const ADD: &str = "fleet add burst --provider cloud --max 3 --kind small --up-after 1s --down-after 3s";

fn status(lab: &Lab) -> FleetStatus {
    lab.get(&["fleet", "show", "burst"])
}

/// Waits until the fleet and the cloud have exactly this many machines, and all of them run.
#[track_caller]
fn wait_for_size(lab: &Lab, size: usize) {
    eventually(TIMEOUT * 2, &format!("the fleet has {size} servers"), || {
        let servers = status(lab).servers;
        servers.len() == size
            && lab.cluster.cloud.machines().len() == size
            && servers.iter().all(|one| one.phase == Phase::Running)
    });
}

fn events(lab: &Lab) -> String {
    ok(lab, "events").stdout
}

#[test]
fn a_job_that_needs_servers_waits_for_them_and_they_go_afterwards() {
    with_tiny(1, |lab| {
        fails(lab, "job add tiny 4 --name web --cpus 6", 6, "cannot place 2 of 4");
        ok(lab, &format!("{ADD} --server-label zone=b"));
        fails(lab, "job add tiny 6 --name web --cpus 6", 6, "cannot place 4 of 6");
        for line in ["job add tiny 4 --name web --cpus 6", "job scale web 4"] {
            ok(lab, line);
            assert_eq!(lab.job("web").healthy, 4);
            let mut numbers = Vec::new();
            for server in lab.server_views().into_iter().filter(|server| !server.spec.manager) {
                assert_eq!((&*server.spec.labels["roost-fleet"], &*server.spec.labels["zone"]), ("burst", "b"));
                numbers.push(server.spec.number);
            }
            numbers.sort_unstable();
            assert_eq!(numbers, [2, 3], "the numbers of deleted machines are reused");
            advance(Duration::from_secs(5));
            let shown = ok(lab, "fleet show burst").stdout;
            assert_eq!(shown.matches("has no room on the servers that stay").count(), 2, "{shown}");
            assert!(ok(lab, "metrics").stdout.contains(r#"roost_fleet_servers{name="burst",state="running"} 2"#));
            ok(lab, "job scale web 2");
            wait_for_size(lab, 0);
            assert_eq!((lab.job("web").healthy, lab.server_views().len()), (2, 1));
        }
        assert_eq!(lab.json(&["token", "list"]), serde_json::json!([]));
        let events = events(lab);
        assert!(
            events.contains("of the kind small: 2 instances have no room") && events.contains("it is not needed"),
            "{events}"
        );
    });
}

#[test]
fn one_stack_can_have_a_fleet_and_a_job_that_needs_it() {
    with_tiny(1, |lab| {
        let text = "stack: shop\nfleets:\n  burst: {provider: cloud, max: 2, up_after: 1s}\n\
                    jobs:\n  web: {image: tiny, count: 2, placement: {require: {roost-fleet: burst}, per_server: 1}}\n";
        let path = lab.files().join("stack.yaml");
        fs::write(&path, text).unwrap();
        ok(lab, &format!("apply -y -f {}", path.display()));
        assert_eq!((lab.job("web").healthy, lab.cluster.cloud.machines().len()), (2, 2));
        ok(lab, "stack delete shop -y");
        eventually(TIMEOUT, "the machines are gone", || lab.cluster.cloud.machines().is_empty());
        eventually(TIMEOUT, "the fleet is forgotten", || ok(lab, "fleet list -q").stdout.is_empty());
    });
}

#[test]
fn a_deleted_fleet_keeps_a_server_with_data_and_says_so() {
    with_tiny(1, |lab| {
        ok(lab, &format!("{ADD} --min 2"));
        wait_for_size(lab, 2);
        let server = status(lab).servers[0].name.clone();
        ok(lab, &format!("run -d --name notes --server {server} -v data:/data tiny"));
        fails(lab, "fleet delete burst", 4, "it has the container notes");
        assert_eq!(lab.cluster.cloud.machines().len(), 1);
        ok(lab, "rm -f notes");
        advance(TIMEOUT);
        fails(lab, "fleet delete burst", 4, "the data of volume data");
        fails(lab, &format!("server delete {server}"), 4, "would delete the machine");
        assert!(ok(lab, "fleet list").stdout.contains("deleting"));
        ok(lab, "volume delete data");
        eventually(TIMEOUT, "the last machine is gone", || lab.cluster.cloud.machines().is_empty());
        eventually(TIMEOUT, "the fleet is forgotten", || lab.roost(&words("fleet show burst")).code == 3);
    });
}

#[test]
fn a_fleet_can_be_paused_and_can_leave_its_servers_behind() {
    with_tiny(1, |lab| {
        ok(lab, &format!("{ADD} --min 1"));
        wait_for_size(lab, 1);
        ok(lab, "fleet set burst --min 0 --pause");
        advance(TIMEOUT);
        fails(lab, "fleet delete burst", 4, "is paused");
        let refused = block_on(lab.cluster.send(http::Method::DELETE, "/v1/fleets/burst", serde_json::Value::Null));
        assert!(refused.unwrap_err().message.contains("is paused"));
        let out = ok(lab, "fleet delete burst --keep-servers");
        assert!(out.stderr.contains("Roost will not delete it"), "{out}");
        ok(lab, ADD);
        advance(TIMEOUT);
        assert_eq!((lab.server_views().len(), lab.cluster.cloud.machines().len(), status(lab).servers.len()), (2, 1, 0));
    });
}

#[test]
fn a_released_machine_outlives_its_server_and_a_later_fleet() {
    with_tiny(1, |lab| {
        ok(lab, &format!("{ADD} --min 1"));
        wait_for_size(lab, 1);
        let server = status(lab).servers[0].name.clone();
        ok(lab, "fleet delete burst --keep-servers");
        ok(lab, &format!("server delete {server}"));
        ok(lab, ADD);
        advance(TIMEOUT);
        ok(lab, "fleet delete burst");
        eventually(TIMEOUT, "the fleet is forgotten", || ok(lab, "fleet list -q").stdout.is_empty());
        assert_eq!((lab.server_views().len(), lab.cluster.cloud.machines().len()), (1, 1));
    });
}

#[test]
fn a_sold_out_kind_backs_off_and_a_vanished_machine_is_replaced() {
    with_tiny(1, |lab| {
        let cloud = &lab.cluster.cloud;
        cloud.faults.set(CloudFaults { sold_out: Some("small"), ..CloudFaults::default() });
        ok(lab, &format!("{ADD} --min 1"));
        advance(Duration::from_secs(40));
        let times: Vec<Duration> = cloud.requests().into_iter().map(|(_, at)| at).collect();
        let pauses: Vec<u64> = times.windows(2).map(|pair| (pair[1] - pair[0]).as_secs()).collect();
        assert!(pauses.len() == 4 && pauses.iter().zip([2, 4, 8, 16]).all(|(pause, least)| *pause >= least), "{pauses:?}");
        assert!(ok(lab, "fleet list").stdout.contains("limited") && events(lab).contains("create: the quota is used up"));
        ok(lab, "fleet set burst --kind small --kind large");
        wait_for_size(lab, 1);
        let first = cloud.machines()[0].listed.clone();
        assert_eq!(first.kind, "large");
        cloud.destroy(&first.id);
        wait_for_size(lab, 1);
        assert!(lab.server_views().iter().all(|server| server.spec.name.as_str() != first.name));
    });
}

#[test]
fn a_call_that_hangs_ends_and_a_stranger_with_the_label_is_deleted() {
    with_tiny(1, |lab| {
        let cloud = &lab.cluster.cloud;
        cloud.faults.set(CloudFaults { hangs: 100, ..CloudFaults::default() });
        cloud.add_stranger("stranger");
        ok(lab, &format!("{ADD} --min 1"));
        advance(Duration::from_secs(305));
        assert!(events(lab).contains("create: no answer within 5m"));
        cloud.faults.set(CloudFaults::default());
        ok(lab, "fleet set burst --min 0");
        advance(Duration::from_secs(580));
        assert!(cloud.machines().iter().any(|machine| machine.listed.name == "stranger"));
        wait_for_size(lab, 0);
        assert!(events(lab).contains("deleted the machine stranger"));
    });
}

#[test]
fn invalid_fleets_are_refused() {
    with_tiny(1, |lab| {
        fails(lab, "fleet add a --provider missing --max 1", 1, "the provider missing cannot be used");
        fails(lab, "fleet add a --provider cloud --max 1 --kind huge", 2, "use one of: small, large");
        fails(lab, "fleet add a --provider cloud --max 1 --network private", 2, "cannot attach");
        fails(lab, "fleet add a --provider cloud --min 2 --max 1", 2, "above the maximum");
        fails(lab, "fleet add a --provider spare --max 1", 2, "needs at least 1 machines");
        fails(lab, &format!("fleet add {} --provider cloud --max 1", "a".repeat(57)), 2, "too long");
        lab.roost(&words(&format!("{ADD} --min 1 --dry-run"))).assert_code(2);
        assert_eq!(ok(lab, "fleet list -q").stdout, "");
        ok(lab, &format!("{ADD} --min 1"));
        wait_for_size(lab, 1);
        fails(lab, ADD, 4, "burst");
        lab.cluster.cloud.faults.set(CloudFaults { fails: 100, ..CloudFaults::default() });
        ok(lab, "fleet delete burst --detach");
        fails(lab, "fleet add burst --provider other --max 1", 4, "still has machines of the provider cloud");
        fails(lab, "fleet delete burst --timeout 5s", 6, "the API is down");
    });
}

#[test]
fn the_servers_of_a_fleet_can_be_workers_with_its_labels() {
    with_tiny(1, |lab| {
        ok(lab, &format!("{ADD} --min 1 --rights worker --server-label zone=b"));
        wait_for_size(lab, 1);
        ok(lab, "job add tiny 1 --name web --require zone=b --require roost-fleet=burst");
        assert!(lab.server_views().iter().all(|server| server.spec.worker != server.spec.manager));
    });
}
