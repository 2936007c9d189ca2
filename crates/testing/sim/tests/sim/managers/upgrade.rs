//! Upgrades of Roost itself.

use super::fixtures::*;
use api::{
    FORMAT_VERSION, Kind, Result,
    cluster::upgrade::{
        BINARIES, BinaryFacts, ClusterUpgrade, ClusterUpgradeRequest as Request, ClusterUpgradeStatus, PATH, ServerProgress,
    },
    view::ChangeSummary,
};
use serde_json::{Value, json};
use sim::Cluster;
use std::io::Cursor;

/// The architecture that the managers do not have, and its number in an ELF header.
const FOREIGN: (&str, u8) = if cfg!(target_arch = "aarch64") { ("x86_64", 62) } else { ("aarch64", 183) };

fn version(text: &str) -> BinaryFacts {
    BinaryFacts { version: text.to_owned(), ..BinaryFacts::own() }
}

async fn request(cluster: &Cluster, request: Request) -> Result<ChangeSummary> {
    cluster.client(cluster.leader()).post(PATH, &request).await
}

/// Uploads a binary whose digest repeats `digit`, and starts the upgrade.
async fn start(cluster: &Cluster, digit: &str, facts: BinaryFacts) -> Result<ChangeSummary> {
    let (digest, content) = (digit.repeat(64), Cursor::new(serde_json::to_vec(&facts).unwrap()));
    cluster.client(cluster.leader()).put_stream(&format!("{BINARIES}/{digest}"), content).await?;
    request(cluster, Request::Start { digest }).await
}

async fn upload_foreign(cluster: &Cluster, digit: &str, text: &str) -> Result<()> {
    let mut content = b"\x7fELF".to_vec();
    content.resize(18, 0);
    content.extend([FOREIGN.1, 0]);
    content.extend(serde_json::to_vec(&BinaryFacts { arch: FOREIGN.0.to_owned(), ..version(text) }).unwrap());
    cluster.client(cluster.leader()).put_stream(&format!("{BINARIES}/{}", digit.repeat(64)), Cursor::new(content)).await
}

async fn start_both(cluster: &Cluster, first: &str, second: &str) -> Result<ChangeSummary> {
    let route = format!("{PATH}?also={}", second.repeat(64));
    cluster.client(cluster.leader()).post(&route, &Request::Start { digest: first.repeat(64) }).await
}

async fn status(cluster: &Cluster) -> Result<ClusterUpgradeStatus> {
    cluster.client(cluster.leader()).get(PATH).await
}

async fn wait_for_end(cluster: &Cluster) -> ClusterUpgrade {
    let ended = async || status(cluster).await.and_then(|now| require(now.pending.is_none(), "the upgrade ends").map(|()| now));
    cluster.wait_until(ended).await.unwrap().upgrade.unwrap()
}

fn upgraded(cluster: &Cluster) -> usize {
    cluster.servers.iter().filter(|server| server.binaries.running().facts != BinaryFacts::own()).count()
}

#[test]
fn an_upgrade_that_stops_after_one_of_three_managers_can_go_back() {
    sim::test_with_managers(4, 3, async |cluster| {
        add_job(cluster, "web", 4).await;
        let (before, [leader, a, b]) = (pods(cluster), roles(cluster));
        let second = format!("s{}", a.max(b));
        start(cluster, "1", version(&format!("fails on {second}"))).await.unwrap();
        assert_eq!(wait_for_end(cluster).await.failure().unwrap().0.as_str(), second);
        assert_eq!(upgraded(cluster), 1);
        wait_for_write(cluster, leader).await;
        assert_refused(request(cluster, Request::Confirm).await, Kind::Conflict, "is not upgraded");
        request(cluster, Request::Rollback).await.unwrap();
        assert_eq!(wait_for_end(cluster).await.failure(), None);
        converge_all(cluster).await;
        assert_eq!((upgraded(cluster), pods(cluster)), (0, before));
    });
}

#[test]
fn another_leader_continues_once_the_quorum_allows_it() {
    sim::test_with_managers(4, 3, async |cluster| {
        let leader = cluster.leader();
        start(cluster, "1", version("2")).await.unwrap();
        cluster.wait_until(async || require(upgraded(cluster) == 1, "one is upgraded")).await.unwrap();
        cluster.server(leader).power_off();
        wait_for_takeover(cluster, leader).await;
        cluster.advance(40 * SECOND).await;
        assert!(status(cluster).await.unwrap().pending.unwrap().contains("quorum"));
        assert_eq!(upgraded(cluster), 1);
        cluster.server(leader).power_on();
        assert_eq!(wait_for_end(cluster).await.failure(), None);
        assert_eq!(upgraded(cluster), 4);
    });
}

