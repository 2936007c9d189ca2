//! Tests of the records of transfers and their operations. The runner is not started, so no agent is called.

use super::*;
use crate::Services;
use api::{
    Kind, Name,
    cluster::store_key,
    object::{ObjectKind, ObjectMeta, ObjectRef},
    operation::OperationState,
    spec::ContainerSpec,
};
use serde_json::json;

const ROOT: &Actor = &Actor::ROOT;

fn name(text: &str) -> Name {
    text.parse().unwrap()
}

/// Returns the sample cluster with a stopped container c3 on s1, which has a label, an annotation and an owner.
async fn sample() -> Services {
    let services = Services::sample().await;
    let template = json!({"containers": [{"name": "main", "image": {"name": "web:latest", "digest": "sha256:00"}}]});
    let spec = json!({"name": "c3", "template": template, "power": "off", "created": 4});
    let spec: ContainerSpec = api::json::from_value(spec).unwrap();
    let plan = json!({"placement": {
        "id": "ae", "slot": 0, "server": "s1", "address": "10.0.1.5", "revision": 0, "wanted": "run", "placed": 1000,
        "reason": "test",
    }});
    let stored = services.cluster.transact(ROOT, false, |txn| {
        txn.put(&spec)?;
        txn.put_at(store_key::for_name(store_key::CONTAINER_PLANS, &spec.name), &plan)?;
        txn.set_owner(&steps::container(&spec.name), &ObjectRef::new(ObjectKind::App, "blog"))?;
        txn.edit_metadata(&steps::container(&spec.name), |metadata| {
            metadata.labels.insert("team".into(), "a".into());
            metadata.annotations.insert("note".into(), "kept".into());
        })
    });
    stored.await.unwrap();
    services
}

async fn begin(services: &Services, moves: bool, new_name: Option<&str>) -> TransferAccepted {
    let request = TransferRequest { server: Some(name("s2")), name: new_name.map(name), moves, ..TransferRequest::default() };
    services.transfers.begin(ROOT, &"c3".parse().unwrap(), request).await.unwrap()
}

/// Commits one transition of the only transfer.
async fn take(services: &Services, step: impl Fn(&mut Transaction, Transfer) -> Result<()> + Sync) {
    let committed = services.cluster.transact(ROOT, false, |txn| {
        let transfer = Transfer::clone(txn.state().transfers.values().next().unwrap());
        step(txn, transfer)
    });
    committed.await.unwrap();
}

fn metadata(services: &Services, container: &str) -> Option<ObjectMeta> {
    services.cluster.state().metadata_of(&steps::container(&name(container)))
}

fn assert_same_but_uid(one: &ObjectMeta, other: &ObjectMeta) {
    assert_eq!((&one.labels, &one.annotations, &one.owner), (&other.labels, &other.annotations, &other.owner));
}

#[tokio::test(start_paused = true)]
async fn a_transfer_has_one_operation_and_reserves_one_instance_id() {
    let services = sample().await;
    let (first, repeated) = (begin(&services, true, None).await, begin(&services, true, None).await);
    assert_eq!((first.id, services.cluster.state().next_instance), (Some(InstanceId(300)), 301));
    assert_eq!((repeated.id, &repeated.operation), (first.id, &first.operation));
    let [operation] = &services.operations.list()[..] else { panic!("not one operation") };
    assert_eq!((Some(&operation.id), operation.description.as_str()), (first.operation.as_ref(), "move s1:c3 to s2:c3"));
    assert_eq!(services.transfers.list(api::project::ProjectScope::All)[0].operation, first.operation);
}

#[tokio::test(start_paused = true)]
async fn a_moved_container_keeps_its_metadata_and_a_renamed_one_all_but_its_uid() {
    for new_name in ["c3", "c4"] {
        let services = sample().await;
        let before = metadata(&services, "c3").unwrap();
        let id = begin(&services, true, Some(new_name)).await.id.unwrap().to_string();
        take(&services, steps::stop).await;
        take(&services, steps::switch).await;
        let moved = metadata(&services, new_name).unwrap();
        assert_same_but_uid(&moved, &before);
        assert_eq!((moved.uid == before.uid, metadata(&services, "c3").is_some()), (new_name == "c3", new_name == "c3"));
        services.transfers.cancel(ROOT, &id, false).await.unwrap();
        let restored = metadata(&services, "c3").unwrap();
        assert_same_but_uid(&restored, &before);
        assert_eq!((restored.uid == before.uid, metadata(&services, "c4")), (new_name == "c3", None));
    }
}

#[tokio::test(start_paused = true)]
async fn a_copy_is_a_new_object() {
    let services = sample().await;
    let before = metadata(&services, "c3").unwrap();
    begin(&services, false, Some("c4")).await;
    take(&services, steps::switch).await;
    let copy = metadata(&services, "c4").unwrap();
    assert!(copy.uid != before.uid && copy.owner.is_none());
    assert_eq!(metadata(&services, "c3").unwrap().uid, before.uid);
}

#[tokio::test(start_paused = true)]
async fn both_routes_cancel_until_the_container_has_run_on_the_target() {
    for (by_operation, is_up) in [(false, false), (true, false), (false, true), (true, true)] {
        let services = sample().await;
        let accepted = begin(&services, true, None).await;
        let (id, operation) = (accepted.id.unwrap().to_string(), accepted.operation.unwrap());
        take(&services, steps::stop).await;
        take(&services, steps::switch).await;
        if is_up {
            take(&services, steps::mark_target_up).await;
        }
        let cancelled = match by_operation {
            true => services.runner.cancel(ROOT, &operation, false).await,
            false => services.transfers.cancel(ROOT, &id, false).await,
        };
        let refusal = cancelled.err().map(|error| (error.kind, error.message));
        let states = (services.transfers.get(&id).unwrap().state, services.operations.get(&operation).unwrap().state);
        if is_up {
            assert_eq!(refusal, Some((Kind::Conflict, "it is too late to cancel: c3 is on s2".to_owned())));
            assert_eq!(states, (TransferState::Starting, OperationState::Running));
        } else {
            assert_eq!((refusal, states), (None, (TransferState::Undoing, OperationState::Undoing)));
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_transfer_from_format_1_is_adopted_once() {
    let services = sample().await;
    let request = TransferRequest { server: Some(name("s2")), moves: true, ..TransferRequest::default() };
    let stored = services.cluster.transact(ROOT, false, |txn| {
        let state = txn.state();
        let transfer = admit::transfer::draft(&state, state.containers.get("c3").unwrap(), &request, txn.now())?;
        steps::start(txn, &transfer)
    });
    stored.await.unwrap();
    services.transfers.adopt().await.unwrap();
    services.transfers.adopt().await.unwrap();
    let [operation] = &services.operations.list()[..] else { panic!("not one operation") };
    assert_eq!(services.transfers.list(api::project::ProjectScope::All)[0].operation.as_ref(), Some(&operation.id));
}
