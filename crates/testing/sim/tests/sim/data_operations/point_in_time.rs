//! The shipments of a continuous backup, and restores from them.

use super::fixtures::{self, BACKUP, REPOSITORY, run_to_success};
use api::{
    Error, Timestamp,
    backup::{self, BackupView, Status},
};
use http::Method;
use serde_json::json;
use sim::{
    Cluster,
    stand_ins::{backup_worker, database::rows_in},
};
use std::time::Duration;
use tokio::time::sleep;

/// The most that the loss of a cluster may lose.
const MINUTE: Duration = Duration::from_secs(60);

async fn status(cluster: &Cluster) -> Status {
    cluster.root.get::<Vec<BackupView>>(backup::STATUS).await.unwrap().remove(0).status
}

async fn set_up(cluster: &Cluster) {
    fixtures::add_database(cluster, None).await;
    let spec = json!({
        "subject": { "kind": "db", "name": "db" }, "to": REPOSITORY, "continuous": true,
        "passphrase": { "value": "YSBsb25nIHBhc3NwaHJhc2U=" },
    });
    cluster.send(Method::PUT, BACKUP, spec).await.unwrap();
    let proof = cluster.wait_until(async || status(cluster).await.proof.ok_or_else(|| Error::failed("no proof has ended")));
    let proof = proof.await.unwrap();
    assert!(proof.summary.as_ref().is_some_and(|summary| summary.contains("with the log up to")), "{proof:?}");
}

/// Commits a row, and returns the end of the saved log a minute later.
async fn insert(cluster: &Cluster, row: &str) -> Timestamp {
    fixtures::instance(cluster, 1).insert(row).unwrap();
    sleep(MINUTE).await;
    status(cluster).await.log.unwrap().until
}

/// Restores the database as a new instance on s2, and returns the rows that it has beyond the first two.
async fn restored(cluster: &Cluster, name: &str, at: Timestamp) -> Vec<String> {
    run_to_success(cluster, &format!("{BACKUP}/restore"), json!({ "at": { "time": at }, "name": name, "server": "s2" })).await;
    rows_in(&cluster.server(2).layout.volumes().join(api::primitives::name::database_volume(&name.parse().unwrap()))).split_off(2)
}

#[test]
fn a_new_instance_gets_the_log_up_to_its_time() {
    sim::test(2, async |cluster| {
        set_up(cluster).await;
        let (first, second) = (insert(cluster, "plum").await, insert(cluster, "fig").await);
        assert_eq!(restored(cluster, "one", first).await, ["plum"]);
        assert_eq!(restored(cluster, "two", second).await, ["plum", "fig"]);
        let early = json!({ "at": { "time": 1000 }, "name": "three" });
        let refusal = cluster.send(Method::POST, &format!("{BACKUP}/restore"), early).await.unwrap_err();
        assert!(refusal.message.contains("does not cover"), "{refusal}");
    });
}

#[test]
fn the_log_catches_up_after_the_repository_was_full() {
    sim::test(2, async |cluster| {
        set_up(cluster).await;
        insert(cluster, "plum").await;
        backup_worker::fill(REPOSITORY).unwrap();
        insert(cluster, "fig").await;
        sleep(MINUTE).await;
        let before = status(cluster).await;
        assert_eq!(before.failure().unwrap().0, "log-failed");
        backup_worker::make_room(REPOSITORY).unwrap();
        let at = insert(cluster, "lime").await;
        let after = status(cluster).await;
        assert_eq!((after.failure(), after.saved), (None, before.saved));
        assert_eq!(restored(cluster, "copy", at).await, ["plum", "fig", "lime"]);
    });
}
