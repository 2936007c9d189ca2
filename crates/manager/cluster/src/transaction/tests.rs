//! Tests of transactions on the sample cluster.

use crate::{Cluster, Transaction, keyring, sample};
use admit::Actor;
use api::{
    Error, Kind, Result,
    cluster::{event::EventReason, store_key},
    object::{ObjectKind, ObjectMeta, ObjectRef},
    spec::JobSpec,
};
use base::supervise::Scope;
use futures_util::FutureExt as _;
use serde_json::json;
use std::sync::Arc;
use store::{Commit, Store, Write};

static ROOT: Actor = Actor::ROOT;

/// Returns a job with one instance that needs this much memory, in megabytes. Each sample server has a gigabyte.
pub(super) fn job(name: &str, memory: u64) -> JobSpec {
    let container = json!({"name": "main", "image": {"name": "web", "digest": "sha256:00"}, "limits": {"memory": memory << 20}});
    let job = json!({
        "name": name, "count": 1, "revision": 1, "created": 9, "template": {"containers": [container]},
        "placement": {"servers": ["s2"]},
    });
    api::json::from_value(job).unwrap()
}

pub(super) fn metadata(cluster: &Cluster, job: &str) -> Option<ObjectMeta> {
    cluster.state().metadata_of(&ObjectRef::new(ObjectKind::Job, job))
}

pub(super) async fn open() -> (Cluster, Arc<dyn Store>) {
    let store = sample::store().await;
    (sample::open(store.clone(), &Scope::new()).await, store)
}

fn stage_two(txn: &mut Transaction, memory: u64) -> Result<()> {
    for job in [job("one", memory), job("two", memory)] {
        txn.put(&job)?;
        txn.require_placement(&job.name);
        txn.note(format!("make {}", job.name));
        txn.event(ObjectRef::new(ObjectKind::Job, &job.name), EventReason::Created, "created");
    }
    Ok(())
}

#[tokio::test]
async fn staged_objects_are_committed_together_with_their_events() {
    let (cluster, _) = open().await;
    let (last, actor) = (cluster.events().last(), Actor::system("test"));
    let changed = cluster.transact(&actor, false, |txn| stage_two(txn, 16)).await.unwrap();
    assert_eq!(changed.summary, ["make one", "make two"]);
    assert_eq!(["one", "two"].map(|name| metadata(&cluster, name).unwrap().revision), [changed.revision; 2]);
    let event = &cluster.events().after(last).await[0];
    assert_eq!((event.reason, event.actor.as_deref()), (EventReason::Created, Some("system:test")));
    assert_eq!(event.object, Some(metadata(&cluster, "one").unwrap().reference()));
}

#[tokio::test]
async fn a_dry_run_and_a_failed_transaction_have_no_effect() {
    let (cluster, store) = open().await;
    let before = (store.read("").await.unwrap(), cluster.events().last());
    let dry = cluster.transact(&ROOT, true, |txn| stage_two(txn, 16)).await.unwrap();
    assert_eq!((dry.revision, dry.unchanged, dry.summary.len()), (0, false, 2));
    let failed = cluster.transact(&ROOT, false, |txn| stage_two(txn, 16).and(Err(Error::usage("the third is invalid"))));
    assert_eq!(failed.await.unwrap_err().message, "the third is invalid");
    assert_eq!((store.read("").await.unwrap(), cluster.events().last()), before);
    assert!(metadata(&cluster, "one").is_none());
}

#[tokio::test]
async fn staged_objects_compete_in_the_trial_placement() {
    let (cluster, _) = open().await;
    let alone = cluster.transact(&ROOT, true, |txn| {
        let job = job("one", 500);
        txn.require_placement(&job.name);
        txn.put(&job)
    });
    alone.await.unwrap();
    for dry_run in [true, false] {
        assert_eq!(cluster.transact(&ROOT, dry_run, |txn| stage_two(txn, 530)).await.unwrap_err().kind, Kind::NotPlaced);
    }
    assert!(metadata(&cluster, "one").is_none());
}

#[tokio::test]
async fn the_generation_counts_changes_and_the_uid_lasts_until_deletion() {
    let (cluster, _) = open().await;
    let put = async |memories: &[u64]| {
        let stage = |txn: &mut Transaction| memories.iter().try_for_each(|memory| txn.put(&job("one", *memory)));
        cluster.transact(&ROOT, false, stage).await.unwrap();
        metadata(&cluster, "one").map(|metadata| (metadata.uid, metadata.generation)).unwrap()
    };
    let (uid, first) = put(&[8, 16]).await;
    assert_eq!((first, put(&[16]).await, put(&[32, 64]).await), (1, (uid, 1), (uid, 2)));
    cluster.transact(&ROOT, false, |txn| txn.remove(&job("one", 64))).await.unwrap();
    assert!(metadata(&cluster, "one").is_none());
    let (new_uid, generation) = put(&[64]).await;
    assert!(new_uid != uid && generation == 1);
}

