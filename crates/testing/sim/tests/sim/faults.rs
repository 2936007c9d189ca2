//! Tests of single faults on the in-process cluster.

use api::{Kind, path};
use http::Method;
use serde_json::{Value, json};
use sim::{Cluster, IMAGE, KillPoint, scenario::convergence};
use std::time::Duration;

pub async fn add_job(cluster: &Cluster, name: &str, count: u32) -> api::Result<Value> {
    let template = json!({ "containers": [{ "name": "main", "image": { "name": IMAGE } }] });
    cluster.send(Method::POST, path::JOBS, json!({ "base": IMAGE, "name": name, "count": count, "template": template })).await
}

pub async fn converge(cluster: &Cluster) {
    cluster.wait_until(async || convergence::check(cluster).await).await.unwrap();
}

/// Returns the process ids of the running pods of each server.
pub fn pids(cluster: &Cluster) -> Vec<Vec<u32>> {
    let running =
        |server: &sim::cluster::Server| server.fakes.runtime.pods().values().filter_map(|(_, status)| status.pid).collect();
    cluster.servers.iter().map(running).collect()
}

#[test]
fn pods_keep_running_while_the_manager_and_the_agents_restart() {
    sim::test(3, async |cluster| {
        add_job(cluster, "web", 3).await.unwrap();
        converge(cluster).await;
        let before = pids(cluster);
        cluster.manager.stop();
        cluster.servers.iter().for_each(|server| server.agent.crash());
        cluster.advance(Duration::from_secs(60)).await;
        assert_eq!(cluster.get(path::JOBS).await.unwrap_err().kind, Kind::Unreachable);
        cluster.manager.start();
        converge(cluster).await;
        assert_eq!((before.concat().len(), pids(cluster)), (3, before));
    });
}

#[test]
fn the_instances_of_a_server_without_power_move_to_the_others() {
    sim::test(3, async |cluster| {
        add_job(cluster, "web", 3).await.unwrap();
        converge(cluster).await;
        assert_eq!(pids(cluster)[2].len(), 1);
        cluster.server(3).power_off();
        cluster.advance(Duration::from_secs(30)).await;
        assert_eq!(pids(cluster)[..2].concat().len(), 3);
        cluster.server(3).power_on();
        converge(cluster).await;
    });
}

#[test]
fn an_orderly_reboot_withdraws_the_instances_first_and_brings_everything_back() {
    sim::test(2, async |cluster| {
        add_job(cluster, "web", 2).await.unwrap();
        let template = json!({ "containers": [{ "name": "main", "image": { "name": IMAGE }, "restart": "no" }] });
        let spec = json!({ "name": "plain", "server": "s2", "template": template, "power": "on", "created": 0 });
        cluster.send(Method::POST, path::CONTAINERS, json!({ "spec": spec })).await.unwrap();
        converge(cluster).await;
        let server = cluster.server(2);
        let backends = || cluster.server(1).fakes.names().names.get("web").map_or(0, |addresses| addresses.len());
        assert_eq!((backends(), pids(cluster)[1].len()), (2, 2));
        let (is_complete, ()) = tokio::join!(server.shut_down(), async {
            tokio::time::sleep(Duration::from_secs(1)).await;
            assert_eq!((backends(), pids(cluster)[1].len()), (1, 2), "the instance runs on after its name is gone");
        });
        assert!(is_complete && server.fakes.runtime.faults.count("stop") == 2);
        cluster.advance(Duration::from_secs(30)).await;
        server.power_on();
        converge(cluster).await;
        assert_eq!(pids(cluster).concat().len(), 3);
    });
}

#[test]
fn a_server_that_is_shutting_down_gets_no_instance_until_it_is_back() {
    sim::test(2, async |cluster| {
        add_job(cluster, "web", 2).await.unwrap();
        converge(cluster).await;
        let server = cluster.server(2);
        tokio::join!(server.shut_down(), async {
            tokio::time::sleep(Duration::from_millis(200)).await;
            add_job(cluster, "late", 4).await.unwrap();
            tokio::time::sleep(Duration::from_millis(800)).await;
            assert_eq!(pids(cluster).iter().map(Vec::len).collect::<Vec<_>>(), [5, 1]);
        });
        server.power_on();
        converge(cluster).await;
        add_job(cluster, "after", 2).await.unwrap();
        converge(cluster).await;
        assert_eq!(pids(cluster).iter().map(Vec::len).collect::<Vec<_>>(), [6, 2]);
    });
}

#[test]
fn an_isolated_holder_stops_writing_before_its_volume_fails_over() {
    sim::test(2, async |cluster| {
        let volume = json!({ "name": "data", "server": "s2", "settings": { "copies": 2 } });
        cluster.send(Method::POST, path::VOLUMES, volume).await.unwrap();
        let mounts = json!([{ "source": "data", "target": "/data" }]);
        let template =
            json!({ "containers": [{ "name": "main", "image": { "name": IMAGE }, "restart": "always", "mounts": mounts }] });
        let spec = json!({ "name": "db", "template": template, "power": "on", "created": 0 });
        cluster.send(Method::POST, path::CONTAINERS, json!({ "spec": spec })).await.unwrap();
        cluster.advance(Duration::from_secs(60)).await;
        let counts = || pids(cluster).iter().map(Vec::len).collect::<Vec<_>>();
        assert_eq!(counts(), [0, 1]);
        cluster.set_isolated(2, true);
        cluster.advance(Duration::from_secs(30)).await;
        assert_eq!(counts(), [1, 0]);
        assert_eq!(std::fs::read_to_string(cluster.server(1).layout.volumes().join("data/data")).unwrap(), "data");
        cluster.set_isolated(2, false);
        converge(cluster).await;
    });
}

