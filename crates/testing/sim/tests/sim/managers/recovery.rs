//! Rebuilds the control plane from one survivor, or from a backup.

use super::fixtures::*;
use crate::operations::fixtures::{container, post, running_pods};
use api::{
    InstanceId, Kind, Span,
    backup::contents::ManagerState,
    cluster::{managers::status::StoreKind, server::ServerSpec, store_key},
    path,
    report::strays::{Stray, StrayRemoval},
    view::JobView,
};
use control::recover::{RecoveredStore, ServerContents};
use serde_json::Value;
use sim::{Cluster, os};
use store::{Entry, Store as _, embedded::Embedded};

fn next_instance(cluster: &Cluster) -> InstanceId {
    InstanceId(cluster.store.get(store_key::NEXT_INSTANCE).unwrap())
}

async fn strays(cluster: &Cluster) -> Vec<Stray> {
    cluster.wait_until(async || cluster.client(cluster.leader()).get::<Vec<Stray>>(path::CLUSTER_STRAYS).await).await.unwrap()
}

/// Waits until every agent has had the time to act on an assignment from the recovered store.
async fn wait_for_agents(cluster: &Cluster) {
    for number in 1..=cluster.servers.len() {
        wait_for_agent(cluster, number).await;
    }
    cluster.advance(20 * SECOND).await;
}

async fn remove_strays(cluster: &Cluster) {
    let request = StrayRemoval { ids: strays(cluster).await.iter().map(|stray| stray.id).collect() };
    cluster.client(cluster.leader()).post::<_, Value>(path::CLUSTER_REMOVE_STRAYS, &request).await.unwrap();
}

/// Waits until all other members have been retired and their servers follow `survivor`, and removes the strays.
async fn wait_for_only_manager(cluster: &Cluster, survivor: usize) {
    cluster.wait_until(async || require(cluster.managers() == [survivor], "the old managers are retired")).await.unwrap();
    wait_for_agents(cluster).await;
    remove_strays(cluster).await;
    converge_all(cluster).await;
    for number in 1..=cluster.servers.len() {
        assert!(cluster.server(number).role.etcd().is_none(), "s{number}");
    }
    assert_eq!(cluster.status().await.unwrap().store, StoreKind::Embedded);
}

#[test]
fn the_old_majority_is_retired_after_a_recovery_from_the_oldest_copy() {
    sim::test_with_managers(4, 3, async |cluster| {
        add_job(cluster, "web", 2).await;
        write(cluster, 1, "app", "old").await.unwrap();
        let (token, [leader, follower, survivor]) = (join_token(cluster).await, roles(cluster));
        cluster.set_isolated(survivor, true);
        wait_for_write(cluster, leader).await;
        write(cluster, leader, "app", "lost").await.unwrap();
        cluster.client(leader).post::<_, Value>("/v1/jobs/web/scale", &serde_json::json!({ "count": 5 })).await.unwrap();
        cluster.advance(3 * SECOND).await;
        let (used, old_epoch, old) = (next_instance(cluster), cluster.epoch(), etcd(cluster));
        [leader, follower].into_iter().for_each(|number| cluster.server(number).power_off());
        cluster.set_isolated(survivor, false);

        let began = os::elapsed();
        cluster.recover(survivor).await.unwrap();
        assert!(next_instance(cluster) > used && cluster.epoch() > old_epoch);
        wait_for_write(cluster, 4).await;
        assert!(os::elapsed() - began < 60 * SECOND);
        assert_refused(cluster.join_with_token(&token, 9).await.map(drop), Kind::NotAllowed, "the join token");

        // The old majority first returns without seeing the survivor, and elects a leader of its own.
        for number in [leader, follower] {
            cluster.set_cut(number, survivor, true);
            cluster.server(number).power_on();
        }
        let has_leader = async || {
            require(old.store().get::<Value>(store_key::LEADER).unwrap()["epoch"] != old_epoch, "the old majority has a leader")
        };
        cluster.wait_until(has_leader).await.unwrap();
        cluster.advance(10 * SECOND).await;
        assert_eq!(agent_epoch(cluster, 4).await, cluster.epoch());
        assert_eq!(read(cluster, 4, "app").await.unwrap(), "old");
        os::network::heal();
        wait_for_only_manager(cluster, survivor).await;
        assert_eq!(read(cluster, leader, "app").await.unwrap(), "old");
    });
}

