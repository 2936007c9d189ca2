//! A manager starts while the agent of a server with running instances does not report.

use super::fixtures::*;
use api::{assignment::Route, path};
use http::Method;
use serde_json::json;
use sim::{Cluster, IMAGE};
use std::net::Ipv4Addr;

/// The server whose agent is late. It is not a manager.
const LATE: usize = 4;
/// The server whose names and routes the tests read.
const CLIENT: usize = 5;

/// Adds a job with a published port, whose only instance is on the late server.
async fn add_shop(cluster: &Cluster) {
    let main = json!({ "name": "main", "image": { "name": IMAGE } });
    let job = json!({
        "base": IMAGE, "name": "shop", "count": 1,
        "template": { "containers": [main], "publish": [{ "host": 8000, "container": 80 }] },
        "placement": { "servers": [format!("s{LATE}")] },
    });
    cluster.send(Method::POST, path::JOBS, job).await.unwrap();
    converge(cluster).await;
    cluster.advance(SECOND).await;
}

/// Returns the job's addresses in DNS and the targets of its port, as another server has them.
fn backends(cluster: &Cluster) -> (Vec<Ipv4Addr>, Vec<Ipv4Addr>) {
    let fakes = &cluster.server(CLIENT).fakes;
    let routes: Vec<Route> = fakes.network.dataplane().unwrap().routes;
    let targets = routes.iter().filter(|route| route.port == 8000).flat_map(|route| &route.targets);
    (fakes.names().names.get("shop").cloned().unwrap_or_default(), targets.map(|one| *one.address.ip()).collect())
}

/// Stops the late server's agent, lets `restart` bring a new manager, and checks that the instance keeps its traffic for 20 s.
async fn assert_traffic_stays(cluster: &Cluster, restart: impl AsyncFnOnce()) {
    add_shop(cluster).await;
    let before = backends(cluster);
    assert_eq!((before.0.len(), &before.0), (1, &before.1));
    cluster.server(LATE).agent.stop();
    restart().await;
    for _ in 0..200 {
        cluster.advance(SECOND / 10).await;
        assert_eq!(backends(cluster), before);
    }
    assert_eq!(agent_epoch(cluster, CLIENT).await, cluster.epoch(), "the other servers do not wait for the late one");
}

#[test]
fn instances_keep_their_traffic_after_a_takeover_until_their_server_is_lost() {
    sim::test_with_managers(5, 3, async |cluster| {
        assert_traffic_stays(cluster, async || {
            let former = cluster.leader();
            cluster.server(former).manager.stop();
            wait_for_takeover(cluster, former).await;
        })
        .await;
        cluster.advance(20 * SECOND).await;
        assert_eq!(backends(cluster), (vec![], vec![]));
    });
}

#[test]
fn instances_keep_their_traffic_after_a_restart_of_the_manager_and_the_first_report() {
    sim::test(5, async |cluster| {
        assert_traffic_stays(cluster, async || {
            cluster.manager.stop();
            cluster.advance(SECOND).await;
            cluster.manager.start();
        })
        .await;
        let before = backends(cluster);
        cluster.server(LATE).agent.start();
        for _ in 0..3_000 {
            cluster.advance(SECOND / 200).await;
            assert_eq!(backends(cluster), before);
        }
    });
}
