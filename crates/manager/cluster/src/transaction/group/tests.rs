//! Tests of concurrent transactions. Futures that are joined in one task are all queued before their group is closed.

use super::{
    super::tests::{job, metadata, open},
    *,
};
use crate::sample;
use admit::Actor;
use api::{Error, Kind, Result, cluster::event::EventReason, object::ObjectKind};
use base::supervise::Scope;
use futures_util::{
    FutureExt as _,
    future::{join, join_all, join3},
};

async fn run(cluster: &Cluster, stage: impl FnMut(&mut Transaction) -> Result<()> + Send) -> Result<Revision> {
    Ok(cluster.transact(&Actor::ROOT, false, stage).await?.revision)
}

/// Creates a job that must fit, and whose name must be free.
async fn create(cluster: &Cluster, name: &str, memory: u64) -> Result<Revision> {
    let job = job(name, memory);
    let stage = |txn: &mut Transaction| {
        if txn.state().jobs.contains_key(name) {
            return Err(Error::conflict("it exists"));
        }
        txn.require_placement(&job.name);
        txn.event(ObjectRef::new(ObjectKind::Job, name), EventReason::Created, "created");
        txn.put(&job)
    };
    run(cluster, stage).await
}

#[tokio::test(start_paused = true)]
async fn a_refusal_does_not_split_a_group() {
    let (cluster, _) = open().await;
    let (a, again, b) = join3(create(&cluster, "a", 1), create(&cluster, "a", 1), create(&cluster, "b", 1)).await;
    assert_eq!(again.unwrap_err().message, "it exists");
    assert_eq!([a.unwrap(), b.unwrap()], [metadata(&cluster, "a").unwrap().revision; 2]);
}

#[tokio::test(start_paused = true)]
async fn the_earlier_job_keeps_its_room_before_it_is_placed() {
    for [first, second] in [["a", "b"], ["b", "a"]] {
        let (cluster, _) = open().await;
        let (first, second) = join(create(&cluster, first, 500), create(&cluster, second, 560)).await;
        first.unwrap();
        assert_eq!(second.unwrap_err().kind, Kind::NotPlaced);
    }
}

#[tokio::test(start_paused = true)]
async fn each_version_of_an_object_has_its_own_revision() {
    let (cluster, _) = open().await;
    let first = create(&cluster, "a", 1).await.unwrap();
    let put = |memory| run(&cluster, move |txn| txn.put(&job("a", memory)));
    assert_eq!(Vec::from_iter(join_all([2, 3, 4].map(put)).await.into_iter().flatten()), [first + 1, first + 2, first + 3]);
    assert_eq!(metadata(&cluster, "a").unwrap().generation, 4);
    let if_unchanged = run(&cluster, |txn| {
        if txn.cached().revisions["job/a"] > first + 3 { Err(Error::conflict("changed")) } else { txn.put(&job("b", 1)) }
    });
    assert_eq!(join(put(5), if_unchanged).await.1.unwrap_err().message, "changed");
}

#[tokio::test(start_paused = true)]
async fn no_answer_is_based_on_a_commit_that_fails() {
    let (old, store) = open().await;
    sample::open(store, &Scope::new()).await;
    let ensure = run(&old, |txn| if txn.state().jobs.contains_key("a") { Ok(()) } else { txn.put(&job("a", 1)) });
    let (created, ensured) = join(join_all(["a", "a", "b"].map(|name| create(&old, name, 1))), ensure).await;
    for result in created.into_iter().chain([ensured]) {
        assert_eq!(result.unwrap_err().message, crate::deposed().message);
    }
}

#[tokio::test(start_paused = true)]
async fn a_group_that_loses_a_race_is_staged_again() {
    let (cluster, store) = open().await;
    let intruder = store.commit(Commit::new().put(store_key::NEXT_INSTANCE, "301"));
    let (created, _) = join(join_all(["a", "b", "a"].map(|name| create(&cluster, name, 1))), intruder).await;
    assert!(created[1].is_ok() && created[0].is_ok() != created[2].is_ok(), "{created:?}");
}