#[test]
fn a_standby_takes_over_only_by_a_recovery() {
    sim::test_with_managers(2, 2, async |cluster| {
        add_job(cluster, "web", 2).await;
        write(cluster, 2, "app", "kept").await.unwrap();
        cluster.server(1).power_off();
        cluster.advance(8 * SECOND).await;
        assert_read_only(cluster, 2).await;
        cluster.recover(2).await.unwrap();
        wait_for_write(cluster, 2).await;
        cluster.server(1).power_on();
        wait_for_only_manager(cluster, 2).await;
        assert_eq!(read(cluster, 1, "app").await.unwrap(), "kept");
    });
}

/// Returns the manager's part of a cluster backup.
async fn back_up(cluster: &Cluster) -> ManagerState {
    let role = &cluster.server(cluster.leader()).role;
    let (keys, authority, entries) = (role.keys().unwrap(), role.authority().unwrap(), cluster.store.dump().await.unwrap());
    ManagerState {
        store: entries.into_iter().map(|entry| (entry.key, String::from_utf8(entry.value.into()).unwrap())).collect(),
        keys: keys.export(&keys.ids()),
        authority: authority.certificate_pem().to_owned(),
        authority_key: authority.key_pem(),
    }
}

/// Returns the store that `roost restore` writes for `s1`. The embedded store has a real thread, so this runs outside the simulation.
fn restored_entries(backup: &ManagerState, age: Span) -> Vec<Entry> {
    let file = os::directory().join("restored");
    let restore = || {
        let mut recovered = RecoveredStore::read(backup).unwrap();
        let (manager, images) = (ServerSpec::clone(&recovered.state.servers["s1"]), recovered.state.images.clone());
        recovered.adapt(&manager, &ServerContents::default(), false).unwrap();
        // This backup has no images, but the servers still do.
        recovered.state.images = images;
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        runtime.block_on(async {
            recovered.write(&file, age).await.unwrap();
            Embedded::open(&file).unwrap().read("").await.unwrap().1
        })
    };
    std::thread::scope(|scope| scope.spawn(restore).join().unwrap())
}

#[test]
fn a_restored_backup_has_counters_above_those_of_the_agents() {
    sim::test_with_managers(4, 3, async |cluster| {
        add_job(cluster, "web", 4).await;
        let (backup, saved) = (back_up(cluster).await, pods(cluster).remove(3));
        add_job(cluster, "later", 4).await;
        let former = cluster.leader();
        cluster.server(former).manager.stop();
        wait_for_takeover(cluster, former).await;
        wait_for_agent(cluster, 4).await;
        let (used, epoch) = (next_instance(cluster), cluster.epoch());
        (1..=3).for_each(|number| cluster.server(number).power_off());

        let entries = restored_entries(&backup, Span::seconds(7 * 24 * 3600));
        cluster.replace_store(1, entries, cluster.server(1).role.authority().unwrap()).await.unwrap();
        assert!(next_instance(cluster) > used && cluster.epoch() > epoch);
        wait_for_write(cluster, 4).await;
        (2..=3).for_each(|number| cluster.server(number).power_on());
        wait_for_agents(cluster).await;
        assert_eq!(strays(cluster).await.iter().filter(|stray| stray.name.starts_with("later/")).count(), 4);
        wait_for_only_manager(cluster, 1).await;
        assert!(!saved.is_empty() && saved.iter().all(|(id, pid)| pods(cluster)[3].get(id) == Some(pid)));
    });
}

async fn restore(cluster: &Cluster, backup: &ManagerState) {
    let entries = restored_entries(backup, Span::seconds(3600));
    cluster.replace_store(1, entries, cluster.server(1).role.authority().unwrap()).await.unwrap();
    wait_for_write(cluster, 1).await;
    wait_for_agents(cluster).await;
}

