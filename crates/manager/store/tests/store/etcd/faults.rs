//! Tests commits and watches over a connection that fails.

use crate::etcd::{
    proxy::{Held, MARKED, Proxy},
    server::{Setup, TIMEOUT, next_event},
};
use futures_util::future::{join, join_all};
use std::{cell::Cell, sync::atomic::Ordering::SeqCst, time::Duration};
use store::{Commit, Event, Store, StoreError};
use tokio::{io::AsyncWriteExt as _, time::sleep};

on_both_versions!(
    a_dropped_watch_closes_its_connection,
    the_contract_holds_under_cuts,
    commits_of_two_clients_are_applied_once_under_cuts,
    commits_that_skip_the_read_are_applied_once,
    a_resend_finds_its_commit_after_the_marker_was_reused,
    a_delayed_attempt_is_not_applied_after_a_refusal,
    a_watch_recovers_from_dropped_events,
);

async fn the_contract_holds_under_cuts(setup: Setup) {
    let running = Cell::new(None);
    store::conformance::run(async || {
        running.set(None);
        let server = setup.start(setup.settings(0)).await;
        let (proxy, store) = Proxy::start(&server).await;
        proxy.faults.cuts.store(4, SeqCst);
        running.set(Some(server));
        Box::new(store) as Box<dyn Store>
    })
    .await;
}

async fn commits_of_two_clients_are_applied_once_under_cuts(setup: Setup) {
    let server = setup.start(setup.settings(0)).await;
    let (proxy, store) = Proxy::start(&server).await;
    proxy.faults.cuts.store(20, SeqCst);
    for round in 0..30u64 {
        let commits = [(&store, "a"), (&store, "b"), (&server.store, "c")];
        let revisions = join_all(commits.map(|(store, key)| store.commit(Commit::new().put(key, "")))).await;
        let (revision, entries) = server.store.read("").await.unwrap();
        assert_eq!(revision, 3 * (round + 1));
        for (entry, acknowledged) in entries.iter().zip(revisions) {
            assert_eq!(acknowledged, Ok(entry.revision));
        }
    }
    assert_eq!(proxy.faults.cuts.load(SeqCst), 0);
}

async fn commits_that_skip_the_read_are_applied_once(setup: Setup) {
    let server = setup.start(setup.settings(0)).await;
    let (proxy, store) = Proxy::start(&server).await;
    server.store.commit(Commit::new().put("leader", "")).await.unwrap();
    let commit = || store.commit(Commit::new().if_unchanged("leader", 1).put("a", ""));
    assert_eq!(commit().await, Ok(2));
    // A new client overwrites the marker that `store` remembers.
    server.connect().await.commit(Commit::new()).await.unwrap();
    proxy.faults.cuts.store(8, SeqCst);
    for revision in 4..=60 {
        assert_eq!(commit().await, Ok(revision));
    }
    assert_eq!(proxy.faults.cuts.load(SeqCst), 0);
    assert_eq!(server.store.commit(Commit::new().put("leader", "")).await, Ok(61));
    assert!(matches!(commit().await, Err(StoreError::Refused { .. })));
}

async fn a_resend_finds_its_commit_after_the_marker_was_reused(setup: Setup) {
    let server = setup.start(setup.settings(0)).await;
    let (mut proxy, store) = Proxy::start(&server).await;
    let mut watch = server.store.watch("", 0).await.unwrap();
    next_event(&mut watch).await;
    proxy.faults.hold_request.store(true, SeqCst);
    let lose_answer = async {
        let mut held = proxy.held().await;
        held.server.write_all(&held.request).await.unwrap();
        next_event(&mut watch).await;
        // Every new client starts with the same marker.
        for _ in 0..2 {
            server.connect().await.commit(Commit::new()).await.unwrap();
        }
    };
    let (outcome, ()) = join(store.commit(Commit::new().if_absent("a").put("a", MARKED)), lose_answer).await;
    assert_eq!(outcome, Ok(1));
    assert_eq!(store.read("").await.unwrap().0, 3);
}

async fn a_delayed_attempt_is_not_applied_after_a_refusal(setup: Setup) {
    let server = setup.start(setup.settings(0)).await;
    let (mut proxy, store) = Proxy::start(&server).await;
    // After this commit, the two clients use different markers.
    server.store.commit(Commit::new()).await.unwrap();
    proxy.faults.hold_request.store(true, SeqCst);
    let break_guard = async {
        let Held { request, client, server: connection } = proxy.held().await;
        server.store.commit(Commit::new().put("lock", "")).await.unwrap();
        drop(client);
        (request, connection)
    };
    let commit = store.commit(Commit::new().if_absent("lock").put("a", MARKED));
    let (outcome, (request, mut connection)) = join(commit, break_guard).await;
    assert!(matches!(outcome, Err(StoreError::Refused { .. })), "{outcome:?}");
    server.store.commit(Commit::new().delete("lock")).await.unwrap();
    connection.write_all(&request).await.unwrap();
    sleep(Duration::from_millis(300)).await;
    assert_eq!(store.get("a").await, Ok(None));
}

async fn a_watch_recovers_from_dropped_events(setup: Setup) {
    let server = setup.start(setup.settings(0)).await;
    let (proxy, store) = Proxy::start(&server).await;
    let put = |value: &'static str| server.store.commit(Commit::new().put("a", value));
    let mut watch = store.watch("", put("1").await.unwrap()).await.unwrap();
    put("2").await.unwrap();
    assert!(matches!(next_event(&mut watch).await, Event::Changed { revision: 2, .. }));

    // No later event reveals this loss.
    proxy.faults.drop_answer.store(true, SeqCst);
    put(MARKED).await.unwrap();
    assert!(matches!(next_event(&mut watch).await, Event::Changed { revision: 3, .. }));

    assert!(!proxy.faults.drop_answer.swap(true, SeqCst));
    put(MARKED).await.unwrap();
    put("5").await.unwrap();
    let event = next_event(&mut watch).await;
    assert!(matches!(event, Event::StartOver { revision: 5, .. }), "{event:?}");
}

async fn a_dropped_watch_closes_its_connection(setup: Setup) {
    let server = setup.start(setup.settings(0)).await;
    let (proxy, store) = Proxy::start(&server).await;
    let put = |value: &'static str| store.commit(Commit::new().put("a", value));
    let mut watch = store.watch("", put("1").await.unwrap()).await.unwrap();
    put("2").await.unwrap();
    next_event(&mut watch).await;
    let open = proxy.faults.connections.load(SeqCst);
    drop(watch);
    let closed = async {
        while proxy.faults.connections.load(SeqCst) >= open {
            sleep(Duration::from_millis(10)).await;
        }
    };
    tokio::time::timeout(TIMEOUT, closed).await.unwrap();
}