#[tokio::test]
async fn deleting_a_missing_key_commits_nothing() {
    let (cluster, _) = open().await;
    let changed = cluster.transact(&ROOT, false, |txn| txn.remove(&job("none", 1))).await.unwrap();
    assert_eq!((changed.revision, changed.unchanged), (0, true));
}

/// Another writer commits between admission and the commit, without this manager's queue. It touches no key that the transaction
/// writes.
#[tokio::test]
async fn a_transaction_starts_again_if_something_that_it_read_has_changed() {
    let rival = Commit::new().put("job/two", serde_json::to_vec(&job("two", 1)).unwrap()).put(store_key::LAST_CHANGE, "\"root\"");
    for intruder in [rival, Commit::new().put(store_key::NEXT_INSTANCE, "301")] {
        let (cluster, store) = open().await;
        let (before, mut intruder) = (cluster.state().revision, Some(intruder));
        let outcome = cluster.transact(&ROOT, false, |txn| {
            if let Some(commit) = intruder.take() {
                store.commit(commit).now_or_never().unwrap().unwrap();
            }
            if txn.state().revision > before { Err(Error::conflict("saw the other write")) } else { txn.put(&job("one", 1)) }
        });
        assert_eq!(outcome.await.unwrap_err().message, "saw the other write");
        assert!(store.get("job/one").await.unwrap().is_none());
    }
}

#[tokio::test]
async fn a_required_revision_is_not_retried() {
    let (cluster, _) = open().await;
    let mut attempts = 0;
    let outcome = cluster.transact(&ROOT, false, |txn| {
        attempts += 1;
        txn.require_revision("renewal/s1", 7);
        txn.put(&job("one", 1))
    });
    assert_eq!((outcome.await.unwrap_err().kind, attempts), (Kind::Conflict, 1));
}

/// These are all the ways in which a running manager reaches the store.
#[tokio::test]
async fn a_deposed_leader_can_write_nothing() {
    let (store, scope) = (sample::store().await, Scope::new());
    let old = sample::open(store.clone(), &scope).await;
    let cached = old.cached();
    let proposal = plan::Proposal { next_instance: 400, ..plan::propose(&cached.state, crate::clock::now(), 0) };
    let new = sample::open(store.clone(), &Scope::new()).await;
    let before = store.read("").await.unwrap();
    let errors = [
        old.transact(&ROOT, false, |txn| txn.put(&job("one", 1))).await.unwrap_err(),
        old.commit_plans(&cached, &proposal).await.unwrap_err(),
        old.write_bookkeeping(vec![Write::Put { key: "webhook/a".to_owned(), value: "1".into() }], None).await.unwrap_err(),
        keyring::ensure_initialised(&old).await.unwrap_err(),
    ];
    assert!(errors.iter().all(|error| error.message.contains("no longer the leader")), "{errors:?}");
    assert_eq!(store.read("").await.unwrap(), before);
    assert_eq!(scope.join().await, Ok(()), "the deposed manager stops");
    new.transact(&ROOT, false, |txn| txn.put(&job("one", 1))).await.unwrap();
}

#[tokio::test]
async fn bookkeeping_cannot_write_objects() {
    let (cluster, _) = open().await;
    let error = cluster.write_bookkeeping(vec![Write::Delete { key: "job/web".to_owned() }], None).await.unwrap_err();
    assert_eq!(error.message, "key job/web can only be written by a transaction");
}

#[tokio::test]
async fn the_planner_removes_a_container_with_its_metadata() {
    let (cluster, _) = open().await;
    let cached = cluster.cached();
    let proposal =
        plan::Proposal { remove_containers: vec!["c2".parse().unwrap()], ..plan::propose(&cached.state, crate::clock::now(), 0) };
    assert!(cluster.commit_plans(&cached, &proposal).await.unwrap().written.contains("c2"));
    assert!(cluster.state().metadata_of(&ObjectRef::new(ObjectKind::Container, "c2")).is_none());
    let (commits, _) = cluster.feed().after(cached.state.revision).unwrap();
    assert_eq!((commits[0].actor.as_deref(), commits[0].changes[0].metadata.name.as_str()), (Some("system:planner"), "c2"));
}

#[tokio::test]
async fn no_transaction_raises_the_instances_beyond_the_limit() {
    let (cluster, _) = open().await;
    let large = |number: u32| JobSpec { count: JobSpec::COUNT_MAX, ..job(&format!("large{number}"), 1) };
    cluster.transact(&ROOT, false, |txn| (0..9).try_for_each(|number| txn.put(&large(number)))).await.unwrap();
    let refused = cluster.transact(&ROOT, false, |txn| (9..11).try_for_each(|number| txn.put(&large(number)))).await.unwrap_err();
    assert!(refused.message.starts_with("a cluster has at most 1000000 containers and instances"), "{refused}");
    assert_eq!(metadata(&cluster, "large9"), None);
    let stopped = |number| JobSpec { stopped: true, ..large(number) };
    cluster.transact(&ROOT, false, |txn| (9..11).try_for_each(|number| txn.put(&stopped(number)))).await.unwrap();
}