#[test]
fn a_server_with_the_old_version_is_promoted_during_an_upgrade() {
    sim::test_with_managers(4, 3, async |cluster| {
        start(cluster, "1", version("2")).await.unwrap();
        cluster.wait_until(async || require(upgraded(cluster) == 1, "one is upgraded")).await.unwrap();
        cluster.set_role(4, MANAGER).await.unwrap();
        assert_eq!(wait_for_end(cluster).await.failure(), None);
        assert_eq!((upgraded(cluster), etcd(cluster).voters()), (4, 4));
    });
}

#[test]
fn one_manager_upgrades_itself_and_an_offline_server_follows_later() {
    sim::test(3, async |cluster| {
        assert_refused(request(cluster, Request::Rollback).await, Kind::Conflict, "no upgrade");
        let old = BinaryFacts { oldest_format: 1, newest_format: FORMAT_VERSION - 1, ..version("1") };
        assert_refused(start(cluster, "1", old).await, Kind::Conflict, "the store has format");
        cluster.server(2).power_off();
        start(cluster, "2", version("2")).await.unwrap();
        assert_eq!((wait_for_end(cluster).await.finished, upgraded(cluster)), (None, 2));
        assert_refused(start(cluster, "3", version("3")).await, Kind::Conflict, "is not confirmed");
        request(cluster, Request::Confirm).await.unwrap();
        assert_refused(request(cluster, Request::Rollback).await, Kind::Conflict, "is confirmed");
        cluster.server(2).power_on();
        cluster.wait_until(async || require(upgraded(cluster) == 3, "all are upgraded")).await.unwrap();
    });
}

#[test]
fn an_earlier_release_is_refused_while_it_cannot_read_an_object() {
    sim::test(1, async |cluster| {
        let client = cluster.client(cluster.leader());
        let _: Value = client.put("/v1/networks/back", &json!({"internal": true})).await.unwrap();
        assert_refused(start(cluster, "1", version("0.1.0")).await, Kind::Conflict, "these objects: network back (internal)");
        let _: Value = client.delete("/v1/networks/back", &()).await.unwrap();
        start(cluster, "1", version("0.1.0")).await.unwrap();
    });
}

#[test]
fn release_0_2_0_is_accepted_with_an_object_that_only_0_1_0_cannot_read() {
    sim::test(1, async |cluster| {
        let _: Value = cluster.client(cluster.leader()).put("/v1/networks/back", &json!({"internal": true})).await.unwrap();
        start(cluster, "1", version("0.2.0")).await.unwrap();
    });
}

#[test]
fn each_server_gets_the_binary_of_its_architecture_and_goes_back_to_its_own() {
    sim::test_with_managers(3, 3, async |cluster| {
        assert_refused(upload_foreign(cluster, "a", "2").await, Kind::Usage, "no such server");
        let s4 = cluster.join_with_architecture(FOREIGN.0, 4).await.unwrap();
        let s5 = cluster.join_with_architecture(FOREIGN.0, 5).await.unwrap();
        let running = || {
            let servers = cluster.servers.iter().chain([&s4, &s5]);
            servers.filter_map(|server| server.binaries.running().digest.chars().next()).collect::<String>()
        };
        let done = async || wait_for_end(cluster).await.servers.values().filter(|one| **one == ServerProgress::Done).count();

        start(cluster, "1", version("2")).await.unwrap();
        assert_eq!((done().await, running().as_str()), (3, "111ff"));

        for (digit, text) in [("a", "2"), ("b", "2"), ("c", "3")] {
            upload_foreign(cluster, digit, text).await.unwrap();
        }
        assert_refused(request(cluster, Request::Start { digest: "a".repeat(64) }).await, Kind::Usage, "the leader needs");
        assert_refused(start_both(cluster, "1", "0").await, Kind::Usage, "both binaries are for");
        assert_refused(start_both(cluster, "1", "c").await, Kind::Usage, "not the same version");
        assert_refused(start_both(cluster, "1", "d").await, Kind::NotFound, "has not been uploaded");
        start_both(cluster, "1", "a").await.unwrap();
        assert_eq!((done().await, running().as_str()), (5, "111aa"));
        assert_refused(start_both(cluster, "1", "b").await, Kind::Conflict, "is not confirmed");

        request(cluster, Request::Rollback).await.unwrap();
        assert_eq!((done().await, running().as_str()), (5, "000ff"));
        start_both(cluster, "b", "1").await.unwrap();
        assert_eq!((done().await, running().as_str()), (5, "111bb"));
    });
}
