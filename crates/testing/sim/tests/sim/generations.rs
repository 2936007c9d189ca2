//! Tests that no data goes back in time, after a restore, a reverted or cloned disk, or the deletion of a server.

use api::{
    cluster::generations::{ConflictCause, DataConflictView},
    path,
    report::strays::Stray,
};
use http::Method;
use serde_json::{Value, json};
use sim::{
    Cluster, IMAGE,
    scenario::{
        convergence,
        rollback::{Case, Fault, Storage},
    },
};
use std::time::Duration;

const SECOND: Duration = Duration::from_secs(1);
const ALL: [Storage; 4] = [Storage::Database, Storage::Container, Storage::Job, Storage::Replicated];

/// Plays a case, and checks the cause of the conflicts that it leaves and the server with newer data.
fn assert_conflict(case: Case, expected: Option<(ConflictCause, Option<&'static str>)>) {
    sim::test(3, async move |cluster| {
        let conflicts = case.run(cluster).await.unwrap();
        let found = conflicts.iter().map(|view| (view.conflict.cause, view.conflict.newer.as_ref().map(api::Name::as_str)));
        assert_eq!(found.clone().next(), expected, "{case:?}: {conflicts:?}");
        assert!(found.into_iter().all(|one| Some(one) == expected), "{case:?}: {conflicts:?}");
    });
}

#[test]
fn a_lost_promotion_or_move_waits_and_is_repeated() {
    for storage in ALL {
        let case = Case { storage, fault: Fault::RestoredStore, home: 3, moves: true };
        assert_conflict(case, Some((ConflictCause::Superseded, Some("s2"))));
    }
}

#[test]
fn a_reverted_manager_does_not_serve_the_data_on_its_own_disk() {
    for (moves, cause) in [(false, ConflictCause::DiskReverted), (true, ConflictCause::Superseded)] {
        assert_conflict(
            Case { storage: Storage::Database, fault: Fault::RevertedManager, home: 1, moves },
            Some((cause, Some("s2"))),
        );
    }
}

#[test]
fn data_that_the_lost_changes_did_not_touch_is_no_conflict() {
    for fault in [Fault::RestoredStore, Fault::RevertedManager, Fault::ClonedServer] {
        assert_conflict(Case { storage: Storage::Database, fault, home: 2, moves: false }, None);
    }
}

#[test]
fn a_reverted_or_wiped_server_starts_nothing_by_itself() {
    for (fault, cause) in
        [(Fault::RevertedServer, ConflictCause::DiskReverted), (Fault::RejoinedServer, ConflictCause::ServerDeleted)]
    {
        for (storage, newer) in [(Storage::Database, Some("s3")), (Storage::Container, None), (Storage::Job, None)] {
            assert_conflict(Case { storage, fault, home: 2, moves: false }, Some((cause, newer)));
        }
    }
}

async fn run_container(cluster: &Cluster, name: &str, server: &str, volume: Option<&str>) {
    let mounts = Vec::from_iter(volume.map(|name| json!({ "source": name, "target": "/data" })));
    let template = json!({ "containers": [{ "name": "main", "image": { "name": IMAGE }, "mounts": mounts }] });
    let spec = json!({ "name": name, "server": server, "template": template, "power": "on", "created": 0 });
    cluster.send(Method::POST, path::CONTAINERS, json!({ "spec": spec })).await.unwrap();
    cluster.advance(2 * SECOND).await;
}

fn running(server: &sim::cluster::Server) -> Vec<(String, u32)> {
    server.fakes.runtime.pods().into_values().filter_map(|(pod, status)| Some((pod.hostname, status.pid?))).collect()
}

async fn conflicts(cluster: &Cluster) -> Vec<DataConflictView> {
    cluster.root.get(path::CLUSTER_CONFLICTS).await.unwrap()
}

#[test]
fn a_server_that_was_away_during_a_revert_keeps_its_containers() {
    sim::test(3, async |cluster| {
        let snapshot = cluster.snapshot_disk(1).unwrap();
        run_container(cluster, "later", "s3", None).await;
        let before = running(cluster.server(3));
        cluster.set_isolated(3, true);
        cluster.revert_disk(&snapshot).unwrap();
        cluster.advance(10 * SECOND).await;
        // This container gets the id that the lost one has.
        run_container(cluster, "other", "s2", None).await;
        cluster.set_isolated(3, false);
        cluster.advance(20 * SECOND).await;
        run_container(cluster, "fresh", "s3", None).await;
        assert_eq!((&running(cluster.server(3))[..1], running(cluster.server(3)).len()), (&before[..], 2));
        let strays: Vec<Stray> = cluster.root.get(path::CLUSTER_STRAYS).await.unwrap();
        assert_eq!(Vec::from_iter(strays.iter().map(|stray| stray.name.as_str())), ["later"]);
        assert_eq!((running(cluster.server(2)).len(), conflicts(cluster).await), (1, Vec::new()));
    });
}

#[test]
fn a_volume_that_the_lost_changes_have_deleted_is_a_conflict() {
    sim::test(2, async |cluster| {
        cluster.send(Method::POST, path::VOLUMES, json!({ "name": "data", "server": "s2" })).await.unwrap();
        run_container(cluster, "app", "s2", Some("data")).await;
        let snapshot = cluster.snapshot_disk(1).unwrap();
        for object in [format!("{}/app?force=true", path::CONTAINERS), format!("{}/data", path::VOLUMES)] {
            cluster.send(Method::DELETE, &object, Value::Null).await.unwrap();
            cluster.advance(15 * SECOND).await;
        }
        cluster.revert_disk(&snapshot).unwrap();
        cluster.advance(30 * SECOND).await;
        let [found] = &conflicts(cluster).await[..] else { panic!("{:?}", conflicts(cluster).await) };
        assert_eq!(
            (found.reason.as_str(), running(cluster.server(2))),
            ("volume data is recorded on s2, but s2 does not have it", vec![])
        );
        let why: Value = cluster.root.get(&format!("{}/app", path::WHY)).await.unwrap();
        let cause = &why["problem"]["cause"];
        assert_eq!((&cause["code"], &cause["object"]["name"]), (&json!("data_conflict"), &json!("data")), "{why}");
        let choice = json!({ "ids": [found.conflict.id], "keep": "recorded" });
        cluster.send(Method::POST, path::CLUSTER_RESOLVE_CONFLICTS, choice).await.unwrap();
        cluster.advance(15 * SECOND).await;
        assert_eq!((running(cluster.server(2)).len(), conflicts(cluster).await), (1, Vec::new()));
    });
}

#[test]
fn a_server_that_joined_after_the_snapshot_keeps_its_containers() {
    sim::test(1, async |cluster| {
        let snapshot = cluster.snapshot_disk(1).unwrap();
        let late = cluster.join_again(2).await.unwrap();
        cluster.advance(2 * SECOND).await;
        run_container(cluster, "later", "s2", None).await;
        let before = running(&late);
        cluster.revert_disk(&snapshot).unwrap();
        cluster.advance(30 * SECOND).await;
        assert_eq!((before.len(), running(&late)), (1, before));
    });
}

#[test]
fn a_container_that_was_created_again_gets_its_newer_files_back() {
    sim::test(2, async |cluster| {
        run_container(cluster, "box", "s2", None).await;
        let backup = cluster.store.dump().await.unwrap();
        cluster.send(Method::DELETE, "/v1/containers/box?force=true", Value::Null).await.unwrap();
        cluster.advance(2 * SECOND).await;
        run_container(cluster, "box", "s2", None).await;
        let newer = Vec::from_iter(cluster.server(2).fakes.runtime.pods().into_keys());
        cluster.restore_store(backup).await.unwrap();
        cluster.advance(10 * SECOND).await;
        let ids = Vec::from_iter(conflicts(cluster).await.iter().map(|view| view.conflict.id));
        cluster.send(Method::POST, path::CLUSTER_RESOLVE_CONFLICTS, json!({ "ids": ids, "keep": "newer" })).await.unwrap();
        cluster.wait_until(async || convergence::check(cluster).await).await.unwrap();
        assert_eq!(Vec::from_iter(cluster.server(2).fakes.runtime.pods().into_keys()), newer);
    });
}

#[test]
fn a_snapshot_of_a_running_holder_does_not_overwrite_the_newer_copy() {
    sim::test(2, async |cluster| {
        let volume = json!({ "name": "data", "server": "s1", "settings": { "copies": 2, "rpo": 30_000 } });
        cluster.send(Method::POST, path::VOLUMES, volume).await.unwrap();
        run_container(cluster, "app", "s1", Some("data")).await;
        let snapshot = cluster.snapshot_disk(1).unwrap();
        std::fs::write(cluster.server(1).layout.volumes().join("data/new"), "").unwrap();
        cluster.advance(65 * SECOND).await;
        cluster.revert_disk(&snapshot).unwrap();
        cluster.advance(40 * SECOND).await;
        let found = conflicts(cluster).await;
        assert_eq!((found.len(), running(cluster.server(1))), (1, Vec::new()), "{found:?}");
        let resolution = json!({ "ids": [found[0].conflict.id], "keep": "newer" });
        cluster.send(Method::POST, path::CLUSTER_RESOLVE_CONFLICTS, resolution).await.unwrap();
        cluster.wait_until(async || convergence::check(cluster).await).await.unwrap();
        assert!(cluster.server(2).layout.volumes().join("data/new").exists());
    });
}

#[test]
fn a_manager_from_before_the_first_promotion_takes_no_server_from_the_others() {
    sim::test(4, async |cluster| {
        let (authority, entries) = (cluster.server(1).role.authority().unwrap(), cluster.store.dump().await.unwrap());
        for number in [2, 3] {
            cluster.set_role(number, Some(api::cluster::managers::MemberRole::Manager)).await.unwrap();
        }
        run_container(cluster, "later", "s4", None).await;
        let before = running(cluster.server(4));
        (1..=3).for_each(|number| cluster.server(number).power_off());
        cluster.replace_store(1, entries, authority).await.unwrap();
        cluster.server(4).agent.crash();
        cluster.advance(20 * SECOND).await;
        assert!(cluster.epoch() < 100, "the old store was recovered, and has the epoch {}", cluster.epoch());
        assert_eq!((before.len(), running(cluster.server(4))), (1, before));
    });
}

#[test]
fn the_original_returns_after_a_clone_has_taken_its_place() {
    sim::test(2, async |cluster| {
        run_container(cluster, "web", "s2", None).await;
        cluster.server(2).power_off();
        let clone = cluster.boot_clone(&cluster.snapshot_disk(2).unwrap(), 9).unwrap();
        cluster.advance(10 * SECOND).await;
        cluster.server(2).power_on();
        cluster.advance(10 * SECOND).await;
        assert_eq!((running(&clone).len(), running(cluster.server(2)).len()), (1, 0));
        clone.power_off();
        cluster.wait_until(async || convergence::check(cluster).await).await.unwrap();
        assert_eq!(cluster.get("/v1/servers/s2").await.unwrap()["address"], "192.0.2.2");
    });
}