#[tokio::test(start_paused = true)]
async fn a_cancelled_caller_affects_no_other_and_keeps_its_events() {
    let (cluster, _) = open().await;
    let last = cluster.events().last();
    assert!(create(&cluster, "a", 1).now_or_never().is_none());
    assert_eq!(create(&cluster, "b", 1).await.unwrap(), metadata(&cluster, "a").unwrap().revision);
    assert_eq!(cluster.events().last(), last + 2);
}

#[tokio::test(start_paused = true)]
async fn a_transaction_that_the_store_refuses_fails_alone() {
    let faults: [fn(&mut Transaction) -> Result<()>; 4] = [
        |txn| txn.put_encoded("large", vec![0; store::MAX_VALUE + 1].into()),
        |txn| txn.put_at("k".repeat(store::MAX_KEY + 1), &1),
        |txn| (0..store::MAX_WRITES).try_for_each(|number| txn.put_at(format!("k{number}"), &1)),
        |txn| txn.put_at("k", &1).map(|()| txn.require_revision("renewal/s1", 7)),
    ];
    for fault in faults {
        let (cluster, _) = open().await;
        let (a, faulty, b) = join3(create(&cluster, "a", 1), run(&cluster, fault), create(&cluster, "b", 1)).await;
        assert_eq!([a.is_ok(), faulty.is_ok(), b.is_ok()], [true, false, true]);
    }
}

#[tokio::test(start_paused = true)]
async fn an_abandoned_attempt_is_not_committed() {
    let (cluster, _) = open().await;
    let careful = run(&cluster, |txn| txn.put(&job(if txn.abandon_if_tentative() { "wrong" } else { "b" }, 1)));
    let (a, b) = join(create(&cluster, "a", 1), careful).await;
    assert!(a.unwrap() < b.unwrap() && metadata(&cluster, "wrong").is_none());
}

#[tokio::test(start_paused = true)]
async fn a_transaction_sees_the_soft_state_from_before_its_call() {
    let (cluster, _) = open().await;
    let late = async {
        cluster.cache().set_liveness(&"s2".parse().unwrap(), api::cluster::server::Liveness::Lost);
        create(&cluster, "b", 1).await
    };
    assert_eq!(join(create(&cluster, "a", 1), late).await.1.unwrap_err().kind, Kind::NotPlaced);
}

#[tokio::test(start_paused = true)]
async fn the_feed_names_the_actor_of_each_change() {
    let (cluster, _) = open().await;
    let from = cluster.state().revision;
    let put = async |name| cluster.transact(&Actor::system(name), false, |txn| txn.put(&job(name, 1))).await.unwrap();
    join(put("a"), put("b")).await;
    let line = cluster.feed().after(from).unwrap().0.remove(0);
    let actors = Vec::from_iter(line.changes.iter().map(|change| change.actor.as_deref()));
    assert_eq!((line.actor.as_deref(), actors), (Some("system:a, system:b"), vec![Some("system:a"), Some("system:b")]));
    let part = crate::feed::change_set(line.revision, line.actor.clone(), line.changes[1..].to_vec());
    assert_eq!((part.actor.as_deref(), part.changes[0].actor.as_deref()), (Some("system:b"), None));
}

#[tokio::test(start_paused = true)]
async fn a_commit_has_one_actor_while_the_feed_is_watched() {
    let (cluster, _) = open().await;
    let (from, watch) = (cluster.state().revision, cluster.feed().separate_actors());
    let put = async |actor, name| cluster.transact(&Actor::system(actor), false, |txn| txn.put(&job(name, 1))).await.unwrap();
    join3(put("a", "one"), put("a", "two"), put("b", "three")).await;
    drop(watch);
    join(put("a", "four"), put("b", "five")).await;
    let (lines, _) = cluster.feed().after(from).unwrap();
    let lines = Vec::from_iter(lines.iter().map(|line| (line.actor.as_deref().unwrap(), line.changes.len())));
    assert_eq!(lines, [("system:a", 2), ("system:b", 1), ("system:a, system:b", 2)]);
}
