//! Tests a cluster of one member.

use crate::etcd::server::{Setup, next_event};
use bytes::Bytes;
use nix::{
    sys::signal::{Signal, kill},
    unistd::Pid,
};
use std::{cell::Cell, time::Duration};
use store::{Commit, Entry, Event, KeyState, MAX_VALUE, Replica as _, Store, StoreError, dump::Dump, etcd::Settings};
use tokio::time::{sleep, timeout};

on_both_versions!(
    the_contract_holds,
    a_loaded_dump_continues_after_its_revision,
    a_member_restarts_after_the_largest_commit,
    a_full_store_is_repaired,
    calls_fail_in_time_while_the_member_is_stopped,
);

fn incompressible(size: usize) -> Bytes {
    let mut bytes = vec![0; size];
    blake3::Hasher::new().finalize_xof().fill(&mut bytes);
    bytes.into()
}

async fn the_contract_holds(setup: Setup) {
    let running = Cell::new(None);
    store::conformance::run(async || {
        running.set(None);
        let server = setup.start(setup.settings(0)).await;
        let store = server.connect().await;
        running.set(Some(server));
        Box::new(store) as Box<dyn Store>
    })
    .await;
}

async fn a_loaded_dump_continues_after_its_revision(setup: Setup) {
    let server = setup.start(setup.settings(0)).await;
    let (store, other) = (&server.store, server.connect().await);
    assert_eq!(other.read("").await, Ok((0, Vec::new())));
    store.start_after(500).await.unwrap();
    store.start_after(500).await.unwrap();
    assert!(store.start_after(600).await.is_err());
    assert_eq!(other.read_local("").await, Ok((500, Vec::new())));
    for old in 497..=500 {
        let refused = StoreError::Refused { key: "a".to_owned(), expected: KeyState::At(old), found: KeyState::Absent };
        assert_eq!(store.commit(Commit::new().if_unchanged("a", old)).await, Err(refused));
    }
    assert_eq!(store.commit(Commit::new()).await, Ok(501));
    let entry = |n: usize| Entry { key: n.to_string(), value: incompressible(if n < 2 { 5 << 20 } else { 10 }), revision: 1 };
    Dump { revision: 500, entries: (0..2_500).map(entry).collect() }.load_into(store).await.unwrap();
    assert!(matches!(next_event(&mut other.watch("a", 499).await.unwrap()).await, Event::StartOver { .. }));
}

async fn a_member_restarts_after_the_largest_commit(setup: Setup) {
    let mut server = setup.start(setup.settings(0)).await;
    let value = incompressible(MAX_VALUE);
    let commit = |size: usize| Commit::new().put("a", value.clone()).put("b", value.slice(..size));
    let outcome = server.store.commit(commit(2 << 20)).await;
    let Err(StoreError::TooLarge { found, limit, .. }) = outcome else { panic!("{outcome:?}") };
    let mut watch = server.store.watch("", 0).await.unwrap();
    next_event(&mut watch).await;
    assert_eq!(server.store.commit(commit((2 << 20) - (found - limit))).await, Ok(1));
    assert_eq!(next_event(&mut watch).await.revision(), 1);
    setup.restart(&mut server).await;
    assert!(server.store.get("a").await.unwrap().is_some_and(|entry| entry.value == value));
    assert_eq!(server.store.commit(Commit::new().delete("a")).await, Ok(2));
    assert_eq!(next_event(&mut watch).await.revision(), 2);
}

async fn a_full_store_is_repaired(setup: Setup) {
    let server = setup.start(Settings { quota: 8 << 20, ..setup.settings(0) }).await;
    let store = &server.store;
    let commit = Commit::new().put("a", incompressible(1 << 20));
    let mut watch = store.watch("", store.commit(commit.clone()).await.unwrap()).await.unwrap();
    for _ in 0..100 {
        if store.commit(commit.clone()).await.is_err() {
            break;
        }
        // etcd measures its file only when it flushes.
        sleep(Duration::from_millis(30)).await;
    }
    assert_eq!(store.commit(commit.clone()).await, Err(StoreError::Full));
    assert_eq!(store.status().await.unwrap().alarms, ["NOSPACE"]);
    assert_eq!(store.read("").await.unwrap().1.len(), 1);
    store.repair().await.unwrap();
    store.repair().await.unwrap();
    assert!(store.status().await.unwrap().alarms.is_empty());
    store.commit(commit).await.unwrap();
    assert!(matches!(next_event(&mut watch).await, Event::StartOver { .. }));
}

async fn calls_fail_in_time_while_the_member_is_stopped(setup: Setup) {
    let server = setup.start(setup.settings(0)).await;
    let store = &server.store;
    let pid = Pid::from_raw(i32::try_from(server.process.id()).unwrap());
    kill(pid, Signal::SIGSTOP).unwrap();
    sleep(Duration::from_millis(100)).await;
    let (status, read, commit) = tokio::join!(
        timeout(Duration::from_secs(2), store.status()),
        timeout(Duration::from_secs(2), store.read_local("")),
        timeout(Duration::from_secs(4), store.commit(Commit::new())),
    );
    for error in [status.unwrap().unwrap_err(), read.unwrap().unwrap_err(), commit.unwrap().unwrap_err()] {
        assert!(matches!(error, StoreError::Unavailable(_)), "{error}");
    }
    kill(pid, Signal::SIGCONT).unwrap();
    assert_eq!(store.commit(Commit::new()).await, Ok(1));
}
