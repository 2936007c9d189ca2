//! Runs and proofs of a database's backup.

use super::fixtures::{self, BACKUP, REPOSITORY, ROWS, assert_only_containers, error_text, rows};
use crate::operations::kill_points::{Case, request};
use api::{
    Error, Result,
    backup::{self, BackupView, Point, Status},
    operation::{OperationKind, OperationState},
};
use http::Method;
use serde_json::{Value, json};
use sim::{
    Cluster,
    stand_ins::{backup_worker, database::Data},
};
use std::{path::Path, time::Duration};

/// The rows of the database when the operation starts. The last is in no restore point.
const NEW_ROWS: [&str; 3] = [ROWS[0], ROWS[1], "plum"];

async fn set_up(cluster: &Cluster) {
    set_up_with_hooks(cluster, json!({})).await;
}

/// Sets up a backup whose proofs start no container, which makes a run much shorter.
async fn set_up_without_check(cluster: &Cluster) {
    set_up_with_hooks(cluster, json!({ "check": "none" })).await;
}

async fn set_up_with_hooks(cluster: &Cluster, hooks: Value) {
    fixtures::add_database(cluster, None).await;
    fixtures::add_backup(cluster, json!({ "subject": { "kind": "db", "name": "db" }, "hooks": hooks })).await;
    fixtures::instance(cluster, 1).insert(NEW_ROWS[2]).unwrap();
}

async fn start(cluster: &Cluster, verb: &str) -> Result<String> {
    request(cluster, Method::POST, &format!("{BACKUP}/{verb}"), Value::Null).await
}

/// Returns the rows in each snapshot of the repository, oldest first.
fn saved_rows() -> Vec<Vec<String>> {
    let table = Path::new("volumes/db.db/mysql/table.json");
    let all = backup_worker::snapshots(REPOSITORY).unwrap();
    all.iter().map(|one| serde_json::from_slice::<Data>(one.files[table].as_ref().unwrap()).unwrap().rows).collect()
}

/// Checks that the backup is idle and has left the database as it was. Returns its status and its newest restore point.
async fn assert_idle(cluster: &Cluster) -> (Status, Point) {
    assert_only_containers(cluster, &["db"]).await;
    assert_eq!(rows(cluster, 1), NEW_ROWS);
    let view = cluster.root.get::<Vec<BackupView>>(backup::STATUS).await.unwrap().remove(0);
    assert_eq!(view.activity, None);
    (view.status, cluster.root.get::<Vec<Point>>(&format!("{BACKUP}/points")).await.unwrap().pop().unwrap())
}

#[test]
fn a_backup_replaces_the_old_restore_point_or_keeps_it() {
    Case::new(OperationKind::Backup, 1).kill_at_every_commit(
        set_up_without_check,
        async |cluster| start(cluster, "run").await,
        async |cluster, ended| {
            if ended.state != OperationState::Succeeded {
                let error = error_text(ended);
                assert!(error.contains("interrupted by a restart of the manager"), "{error}");
                assert_idle(cluster).await;
                assert_eq!(saved_rows()[0], ROWS);
                assert!(saved_rows().len() == 1 || error.contains("stays in the repository"), "{error}");
                fixtures::run_to_success(cluster, &format!("{BACKUP}/run"), Value::Null).await;
            }
            let (status, point) = assert_idle(cluster).await;
            assert_eq!(saved_rows(), [NEW_ROWS]);
            assert_eq!((status.failure(), status.saved), (None, Some(point.time)));
            assert_eq!(status.proven_point, Some(point.id));
        },
    );
}

#[test]
fn a_backup_that_is_cancelled_while_it_saves_adds_no_restore_point() {
    Case::new(OperationKind::Backup, 1).cancelled_in("save").kill_at_every_commit(
        set_up_without_check,
        async |cluster| start(cluster, "run").await,
        async |cluster, ended| {
            assert_ne!(ended.state, OperationState::Succeeded);
            let (status, point) = assert_idle(cluster).await;
            assert_eq!(saved_rows(), [ROWS]);
            assert_eq!(status.saved, Some(point.time));
        },
    );
}

#[test]
fn a_proof_checks_a_copy_and_removes_it() {
    Case::new(OperationKind::BackupProof, 1).kill_at_every_commit(
        set_up,
        async |cluster| start(cluster, "prove").await,
        async |cluster, ended| {
            assert_eq!(ended.state, OperationState::Succeeded, "{ended:?}");
            let (status, point) = assert_idle(cluster).await;
            let summary = status.proof.unwrap().summary.unwrap();
            assert!(summary.starts_with(&format!("proved {}", point.id)) && summary.ends_with("checked db"), "{summary}");
            assert!(status.proven > Some(ended.started));
            assert_eq!(saved_rows(), [ROWS]);
        },
    );
}

#[test]
#[ignore = "long: starts a cluster for each commit of the undo"]
fn a_proof_that_is_cancelled_while_its_copy_runs_removes_the_copy() {
    Case::new(OperationKind::BackupProof, 1).cancelled_in("prove").kill_at_every_commit(
        set_up,
        async |cluster| {
            let (id, runtime) = (start(cluster, "prove").await?, &cluster.server(1).fakes.runtime);
            let has_copy = async {
                while runtime.pods().values().filter(|(_, status)| status.pid.is_some()).count() < 2 {
                    cluster.advance(Duration::from_millis(10)).await;
                }
            };
            tokio::time::timeout(Duration::from_secs(60), has_copy).await.map_err(|_| Error::failed("no copy runs"))?;
            Ok(id)
        },
        async |cluster, ended| {
            assert_eq!(ended.state, OperationState::Cancelled, "{ended:?}");
            let (status, _) = assert_idle(cluster).await;
            assert_eq!(status.proof.unwrap().error.unwrap().message, "the proof was cancelled");
            assert!(status.proven < Some(ended.started));
        },
    );
}

#[test]
fn a_point_is_removed_from_a_full_repository_whenever_the_manager_dies() {
    Case::new(OperationKind::BackupMaintenance, 1).shortened().kill_at_every_commit(
        async |cluster| {
            set_up_without_check(cluster).await;
            backup_worker::fill(REPOSITORY).unwrap();
        },
        async |cluster| {
            let id = backup_worker::snapshots(REPOSITORY)?.remove(0).listed.id;
            request(cluster, Method::POST, &format!("{BACKUP}/forget"), json!({ "points": [id], "force": true })).await
        },
        async |cluster, ended| {
            assert_eq!(ended.state, OperationState::Succeeded, "{ended:?}");
            let status = cluster.root.get::<Vec<BackupView>>(backup::STATUS).await.unwrap().remove(0).status;
            assert_eq!((saved_rows().len(), status.saved, status.proven_point), (0, None, None));
            fixtures::run_to_success(cluster, &format!("{BACKUP}/run"), Value::Null).await;
            assert_eq!(saved_rows(), [NEW_ROWS]);
        },
    );
}

#[test]
fn a_proof_of_a_damaged_repository_fails() {
    sim::test(1, async |cluster| {
        set_up(cluster).await;
        backup_worker::damage(REPOSITORY).unwrap();
        let ended = fixtures::wait_for_end(cluster, &start(cluster, "prove").await.unwrap()).await;
        assert!(error_text(&ended).contains("is damaged"), "{ended:?}");
        assert_eq!(assert_idle(cluster).await.0.failure().unwrap().0, "proof-failed");
    });
}
