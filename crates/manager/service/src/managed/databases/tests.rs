//! Tests of the operations on databases. The sample cluster has no planner, so an instance has no containers and no agent is
//! called.

use super::{RestoreOptions, dump, find_db};
use crate::{Services, state::records};
use admit::Actor;
use api::{
    Kind, Name,
    operation::{OperationState, OperationView},
    resource::{Db, db::UpgradePhase},
};
use bytes::Bytes;
use futures_util::{StreamExt as _, stream};
use serde_json::{Value, json};

static ROOT: Actor = Actor::ROOT;

fn name() -> Name {
    "db".parse().unwrap()
}

/// Returns a running manager with the instance `db`, which has these upgrades.
async fn manager(upgrades: Value) -> Services {
    let services = Services::sample().await;
    let spec = json!({
        "engine": "mysql", "server": "s1", "image": {"name": "web", "digest": "sha256:00"}, "replication": {},
        "databases": ["blog", "shop"], "upgrades": upgrades,
    });
    let record = records::next_version(None, &name(), api::json::from_value::<Db>(spec).unwrap().into(), None).unwrap();
    services.cluster.transact(&ROOT, false, |txn| txn.put(&record)).await.unwrap();
    services.runner.start(&services.scope);
    services
}

/// Returns a manager that has adopted an upgrade in its conversion, and the id of the operation.
async fn upgrading() -> (Services, String) {
    let upgrade = json!({"started": 5, "image": {"name": "new", "digest": "sha256:01"}, "phase": "converting", "major": true});
    let services = manager(json!({"latest": upgrade})).await;
    for _ in 0..2 {
        services.databases.adopt_upgrades(&ROOT).await.unwrap();
    }
    let [operation] = <[OperationView; 1]>::try_from(services.operations.list()).unwrap();
    (services, operation.id)
}

fn stored(services: &Services) -> Db {
    find_db(&services.cluster.state(), &name()).unwrap().clone()
}

#[tokio::test(start_paused = true)]
async fn a_cancelled_upgrade_returns_to_the_old_image() {
    let (services, id) = upgrading().await;
    services.runner.cancel(&ROOT, &id, false).await.unwrap();
    let ended = services.operations.wait(&id).await.unwrap();
    assert_eq!((ended.state, ended.error.unwrap().details), (OperationState::Cancelled, Vec::new()));
    assert_eq!(ended.result.unwrap().value.unwrap()["phase"], "failed");
    let db = stored(&services);
    assert_eq!((db.image.name.as_str(), db.upgrades.latest.unwrap().phase), ("web", UpgradePhase::Failed));
    assert_eq!(db.history.primary_restarts, 1);
}

#[tokio::test(start_paused = true)]
async fn an_upgrade_whose_server_is_lost_is_rolled_back() {
    let (services, id) = upgrading().await;
    services.cluster.cache().update(|cached| {
        cached.state.liveness.insert("s1".parse().unwrap(), api::cluster::server::Liveness::Lost);
    });
    let error = services.operations.outcome(&id).await.unwrap_err();
    assert_eq!((error.kind, error.details), (Kind::RolledBack, vec!["server s1 does not answer".to_owned()]));
    assert!(stored(&services).upgrades.active().is_none());
}

#[tokio::test(start_paused = true)]
async fn a_refused_request_starts_no_operation() {
    let (services, name) = (manager(json!({})).await, name());
    let databases = &services.databases;
    assert_eq!(databases.promote(&ROOT, &name, false, false).await.unwrap_err().message, "db has no replica to promote");
    assert_eq!(databases.dump(&ROOT, &name, None).await.err().unwrap().message, "specify which database of db: blog,shop");
    assert_eq!(databases.dump(&ROOT, &name, Some("nope")).await.err().unwrap().kind, Kind::NotFound);
    let options = RestoreOptions { database: Some("shop".to_owned()), ..RestoreOptions::default() };
    assert_eq!(
        databases.restore(&ROOT, &name, options, stream::empty().boxed()).await.err().unwrap().message,
        "the dump is empty"
    );
    assert!(services.operations.list().is_empty());
}

#[tokio::test(start_paused = true)]
async fn the_client_of_a_failed_dump_or_restore_gets_the_error() {
    let (services, name) = (manager(json!({})).await, name());
    let error = services.databases.dump(&ROOT, &name, Some("shop")).await.err().unwrap();
    assert_eq!(services.operations.list()[0].error, Some(error));
    let options = RestoreOptions { database: Some("shop".to_owned()), ..RestoreOptions::default() };
    let upload = stream::iter([Ok(Bytes::from_static(b"CREATE TABLE t (n INT);"))]).boxed();
    let (_, updates) = services.databases.restore(&ROOT, &name, options, upload).await.unwrap();
    assert_eq!(updates.collect::<Vec<_>>().await.pop().unwrap().state, OperationState::Failed);
}

#[tokio::test(start_paused = true)]
async fn a_dump_whose_stream_is_gone_fails() {
    let services = manager(json!({})).await;
    let started = services.cluster.transact_with(&ROOT, false, |txn| {
        let data = api::json::from_value(json!({"instance": "db", "database": "shop", "download": "gone"})).unwrap();
        let (target, description, steps) = (super::db_ref(&name()), "dump".to_owned(), vec![dump::Step::Stream]);
        operation::start::<dump::Dumping>(txn, operation::Start { target, description, steps, data, secret: None })
    });
    let error = services.operations.outcome(&started.await.unwrap().0).await.unwrap_err();
    assert!(error.message.contains("the backup of shop is incomplete"), "{error}");
}
