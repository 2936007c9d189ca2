//! Tests of the client's support for clusters with several managers.

use crate::harness::{Cluster, DAY, loopback, name, router};
use base::supervise::Scope;
use model::Kind;
use std::{collections::BTreeSet, sync::Arc, time::Duration};
use tokio::{io::AsyncReadExt as _, time::timeout};
use tokio_util::sync::CancellationToken;
use wire::{
    client::Client,
    identity::{Authority, Subject},
    join_token::JoinToken,
    server,
};

#[tokio::test]
async fn a_join_does_not_wait_for_a_silent_manager() {
    let (cluster, silent) = (Cluster::new().await, server::bind(loopback()).await.unwrap());
    let token = JoinToken { address: silent.local_addr().unwrap(), others: vec![cluster.address], ..cluster.token() };
    Client::join(&token).unwrap().with_timeout(Duration::from_secs(3)).get::<String>("/who").await.unwrap();
}

#[tokio::test]
async fn the_age_of_stale_data_is_remembered() {
    let cluster = Cluster::new().await;
    let client = cluster.client();
    for (path, seconds) in [("/who", None), ("/stale", Some(42)), ("/who", Some(42))] {
        client.get::<serde_json::Value>(path).await.unwrap();
        assert_eq!(client.stale_age(), seconds.map(Duration::from_secs));
    }
    client.clone().ignore_stale_answers();
    client.get::<serde_json::Value>("/stale").await.unwrap();
    assert_eq!(client.stale_age(), None);
}

#[tokio::test]
async fn closing_a_client_ends_its_streams_and_pooled_connections() {
    let (cluster, closed) = (Cluster::new().await, CancellationToken::new());
    let client = Client::tls_until(cluster.address, &cluster.server("s2"), closed.clone()).unwrap();
    client.get::<String>("/who").await.unwrap();
    let mut stream = client.upgrade("/stream", &()).await.unwrap();
    closed.cancel();
    assert!(timeout(Duration::from_secs(5), stream.read_u8()).await.unwrap().is_err());
    assert_eq!(client.get::<String>("/who").await.unwrap_err().kind, Kind::Unreachable);
}

#[tokio::test]
async fn a_server_with_an_unlisted_key_counts_as_unreachable() {
    let authority = Authority::create("test").unwrap();
    let identity = authority.issue(&Subject::Server(name("s1")), DAY, &[]).unwrap();
    let listed = identity.fingerprint().unwrap();
    let cluster = Cluster::serving(authority, identity, router(Scope::new())).await;
    for (key, failure) in [(listed, None), ("00".to_owned(), Some(Kind::Unreachable))] {
        let client = Client::tls_to_member(cluster.address, &cluster.server("s2"), Arc::new(BTreeSet::from([key]))).unwrap();
        assert_eq!(client.get::<String>("/who").await.err().map(|error| error.kind), failure);
    }
}
