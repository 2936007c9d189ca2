//! The shipments of a continuous backup, and restores from them.

use super::fixtures::{self, BACKUP, REPOSITORY, run_to_success};
use crate::operations::kill_points::request;
use api::{
    Error, Timestamp,
    backup::{self, BackupView, Status, log::Moment},
};
use http::Method;
use serde_json::json;
use sim::{
    Cluster,
    stand_ins::{
        backup_worker,
        database::{Engine, rows_in},
    },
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
    add_backup(cluster).await;
}

async fn add_backup(cluster: &Cluster) {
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

/// Restores the database as a new instance on s2, and returns its rows.
async fn restore(cluster: &Cluster, name: &str, at: Moment) -> Vec<String> {
    run_to_success(cluster, &format!("{BACKUP}/restore"), json!({ "at": at, "name": name, "server": "s2" })).await;
    rows_in(&cluster.server(2).layout.volumes().join(api::primitives::name::database_volume(&name.parse().unwrap())))
}

/// Restores the database to a time, and returns the rows that it has beyond the first two.
async fn restored(cluster: &Cluster, name: &str, at: Timestamp) -> Vec<String> {
    restore(cluster, name, Moment::Time(at)).await.split_off(2)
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

/// Applies the stack that owns the database, with a config of this text.
async fn deploy(cluster: &Cluster, text: &str) {
    let objects = json!([
        { "kind": "db", "name": "db", "spec": fixtures::database_spec(None, false) },
        { "kind": "config", "name": "version", "spec": { "text": text } },
    ]);
    let id = request(cluster, Method::PUT, "/v1/stacks/shop", json!({ "objects": objects })).await.unwrap();
    let ended = fixtures::wait_for_end(cluster, &id).await;
    assert!(ended.error.is_none(), "{ended:?}");
}

#[test]
fn a_database_is_restored_to_the_moment_before_a_deployment() {
    sim::test(2, async |cluster| {
        fixtures::add_image(cluster, fixtures::OLD_IMAGE, Engine { version: 10, crashes: false }).await;
        deploy(cluster, "one").await;
        fixtures::wait_until_serving(cluster).await;
        add_backup(cluster).await;
        insert(cluster, "plum").await;
        deploy(cluster, "two").await;
        sleep(MINUTE).await;
        insert(cluster, "fig").await;
        deploy(cluster, "three").await;
        sleep(MINUTE).await;
        insert(cluster, "lime").await;
        assert_eq!(restore(cluster, "last", Moment::Deployment(None)).await, ["plum", "fig"]);
        assert_eq!(restore(cluster, "second", Moment::Deployment(Some(2))).await, ["plum"]);
    });
}

#[test]
fn a_database_without_a_continuous_backup_names_the_command_that_adds_one() {
    sim::test(1, async |cluster| {
        fixtures::add_database(cluster, None).await;
        let hint = async |backup: &str| {
            let request = json!({ "at": "latest", "name": "copy" });
            cluster.send(Method::POST, &format!("{backup}/restore"), request).await.unwrap_err().hint.unwrap()
        };
        assert!(hint("/v1/backups/db").await.contains("roost backup add db/db"));
        fixtures::add_backup(cluster, json!({ "subject": { "kind": "db", "name": "db" } })).await;
        assert!(hint(BACKUP).await.contains("roost backup set daily --continuous"));
    });
}
