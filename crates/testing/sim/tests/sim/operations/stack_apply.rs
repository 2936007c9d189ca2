//! Applying, undoing, confirming and deleting a stack. After every commit, the store must hold one whole revision.

use super::{
    fixtures::{assert_ended, require},
    kill_points::{Case, request},
};
use api::{
    Kind, Result,
    cluster::store_key,
    operation::{OperationKind, OperationState, OperationView},
    resource::{Record, Spec},
    spec::JobSpec,
    stack::Stack,
};
use http::Method;
use serde_json::{Value, json};
use sim::{
    Cluster, IMAGE,
    cluster::{BROKEN_VARIABLE, DurableStore},
    os,
};
use std::collections::BTreeSet;

const CASE: Case = Case::new(OperationKind::StackApply, 1);
const SHOP: &str = "/v1/stacks/shop";

/// Returns the objects of a version: a config, `web`, and a job that only this version has.
fn objects(version: &str, is_broken: bool) -> Value {
    let job = |name: &str, broken: bool| {
        let env = json!({ "V": version, BROKEN_VARIABLE: u8::from(broken).to_string() });
        let main = json!({ "name": "main", "image": { "name": IMAGE }, "env": env, "health": { "probe": { "tcp": 80 }, "interval": 500 } });
        let template = json!({ "containers": [main], "healthy_deadline": 1_500, "drain_timeout": 0 });
        json!({ "kind": "job", "name": name, "spec": { "template": template, "update": { "monitor": 0 } } })
    };
    json!([job("web", is_broken), job(&format!("only-{version}"), false), { "kind": "config", "name": "site", "spec": { "text": version } }])
}

/// Returns the versions of the stored jobs and of the config.
fn stored_versions(store: &DurableStore) -> Vec<String> {
    let jobs = store.keys(store_key::JOBS).into_iter().filter_map(|key| store.get::<JobSpec>(&key));
    let config = store.get::<Record>("noun/config/site").and_then(|record| match record.spec {
        Spec::Config(config) => Some(config.text.to_string()),
        _ => None,
    });
    jobs.map(|job| job.template.containers[0].env["V"].clone()).chain(config).collect()
}

async fn apply_and_wait(cluster: &Cluster, version: &str) {
    let id = request(cluster, Method::PUT, SHOP, json!({ "objects": objects(version, false) })).await.unwrap();
    let has_succeeded =
        async || require(cluster.get(&format!("/v1/operations/{id}")).await?["state"] == "succeeded", "it succeeded");
    cluster.wait_until(has_succeeded).await.unwrap();
}

async fn set_up(cluster: &Cluster) {
    apply_and_wait(cluster, "1").await;
    cluster.store.observe(Box::new(|store, _| {
        let versions = stored_versions(store);
        if versions.len() != 3 || BTreeSet::from_iter(&versions).len() != 1 {
            os::fail(format!("the store holds a mixture of revisions: {versions:?}"));
        }
    }));
}

async fn apply(cluster: &Cluster, is_broken: bool, confirm_within: Option<u64>) -> Result<String> {
    request(cluster, Method::PUT, SHOP, json!({ "objects": objects("2", is_broken), "confirm_within": confirm_within })).await
}

/// Checks that the store and the server have this version alone, and that the stack is at this revision.
async fn assert_version(cluster: &Cluster, ended: &OperationView, state: OperationState, (version, revision): (&str, u32)) {
    assert_ended(cluster, ended, state).await;
    assert!(ended.error.iter().all(|error| error.kind == Kind::RolledBack), "{ended:?}");
    assert_eq!(stored_versions(&cluster.store), [version; 3]);
    let pods = cluster.server(1).fakes.runtime.pods();
    let have: Vec<_> = pods.values().map(|(pod, _)| pod.containers[0].env.contains(&format!("V={version}"))).collect();
    assert_eq!(have, [true; 2]);
    let stack: Stack = cluster.store.get("stack/shop").unwrap();
    assert_eq!((stack.revision, stack.confirm_by), (revision, None));
    assert_eq!(cluster.store.keys(store_key::STACK_REVISIONS).len(), stack.history.len());
}

#[test]
fn an_apply_finishes() {
    let start = async |cluster: &Cluster| apply(cluster, false, None).await;
    CASE.shortened().kill_at_every_commit(set_up, start, async |cluster, ended| {
        assert_version(cluster, ended, OperationState::Succeeded, ("2", 2)).await;
    });
}

#[test]
fn a_broken_revision_is_rolled_back() {
    let start = async |cluster: &Cluster| apply(cluster, true, None).await;
    CASE.shortened().kill_at_every_commit(set_up, start, async |cluster, ended| {
        assert_version(cluster, ended, OperationState::Failed, ("1", 1)).await;
    });
}

#[test]
fn an_undo_finishes() {
    let set_up = async |cluster: &Cluster| {
        set_up(cluster).await;
        apply_and_wait(cluster, "2").await;
    };
    let start = async |cluster: &Cluster| request(cluster, Method::POST, &format!("{SHOP}/undo"), json!({})).await;
    CASE.shortened().kill_at_every_commit(set_up, start, async |cluster, ended| {
        assert_version(cluster, ended, OperationState::Succeeded, ("1", 3)).await;
    });
}

#[test]
fn a_revision_that_is_not_confirmed_is_rolled_back() {
    let start = async |cluster: &Cluster| apply(cluster, false, Some(2_000)).await;
    CASE.shortened().kill_at_every_commit(set_up, start, async |cluster, ended| {
        assert_version(cluster, ended, OperationState::Failed, ("1", 1)).await;
    });
}

#[test]
fn a_confirmed_revision_stays() {
    let start = async |cluster: &Cluster| {
        let id = apply(cluster, false, Some(600_000)).await;
        // A client whose response was lost finds the change by the stack's state.
        let is_started = || cluster.store.keys(store_key::OPERATIONS).len() > 1;
        let confirm = async || {
            let _ = cluster.send(Method::POST, &format!("{SHOP}/confirm"), Value::Null).await;
            require(!is_started() || cluster.get(SHOP).await?["history"][1]["state"] == "applied", "it is confirmed")
        };
        cluster.wait_until(confirm).await.unwrap();
        id
    };
    CASE.shortened().kill_at_every_commit(set_up, start, async |cluster, ended| {
        assert_version(cluster, ended, OperationState::Succeeded, ("2", 2)).await;
    });
}

#[test]
fn a_deletion_finishes() {
    let set_up = async |cluster: &Cluster| apply_and_wait(cluster, "1").await;
    let start = async |cluster: &Cluster| request(cluster, Method::DELETE, SHOP, Value::Null).await;
    CASE.shortened().kill_at_every_commit(set_up, start, async |cluster, ended| {
        assert_ended(cluster, ended, OperationState::Succeeded).await;
        assert_eq!((stored_versions(&cluster.store), cluster.store.keys("stack")), (Vec::new(), Vec::new()));
    });
}
