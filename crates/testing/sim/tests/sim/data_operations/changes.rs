//! Changes of a database's settings, which the manager rolls back if the engine rejects them, and the deletion of a database.

use super::fixtures::{self, DB, ROWS, assert_only_containers, error_text, instance, rows, wait_for_end, wait_until_serving};
use crate::operations::kill_points::{Case, request};
use api::{
    Kind, Result,
    operation::{self, OperationKind, OperationState, OperationView},
};
use http::Method;
use serde_json::{Value, json};
use sim::{
    Cluster,
    stand_ins::database::{CRASHING_SETTING, FIXED_SETTING, REFUSED_SETTING},
};
use std::time::Duration;

async fn put_settings(cluster: &Cluster, settings: Value) -> Result<String> {
    let mut spec = fixtures::database_spec(None, false);
    spec["settings"] = settings;
    request(cluster, Method::PUT, DB, spec).await
}

/// Creates an instance that runs with `kept=1`.
async fn set_up(cluster: &Cluster) {
    fixtures::add_database(cluster, None).await;
    let ended = wait_for_end(cluster, &put_settings(cluster, json!({ "kept": "1" })).await.unwrap()).await;
    assert_eq!(ended.result.unwrap().summary, ["db runs with the change, without a restart"]);
}

/// Checks that these settings are both stored and in use, and that the instance has its rows.
async fn assert_settings(cluster: &Cluster, expected: &str) {
    assert_eq!(instance(cluster, 1).settings(), expected);
    assert_only_containers(cluster, &["db"]).await;
    let db = wait_until_serving(cluster).await;
    assert_eq!(api::resource::db::settings::render(&db.settings, db.limits), expected);
    assert_eq!(rows(cluster, 1), ROWS);
}

async fn assert_rolled_back(cluster: &Cluster, ended: &OperationView, reason: &str) {
    let error = ended.error.as_ref().unwrap();
    assert_eq!((error.kind, error.details.len()), (Kind::RolledBack, 1), "{ended:?}");
    assert!(error_text(ended).contains(&format!("so it was rolled back\n{reason}")), "{ended:?}");
    assert_settings(cluster, "kept=1\n").await;
}

#[test]
fn settings_that_need_a_restart_are_applied() {
    Case::new(OperationKind::DbChange, 1).shortened().kill_at_every_commit(
        set_up,
        async |cluster| put_settings(cluster, json!({ FIXED_SETTING: "1" })).await,
        async |cluster, ended| {
            assert_eq!(ended.outcome().unwrap().unwrap().summary, ["db runs with the change"]);
            assert_settings(cluster, "fixed=1\n").await;
            assert_eq!(wait_until_serving(cluster).await.history.restarts, 1);
        },
    );
}

#[test]
fn settings_that_the_engine_refuses_are_rolled_back() {
    Case::new(OperationKind::DbChange, 1).with_kills_from_the_start().kill_at_every_commit(
        set_up,
        async |cluster| put_settings(cluster, json!({ "kept": "2", REFUSED_SETTING: "1" })).await,
        async |cluster, ended| {
            assert_rolled_back(cluster, ended, "unknown variable 'refused'").await;
            assert_eq!(wait_until_serving(cluster).await.history.restarts, 0);
        },
    );
}

#[test]
fn settings_with_which_the_engine_crashes_are_rolled_back() {
    Case::new(OperationKind::DbChange, 1).with_kills_from_the_start().shortened().kill_at_every_commit(
        set_up,
        async |cluster| put_settings(cluster, json!({ CRASHING_SETTING: "1" })).await,
        async |cluster, ended| assert_rolled_back(cluster, ended, "db does not start").await,
    );
}

#[test]
fn a_second_change_shares_the_verdict_on_one_that_is_being_applied() {
    sim::test(1, async |cluster| {
        set_up(cluster).await;
        instance(cluster, 1).set_apply_time(Duration::from_secs(5)).unwrap();
        let first = put_settings(cluster, json!({ REFUSED_SETTING: "1" })).await.unwrap();
        let second = put_settings(cluster, json!({ REFUSED_SETTING: "1", "other": "1" })).await.unwrap();
        assert_eq!(first, second);
        assert_rolled_back(cluster, &wait_for_end(cluster, &first).await, "unknown variable").await;
    });
}

#[test]
fn a_cancelled_change_is_rolled_back() {
    sim::test(1, async |cluster| {
        set_up(cluster).await;
        instance(cluster, 1).set_apply_time(Duration::from_secs(5)).unwrap();
        let id = put_settings(cluster, json!({ "kept": "2" })).await.unwrap();
        cluster.send(Method::DELETE, &format!("{}/{id}", operation::PATH), Value::Null).await.unwrap();
        assert_eq!(wait_for_end(cluster, &id).await.state, OperationState::Cancelled);
        assert_settings(cluster, "kept=1\n").await;
    });
}

#[test]
fn a_dropped_database_leaves_the_engine_and_the_spec() {
    Case::new(OperationKind::DbDrop, 1).kill_at_every_commit(
        async |cluster| fixtures::add_database(cluster, None).await,
        async |cluster| request(cluster, Method::POST, &format!("{DB}/drop?database=shop"), Value::Null).await,
        async |cluster, ended| {
            assert_eq!(ended.outcome().unwrap().unwrap().summary, ["deleted shop of db"]);
            let primary = instance(cluster, 1);
            assert!(primary.statements().starts_with("DROP DATABASE shop\n") && !primary.users_sql().contains("shop"));
            assert!(wait_until_serving(cluster).await.databases.is_empty());
        },
    );
}
