//! Tests of the API socket on a server that is not a manager, which relays to the manager.

use crate::harness::{Cluster, check_echo, loopback, serve_unix};
use base::supervise::Scope;
use http::Method;
use model::Kind;
use serde_json::{Value, json};
use std::{net::SocketAddr, path::Path, time::Duration};
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;
use wire::{
    client::{Client, Route},
    server,
};

async fn start_tunnel(path: &Path, cluster: &Cluster, manager: SocketAddr) -> (Scope, watch::Sender<SocketAddr>) {
    let (sender, receiver) = watch::channel(manager);
    (start_routed(path, cluster, move || Route { addresses: vec![*receiver.borrow()], replaced: None }).await, sender)
}

async fn start_routed(path: &Path, cluster: &Cluster, route: impl Fn() -> Route + Send + Sync + 'static) -> Scope {
    let scope = Scope::new();
    let (socket, identity, stop) = (path.to_owned(), cluster.server("s5"), scope.clone());
    scope.component("tunnel", async move { server::tunnel(&socket, route, identity, stop).await.map_err(|e| e.to_string()) });
    wait_for_socket(path).await;
    scope
}

async fn wait_for_socket(path: &Path) {
    for _ in 0..200 {
        if path.exists() {
            break;
        }
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
}

#[tokio::test]
async fn carries_requests_and_upgrades_as_this_server() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("api.sock");
    let cluster = Cluster::new().await;
    let (scope, _manager) = start_tunnel(&path, &cluster, cluster.address).await;
    let client = Client::unix(&path);
    assert_eq!(client.get::<String>("/who").await.unwrap(), "server s5");
    let body = json!("x".repeat(1 << 20));
    assert!(client.send::<_, Value>(Method::POST, "/echo", &body).await.unwrap() == body);
    let error = client.send::<_, Value>(Method::POST, "/echo", &json!("x".repeat(30 << 20))).await.unwrap_err();
    assert_eq!(error.message, "the request's body is too large: at most 4 MiB are accepted");
    check_echo(&client, 2_000_000).await.unwrap();
    let mut lines = client.lines::<Value>(Method::GET, "/lines", None, &[]).await.unwrap();
    let mut count = 0;
    while let Some(line) = lines.next().await {
        line.unwrap();
        count += 1;
    }
    assert_eq!(count, 10_000);
    scope.stop();
    tokio::time::timeout(Duration::from_secs(4), scope.join()).await.unwrap().unwrap();
    assert!(!path.exists());
}

#[tokio::test]
async fn follows_the_manager_and_reports_an_outage() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("api.sock");
    let cluster = Cluster::new().await;
    let free = server::bind(loopback()).await.unwrap().local_addr().unwrap();
    let (scope, manager) = start_tunnel(&path, &cluster, free).await;
    let client = Client::unix(&path);
    for _ in 0..3 {
        let error = client.send::<_, Value>(Method::POST, "/echo", &json!("x".repeat(3 << 20))).await.unwrap_err();
        assert_eq!((error.kind, error.message), (Kind::Unreachable, format!("the manager at {free} does not answer")));
        assert_eq!(error.details, [format!("server at {free} refuses connections")]);
        assert!(error.hint.is_some_and(|hint| hint.contains("roost restore")));
    }
    manager.send(cluster.address).unwrap();
    assert_eq!(client.get::<String>("/who").await.unwrap(), "server s5");
    scope.stop();
}

#[tokio::test]
async fn passes_over_a_silent_leader_and_names_the_recovery_when_no_manager_answers() {
    let (dir, cluster) = (tempfile::tempdir().unwrap(), Cluster::new().await);
    let (path, silent) = (dir.path().join("api.sock"), server::bind(loopback()).await.unwrap());
    let (addresses, replaced) = ([silent.local_addr().unwrap(), cluster.address], CancellationToken::new());
    // The end of the leader's term does not affect a connection to another manager.
    replaced.cancel();
    let route = move || Route { addresses: addresses.to_vec(), replaced: Some(replaced.clone()) };
    let scope = start_routed(&path, &cluster, route).await;
    assert_eq!(Client::unix(&path).with_timeout(Duration::from_secs(3)).get::<String>("/who").await.unwrap(), "server s5");
    drop(silent);
    cluster.scope.stop();
    cluster.scope.clone().join().await.unwrap();
    let error = Client::unix(&path).get::<String>("/who").await.unwrap_err();
    assert!(error.hint.is_some_and(|hint| hint.contains("roost cluster recover")));
    scope.stop();
}

#[tokio::test]
async fn takes_the_socket_over_when_the_manager_releases_it() {
    let (dir, cluster) = (tempfile::tempdir().unwrap(), Cluster::new().await);
    let path = dir.path().join("api.sock");
    let manager = serve_unix(&path).await;
    let (scope, _route) = start_tunnel(&path, &cluster, cluster.address).await;
    assert_ne!(Client::unix(&path).get::<String>("/who").await.unwrap(), "server s5");
    manager.stop();
    manager.join().await.unwrap();
    wait_for_socket(&path).await;
    assert_eq!(Client::unix(&path).get::<String>("/who").await.unwrap(), "server s5");
    scope.stop();
}