#[test]
fn a_volume_fails_over_only_when_its_container_can_run_beside_the_copy() {
    sim::test(2, async |cluster| {
        let volume = json!({ "name": "data", "server": "s2", "settings": { "copies": 2 } });
        cluster.send(Method::POST, path::VOLUMES, volume).await.unwrap();
        for (name, server, mounts) in [("db", "s2", json!([{ "source": "data", "target": "/data" }])), ("other", "s1", json!([]))]
        {
            let main = json!({ "name": "main", "image": { "name": IMAGE }, "restart": "always", "mounts": mounts });
            let template = json!({ "containers": [main], "publish": [{ "container": 80, "host": 8000 }] });
            let spec = json!({ "name": name, "server": server, "template": template, "power": "on", "created": 0 });
            cluster.send(Method::POST, path::CONTAINERS, json!({ "spec": spec })).await.unwrap();
        }
        let holder = || cluster.store.get::<Value>("volume/data").unwrap()["holder"].clone();
        cluster.advance(Duration::from_secs(60)).await;
        cluster.set_isolated(2, true);
        cluster.advance(Duration::from_secs(40)).await;
        let details = cluster.get("/v1/volumes/data").await.unwrap().to_string();
        assert!(
            details.contains("nothing that mounts it can run on s1") && details.contains("port 8000 taken by other"),
            "{details}"
        );
        cluster.set_isolated(2, false);
        converge(cluster).await;
        assert_eq!(holder(), "s2");

        cluster.advance(Duration::from_secs(60)).await;
        cluster.set_isolated(2, true);
        cluster.advance(Duration::from_secs(40)).await;
        cluster.send(Method::DELETE, "/v1/containers/other?force=true", json!(null)).await.unwrap();
        cluster.advance(Duration::from_secs(40)).await;
        assert_eq!((holder(), pids(cluster)[0].len()), (json!("s1"), 1));
    });
}

#[test]
fn a_change_is_stored_only_if_the_manager_dies_after_its_commit() {
    sim::test(1, async |cluster| {
        for (name, point, is_stored) in [("early", KillPoint::Before, false), ("late", KillPoint::After, true)] {
            cluster.store.kill_manager_at(1, point);
            assert_eq!(add_job(cluster, name, 1).await.unwrap_err().kind, Kind::Unreachable);
            converge(cluster).await;
            assert_eq!(cluster.get(&format!("{}/{name}", path::JOBS)).await.is_ok(), is_stored, "{name}");
        }
    });
}

#[test]
fn a_full_disk_refuses_changes_until_it_is_freed() {
    sim::test(1, async |cluster| {
        cluster.server(1).machine.set_disk_full(true);
        assert_eq!(add_job(cluster, "web", 1).await.unwrap_err().message, "the cluster's store failed");
        cluster.advance(Duration::from_secs(2)).await;
        cluster.server(1).machine.set_disk_full(false);
        converge(cluster).await;
        assert_eq!(cluster.get(path::JOBS).await.unwrap(), json!([]));
        add_job(cluster, "web", 1).await.unwrap();
    });
}

#[test]
fn a_token_has_the_rights_of_its_role() {
    sim::test(1, async |cluster| {
        let reader = cluster.client_with_token(json!({ "role": "read" })).await.unwrap();
        assert_eq!(reader.get::<Value>(path::JOBS).await.unwrap(), json!([]));
        let refused = reader.send::<_, Value>(Method::POST, path::JOBS, &json!({ "base": IMAGE, "count": 1 })).await;
        assert_eq!(refused.unwrap_err().kind, Kind::NotAllowed);
    });
}

#[test]
fn a_start_that_a_lost_server_has_missed_takes_effect_after_the_fail_over() {
    for (policy, action) in [("always", "start"), ("no", "restart")] {
        sim::test(2, async move |cluster| {
            let volume = json!({ "name": "data", "server": "s2", "settings": { "copies": 2 } });
            cluster.send(Method::POST, path::VOLUMES, volume).await.unwrap();
            let mounts = json!([{ "source": "data", "target": "/data" }]);
            let container = json!({ "name": "main", "image": { "name": IMAGE }, "restart": policy, "mounts": mounts });
            let spec = json!({ "name": "db", "template": { "containers": [container] }, "power": "on", "created": 0 });
            cluster.send(Method::POST, path::CONTAINERS, json!({ "spec": spec })).await.unwrap();
            cluster.advance(Duration::from_secs(60)).await;
            cluster.send(Method::POST, "/v1/containers/db/stop", json!(null)).await.unwrap();
            cluster.advance(Duration::from_secs(5)).await;
            cluster.set_isolated(2, true);
            cluster.send(Method::POST, &format!("/v1/containers/db/{action}"), json!(null)).await.unwrap();
            cluster.advance(Duration::from_secs(30)).await;
            assert_eq!(pids(cluster).iter().map(Vec::len).collect::<Vec<_>>(), [1, 0], "{action}");
        });
    }
}
