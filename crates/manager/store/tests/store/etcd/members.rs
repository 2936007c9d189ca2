//! Tests membership changes, elections and lost quorum.

use crate::etcd::server::{Server, Setup, eventually, next_event};
use std::{fs, time::Duration};
use store::{
    Commit, Event, MemberChange, Replica as _, Store as _, StoreError,
    etcd::{DATABASE_FILE, ELECTION_TIMEOUT, Settings, Start},
};
use tokio::time::{sleep, timeout};

on_both_versions!(three_members_survive_one_failure_but_not_two, a_learner_keeps_a_readable_copy);

async fn start_first(setup: &Setup) -> Server {
    let server = setup.start(Settings { election_timeout: ELECTION_TIMEOUT, ..setup.settings(0) }).await;
    assert_eq!(server.store.commit(Commit::new().put("a", "1")).await, Ok(1));
    server
}

async fn add_learner(setup: &Setup, voter: &Server, index: usize) -> (Server, u64) {
    let address = setup.addresses[index];
    eventually(|| voter.store.change_members(MemberChange::AddLearner(address))).await;
    let added = voter.store.members().await.unwrap().into_iter().find(|member| member.is_learner).unwrap();
    assert_eq!((added.name, added.address), (None, address));
    let peers = (0..index).map(|n| (format!("m{n}"), setup.addresses[n])).collect();
    let settings = Settings { peers, start: Start::Existing, election_timeout: ELECTION_TIMEOUT, ..setup.settings(index) };
    // The new member asks any other member for the list, and exits if it is not in it yet.
    sleep(Duration::from_millis(200)).await;
    (setup.start(settings).await, added.id)
}

async fn three_members_survive_one_failure_but_not_two(setup: Setup) {
    let mut first = start_first(&setup).await;
    let first_id = first.store.status().await.unwrap().id;
    let (mut second, id) = add_learner(&setup, &first, 1).await;
    eventually(|| first.store.change_members(MemberChange::Promote(id))).await;
    let (mut third, id) = add_learner(&setup, &second, 2).await;
    eventually(|| second.store.change_members(MemberChange::Promote(id))).await;
    let members = eventually(|| third.store.members()).await;
    assert_eq!(members.iter().filter(|member| !member.is_learner && member.name.is_some()).count(), 3);
    let mut watch = third.store.watch("", 1).await.unwrap();

    // The limits are below the 7 s after which etcd itself reports a lost request.
    let limit = Duration::from_secs(5);
    first.kill();
    assert_eq!(timeout(limit, second.store.commit(Commit::new().put("a", "2"))).await.unwrap(), Ok(2));
    assert!(matches!(next_event(&mut watch).await, Event::Changed { revision: 2, .. }));
    eventually(|| second.store.change_members(MemberChange::Remove(first_id))).await;
    assert_eq!(third.store.members().await.unwrap().len(), 2);

    second.kill();
    let (outcome, event) =
        tokio::join!(timeout(limit, third.store.commit(Commit::new())), timeout(Duration::from_secs(2), watch.next()));
    assert!(matches!(outcome, Ok(Err(StoreError::Unavailable(_)))) && event.is_err(), "{outcome:?}, {event:?}");
    assert_eq!(third.store.status().await.unwrap().leader, None);
    assert_eq!(third.store.read_local("a").await.unwrap().0, 2);

    third.settings.start = Start::ForceNew;
    setup.restart(&mut third).await;
    assert_eq!(third.store.commit(Commit::new().put("a", "3")).await, Ok(3));
    assert_eq!(next_event(&mut watch).await.revision(), 3);
}

async fn a_learner_keeps_a_readable_copy(setup: Setup) {
    let first = start_first(&setup).await;
    let (mut learner, id) = add_learner(&setup, &first, 1).await;
    let expected: store::Result<_> = Ok(first.store.read("").await.unwrap());
    assert!(learner.store.status().await.unwrap().is_learner);
    assert_eq!(learner.store.read_local("").await, expected);
    assert!(matches!(learner.store.get("a").await, Err(StoreError::Unavailable(_))));
    learner.store.repair().await.unwrap();
    // etcd flushes its database every 100 ms.
    sleep(Duration::from_secs(1)).await;
    learner.kill();
    first.store.change_members(MemberChange::SetAddress(id, setup.addresses[2])).await.unwrap_err();
    let voter = first.store.status().await.unwrap().id;
    first.store.change_members(MemberChange::SetAddress(voter, setup.addresses[2])).await.unwrap();
    let members = first.store.members().await.unwrap();
    assert!(members.iter().all(|member| member.is_learner == (member.id == id)), "{members:?}");
    assert!(members.iter().any(|member| member.address == setup.addresses[2]));
    drop(first);

    let settings = setup.settings(2);
    let copy = settings.data_dir.join(DATABASE_FILE);
    fs::create_dir_all(copy.parent().unwrap()).unwrap();
    fs::copy(learner.settings.data_dir.join(DATABASE_FILE), copy).unwrap();
    let recovered = setup.start(settings).await;
    assert_eq!(recovered.store.read_local("").await, expected);
}