#[test]
fn a_stray_keeps_its_process_and_its_volume_until_it_is_removed() {
    sim::test_with_managers(2, 1, async |cluster| {
        add_job(cluster, "web", 1).await;
        let backup = back_up(cluster).await;
        post(cluster, path::CONTAINERS, serde_json::json!({ "spec": container("late", "s2", Some("data")) })).await;
        converge(cluster).await;
        let before = pods(cluster);
        restore(cluster, &backup).await;
        cluster.server(2).agent.stop();
        cluster.server(2).power_on();
        wait_for_agents(cluster).await;
        assert!(matches!(&strays(cluster).await[..], [one] if one.name == "late" && one.running));
        assert_refused(cluster.client(1).delete::<_, Value>("/v1/volumes/data", &()).await, Kind::Conflict, "late");

        post(cluster, path::CONTAINERS, serde_json::json!({ "spec": container("next", "s2", Some("data")) })).await;
        cluster.advance(10 * SECOND).await;
        assert_eq!(pods(cluster), before);
        remove_strays(cluster).await;
        converge(cluster).await;
        assert!(running_pods(cluster).contains(&"s2:next".to_owned()));
    });
}

#[test]
fn a_job_whose_instances_were_replaced_after_the_backup_becomes_healthy() {
    sim::test_with_managers(2, 1, async |cluster| {
        add_job(cluster, "web", 2).await;
        let backup = back_up(cluster).await;
        for count in [0, 2] {
            post(cluster, "/v1/jobs/web/scale", serde_json::json!({ "count": count })).await;
            converge(cluster).await;
        }
        restore(cluster, &backup).await;
        assert_eq!(cluster.client(1).get::<JobView>("/v1/jobs/web").await.unwrap().healthy, 2);
        assert_eq!(strays(cluster).await.len(), 2);
        remove_strays(cluster).await;
        converge(cluster).await;
    });
}

#[test]
fn a_server_that_the_backup_lacks_keeps_its_containers() {
    sim::test_with_managers(2, 1, async |cluster| {
        add_job(cluster, "web", 1).await;
        let backup = back_up(cluster).await;
        let late = cluster.join_with_token(&join_token(cluster).await, 3).await.unwrap();
        late.power_on();
        cluster.advance(5 * SECOND).await;
        post(cluster, path::CONTAINERS, serde_json::json!({ "spec": container("late", "s3", None) })).await;
        let pid = || late.fakes.runtime.pods().into_values().find_map(|(_, status)| status.pid);
        cluster.wait_until(async || require(pid().is_some(), "the container runs")).await.unwrap();
        let before = pid();
        restore(cluster, &backup).await;
        assert_eq!(pid(), before);
        assert!(cluster.store.get::<u16>(store_key::NEXT_SERVER).unwrap() > 3);
        late.power_off();
    });
}

#[test]
fn a_restored_kubernetes_object_no_longer_depends_on_its_node() {
    use crate::commands::harness::{block_on, up};
    up(1, |lab| {
        for (kind, name, path) in [("Node", "s1", "/api/v1/nodes/s1"), ("Namespace", "default", "/api/v1/namespaces/default")] {
            let uid = &block_on(lab.cluster.get(path)).unwrap()["metadata"]["uid"];
            let owners = serde_json::json!([{"apiVersion": "v1", "kind": kind, "name": name, "uid": uid}]);
            let map = serde_json::json!({"metadata": {"name": name, "ownerReferences": owners}});
            block_on(lab.cluster.send(http::Method::POST, "/api/v1/namespaces/default/configmaps", map)).unwrap();
        }
        let entries = restored_entries(&block_on(back_up(&lab.cluster)), Span(0));
        let following = entries.iter().filter(|entry| String::from_utf8_lossy(&entry.value).contains("follows_owners"));
        let keys = Vec::from_iter(following.filter_map(|entry| entry.key.strip_prefix(store_key::RESOURCES)));
        assert_eq!(keys, ["manifest/configmap-default"]);
    });
}
