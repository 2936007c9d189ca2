//! Upgrades of a database from version 10 to version 11.

use super::fixtures::{self, DB, OLD_IMAGE, ROWS, assert_only_containers, error_text, instance, wait_until_serving};
use crate::operations::kill_points::{Case, request};
use api::{
    Result,
    operation::{OperationKind, OperationState},
    resource::db::UpgradePhase,
};
use http::Method;
use serde_json::json;
use sim::{
    Cluster,
    stand_ins::database::{Engine, Instance},
};

const NEW_IMAGE: &str = "mariadb:11";

async fn set_up(cluster: &Cluster, crashes: bool) {
    fixtures::add_database(cluster, None).await;
    fixtures::add_image(cluster, NEW_IMAGE, Engine { version: 11, crashes }).await;
}

async fn start(cluster: &Cluster) -> Result<String> {
    request(cluster, Method::POST, &format!("{DB}/upgrade"), json!({ "image": NEW_IMAGE })).await
}

/// Checks that the helper is gone, and that the database has all its rows in the version that `phase` calls for and takes writes.
async fn assert_ended_in(cluster: &Cluster, phase: UpgradePhase) {
    let (image, version) = if phase == UpgradePhase::Done { (NEW_IMAGE, 11) } else { (OLD_IMAGE, 10) };
    assert_only_containers(cluster, &["db"]).await;
    let db = wait_until_serving(cluster).await;
    assert_eq!((db.image.name.as_str(), db.upgrades.latest.unwrap().phase), (image, phase));
    // A primary that returns to the old version may restart after the operation has ended.
    let inserted = cluster.wait_until(async || {
        let primary = Instance::in_runtime(&cluster.server(1).fakes.runtime)
            .filter(|one| one.data().is_ok_and(|data| data.version == version));
        primary
            .and_then(|one| one.insert("plum").ok())
            .ok_or_else(|| api::Error::failed(format!("version {version} takes no writes")))
    });
    inserted.await.unwrap();
    assert_eq!(instance(cluster, 1).data().unwrap().rows, [ROWS[0], ROWS[1], "plum"]);
}

#[test]
fn an_upgrade_converts_every_row() {
    Case::new(OperationKind::DbUpgrade, 1).kill_at_every_commit(
        async |cluster| set_up(cluster, false).await,
        start,
        async |cluster, ended| {
            assert_eq!(ended.state, OperationState::Succeeded, "{ended:?}");
            assert_ended_in(cluster, UpgradePhase::Done).await;
        },
    );
}

#[test]
fn an_upgrade_whose_new_version_crashes_returns_to_the_old_data() {
    sim::test(1, async |cluster| {
        set_up(cluster, true).await;
        let ended = fixtures::wait_for_end(cluster, &start(cluster).await.unwrap()).await;
        assert!(error_text(&ended).contains("keeps its old version and data\ndb does not start"), "{ended:?}");
        assert_ended_in(cluster, UpgradePhase::Failed).await;
    });
}

#[test]
#[ignore = "long: starts a cluster for each commit of the undo"]
fn an_upgrade_that_is_cancelled_while_it_converts_returns_to_the_old_data() {
    Case::new(OperationKind::DbUpgrade, 1).cancelled_in("convert").kill_at_every_commit(
        async |cluster| set_up(cluster, false).await,
        start,
        async |cluster, ended| {
            assert_eq!(ended.state, OperationState::Cancelled, "{ended:?}");
            assert_ended_in(cluster, UpgradePhase::Failed).await;
        },
    );
}
