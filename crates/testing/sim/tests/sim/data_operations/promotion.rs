//! Promotions of the replica on `s2`, after the primary on `s1` has been stopped.

use super::fixtures::{self, DB, ROWS, assert_only_containers, error_text, instance, rows, wait_until_serving};
use crate::operations::kill_points::{Case, request};
use api::{
    Error, Result,
    operation::{OperationKind, OperationState},
    resource::RecordView,
    view::InstanceState,
};
use http::Method;
use serde_json::Value;
use sim::{Cluster, stand_ins::database::Instance};

async fn set_stopped(cluster: &Cluster, stopped: bool) {
    cluster.send(Method::PUT, DB, fixtures::database_spec(Some("s2"), stopped)).await.unwrap();
}

pub async fn stop_primary(cluster: &Cluster) {
    set_stopped(cluster, true).await;
    let stopped = cluster.wait_until(async || {
        let RecordView { runs, .. } = cluster.root.get(DB).await?;
        let is_stopped = runs.iter().any(|one| one.name.as_str() == "db" && one.state == InstanceState::Stopped);
        if is_stopped { Ok(()) } else { Err(Error::failed(format!("the primary has not stopped: {runs:?}"))) }
    });
    stopped.await.unwrap();
}

async fn start(cluster: &Cluster) -> Result<String> {
    request(cluster, Method::POST, &format!("{DB}/promote"), Value::Null).await
}

#[test]
fn a_promoted_replica_has_every_row() {
    Case::new(OperationKind::DbPromotion, 2).kill_at_every_commit(
        async |cluster| {
            fixtures::add_database(cluster, Some("s2")).await;
            stop_primary(cluster).await;
            assert!(rows(cluster, 2).is_empty(), "the replica has yet to apply what it has received");
        },
        start,
        async |cluster, ended| {
            assert_eq!(ended.state, OperationState::Succeeded, "{ended:?}");
            assert_only_containers(cluster, &["db"]).await;
            let db = wait_until_serving(cluster).await;
            assert_eq!((db.server.as_str(), db.replica), ("s2", None));
            assert_eq!(instance(cluster, 2).role(), "primary");
            assert_eq!(rows(cluster, 2), ROWS);
            assert!(Instance::in_runtime(&cluster.server(1).fakes.runtime).is_none());
        },
    );
}

#[test]
#[ignore = "long: starts a cluster for each commit of the undo"]
fn a_replica_that_lacks_a_row_is_not_promoted() {
    Case::new(OperationKind::DbPromotion, 2).kill_at_every_commit(
        async |cluster| {
            fixtures::add_database(cluster, Some("s2")).await;
            instance(cluster, 2).disconnect().unwrap();
            instance(cluster, 1).insert("plum").unwrap();
            stop_primary(cluster).await;
        },
        start,
        async |cluster, ended| {
            assert!(error_text(ended).contains("the replica is at 2, and the primary at Some(3)"), "{ended:?}");
            set_stopped(cluster, false).await;
            assert_only_containers(cluster, &["db", "db-replica"]).await;
            assert_eq!([1, 2].map(|server| instance(cluster, server).role()), ["primary", "replica"]);
            assert_eq!(rows(cluster, 1), [ROWS[0], ROWS[1], "plum"]);
        },
    );
}
