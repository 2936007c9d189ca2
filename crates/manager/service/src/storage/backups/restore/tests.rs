//! Tests of restores that need no agent: stored plans, and what a resumed restore may overwrite.

use super::*;
use crate::storage::backups::{
    tests::{Manager, ROOT, name},
    work::{Restored, VolumeOnServer},
};
use api::{ClusterState, operation::OperationState};
use cluster::sample;
use serde_json::{Value, json};
use std::sync::Arc;

fn plan(scope: &Value) -> Restore {
    let point = json!({
        "id": "0a0a0a0a", "time": 1, "series": {"cluster": 1, "backup": "data", "subject": "cluster"}, "size": 1,
        "complete": true, "lead": "s1", "parts": {"s1": "0a"},
    });
    api::json::from_value(json!({"point": point, "scope": scope, "warnings": []})).unwrap()
}

/// Starts the restore of a config, and returns the id of its operation.
async fn restore_config(manager: &Manager) -> String {
    let restore = plan(&json!({"record": {
        "name": "settings", "spec": {"kind": "config", "spec": {"text": "saved-text"}}, "replace": false,
        "metadata": {"labels": {"team": "a"}, "annotations": {}},
    }}));
    let job = manager.backups.find(&manager.cluster.state(), &name("data")).unwrap();
    manager.cluster.transact(ROOT, false, |txn| job.stage_restore(txn, &restore)).await.unwrap().operation.unwrap()
}

#[tokio::test(start_paused = true)]
async fn a_new_manager_finishes_a_restore_from_its_encrypted_plan() {
    let manager = Manager::new().await;
    let id = restore_config(&manager).await;
    let stored = manager.cluster.read("").await.unwrap();
    assert!(stored.iter().all(|entry| !String::from_utf8_lossy(&entry.value).contains("saved-text")));
    let manager = manager.restart().await;
    assert_eq!(manager.ended(&id).await.state, OperationState::Succeeded);
    let metadata = manager.cluster.state().metadata_of(&ObjectRef::new(Kind::Config, "settings")).unwrap();
    assert_eq!(metadata.labels["team"], "a");
    let summary = || manager.view().status.restore.unwrap().summary.unwrap();
    assert!(summary().starts_with("restored config/settings from 0a0a0a0a") && !summary().contains("already"));

    manager.ended(&restore_config(&manager).await).await;
    assert!(summary().ends_with("; it had that value already"));
}

#[tokio::test(start_paused = true)]
async fn a_cancelled_restore_writes_nothing() {
    let manager = Manager::new().await;
    let id = restore_config(&manager).await;
    manager.backups.cancel(ROOT, &name("data"), false).await.unwrap();
    assert_eq!(manager.ended(&id).await.state, OperationState::Cancelled);
    assert_eq!(manager.view().status.restore.unwrap().error.unwrap().message, "the restore was cancelled");
    assert!(manager.cluster.state().records.get(Kind::Config, &name("settings")).is_none());
}

async fn state_with_volume(volume: &str) -> ClusterState {
    let mut state = sample::cluster().await.state();
    Arc::make_mut(state.reports.get_mut("s2").unwrap()).usage.volumes.insert(volume.to_owned());
    state
}

#[tokio::test]
async fn a_resumed_restore_overwrites_only_the_volume_that_it_was_installing() {
    let Scope::Workload(restore) = plan(&json!({"workload": {
        "target": {"kind": "volume", "name": "copy"},
        "deliveries": [{"origin": "s1", "server": "s2", "volumes": {"data": "copy"}}],
        "container": null, "job": null, "shares_name": false, "metadata": {"labels": {}, "annotations": {}},
        "records": [], "replace": false, "warnings": [],
    }}))
    .scope
    else {
        panic!("not a workload")
    };
    let state = state_with_volume("copy").await;
    let installing = |server| Restored { installing: Some(VolumeOnServer::new("copy", &name(server))), ..Restored::default() };
    for done in [Restored::default(), installing("s1")] {
        assert!(restore.check(&state, &done).unwrap_err().message.starts_with("volume/copy exists"));
    }
    restore.check(&state, &installing("s2")).unwrap();
    assert_eq!(restore.remaining(&installing("s2")).volumes(), ["data"]);
    let done = Restored { installed: [VolumeOnServer::new("copy", &name("s2"))].into(), ..Restored::default() };
    assert!(restore.remaining(&done).volumes().is_empty());
}
