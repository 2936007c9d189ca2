//! The restore point that a restore takes, and what it says about the others.

use super::{
    fixtures::{self, BACKUP, DB, REPOSITORY, assert_only_containers, run_to_success},
    promotion::stop_primary,
};
use api::{
    Result,
    backup::{self, BackupView, Point},
};
use http::Method;
use serde_json::{Value, json};
use sim::{Cluster, stand_ins::backup_worker};

async fn add_backup(cluster: &Cluster, subject: Value) {
    fixtures::add_backup(cluster, json!({ "subject": subject, "hooks": { "check": "none" } })).await;
}

async fn run(cluster: &Cluster) {
    run_to_success(cluster, &format!("{BACKUP}/run"), Value::Null).await;
}

async fn points(cluster: &Cluster, backup: &str) -> Vec<Point> {
    cluster.root.get(&format!("{backup}/points")).await.unwrap()
}

/// Returns the response to the dry run of a restore beside the original.
async fn dry_run(cluster: &Cluster) -> Result<String> {
    let response = cluster.send(Method::POST, &format!("{BACKUP}/restore?dry_run=true"), json!({ "name": "copy" })).await?;
    Ok(response.to_string())
}

/// Backs up a database before and after a promotion. Returns the number of holds, and what a restore says.
async fn promote(cluster: &Cluster, query: &str) -> (usize, String) {
    fixtures::add_database(cluster, Some("s2")).await;
    add_backup(cluster, json!({ "kind": "db", "name": "db" })).await;
    stop_primary(cluster).await;
    run_to_success(cluster, &format!("{DB}/promote{query}"), Value::Null).await;
    assert_only_containers(cluster, &["db"]).await;
    fixtures::wait_until_serving(cluster).await;
    fixtures::instance(cluster, 2).insert("plum").unwrap();
    run(cluster).await;
    let (said, newest) = (dry_run(cluster).await.unwrap(), points(cluster, BACKUP).await.pop().unwrap());
    assert!(said.contains(&format!("from {}", newest.id)), "{said}");
    (cluster.root.get::<Vec<BackupView>>(backup::STATUS).await.unwrap()[0].status.held.len(), said)
}

#[test]
fn a_lossless_promotion_is_no_reason_for_an_older_point() {
    sim::test(2, async |cluster| {
        let (holds, said) = promote(cluster, "").await;
        assert!(holds == 0 && !said.contains("--point"), "{holds} holds: {said}");
    });
}

#[test]
fn a_forced_promotion_holds_the_older_point_and_says_what_it_lacks() {
    sim::test(2, async |cluster| {
        let (holds, said) = promote(cluster, "?force=true").await;
        assert!(holds == 1 && said.contains("lacks everything that was written later"), "{holds} holds: {said}");
    });
}

async fn back_up_volume(cluster: &Cluster) {
    cluster.send(Method::POST, api::path::VOLUMES, json!({ "name": "pages", "server": "s1" })).await.unwrap();
    let directory = cluster.server(1).layout.volumes().join("pages");
    let created = cluster.wait_until(async || if directory.is_dir() { Ok(()) } else { Err(api::Error::failed("no volume")) });
    created.await.unwrap();
    add_backup(cluster, json!({ "kind": "volume", "name": "pages" })).await;
}

#[test]
fn another_clusters_point_is_offered_until_the_user_has_chosen_and_never_expires() {
    sim::test(1, async |cluster| {
        back_up_volume(cluster).await;
        let old = points(cluster, BACKUP).await.remove(0).id;
        backup_worker::disown(REPOSITORY).unwrap();
        run(cluster).await;
        let details = dry_run(cluster).await.unwrap_err().details.join("\n");
        assert!(details.contains(&format!("(another cluster): roost backup restore daily --as copy --point {old}")), "{details}");

        let restore = format!("{BACKUP}/restore");
        run_to_success(cluster, &restore, json!({ "point": old, "name": "beside" })).await;
        run(cluster).await;
        assert!(dry_run(cluster).await.is_err(), "a copy beside the original decides nothing");
        run_to_success(cluster, &restore, json!({ "point": old, "replace": true })).await;
        assert!(dry_run(cluster).await.is_err(), "the newest point is still from before the restore");
        run(cluster).await;
        let (said, all) = (dry_run(cluster).await.unwrap(), points(cluster, BACKUP).await);
        assert!(said.contains(&format!("from {}", all.last().unwrap().id)), "{said}");
        assert_eq!(all[0].id, old);
    });
}

#[test]
fn a_deleted_backups_point_is_offered_until_it_is_released() {
    sim::test(1, async |cluster| {
        back_up_volume(cluster).await;
        let file = cluster.server(1).layout.volumes().join("pages/index");
        std::fs::write(&file, "precious").unwrap();
        run(cluster).await;
        let old = points(cluster, BACKUP).await.pop().unwrap().id;
        cluster.send(Method::DELETE, BACKUP, Value::Null).await.unwrap();
        std::fs::remove_file(&file).unwrap();
        add_backup(cluster, json!({ "kind": "volume", "name": "pages" })).await;
        let details = dry_run(cluster).await.unwrap_err().details.join("\n");
        assert!(details.contains(&format!("again): roost backup restore daily --as copy --point {old}")), "{details}");
        cluster.send(Method::POST, &format!("{BACKUP}/release"), Value::Null).await.unwrap();
        dry_run(cluster).await.unwrap();
    });
}

#[test]
fn a_restore_names_a_newer_backup_in_another_repository() {
    sim::test(1, async |cluster| {
        back_up_volume(cluster).await;
        let (subject, passphrase) =
            (json!({ "kind": "volume", "name": "pages" }), json!({ "value": "YSBsb25nIHBhc3NwaHJhc2U=" }));
        let spec = json!({ "subject": subject, "to": "/other", "passphrase": passphrase, "paused": true });
        cluster.send(Method::PUT, "/v1/backups/hourly", spec).await.unwrap();
        run_to_success(cluster, "/v1/backups/hourly/run", Value::Null).await;
        assert!(dry_run(cluster).await.unwrap().contains("roost backup restore hourly --replace"));
        run(cluster).await;
        assert!(!dry_run(cluster).await.unwrap().contains("hourly"));
    });
}
