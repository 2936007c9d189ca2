//! Tests of mTLS authentication, and of the errors for rejected peers.

use crate::harness::{Cluster, DAY, loopback, name, router};
use base::supervise::Scope;
use model::{Kind, Result};
use std::{net::SocketAddr, time::Duration};
use tokio::io::AsyncWriteExt as _;
use wire::{
    client::Client,
    identity::{Authority, Subject},
    server,
};

async fn get_principal(client: &Client) -> Result<String> {
    client.get("/who").await
}

#[tokio::test]
async fn members_are_known_by_their_certificates() {
    let cluster = Cluster::new().await;
    let s2 = cluster.server("s2");
    let client = Client::tls(cluster.address, &s2).unwrap();
    assert_eq!(get_principal(&client).await.unwrap(), "server s2");
    assert_eq!(client.get::<String>("/fingerprint").await.unwrap(), s2.fingerprint().unwrap());
    let peer: SocketAddr = client.get("/peer").await.unwrap();
    assert!(peer.ip().is_loopback());
    let alice = cluster.authority.issue(&Subject::User(name("alice")), DAY, &[]).unwrap();
    assert_eq!(get_principal(&Client::tls(cluster.address, &alice).unwrap()).await.unwrap(), "user alice");
}

#[tokio::test]
async fn a_joining_server_is_anonymous_until_it_has_a_certificate() {
    let cluster = Cluster::new().await;
    let client = Client::join(&cluster.token()).unwrap();
    assert_eq!(get_principal(&client).await.unwrap(), "a client without a certificate");
    let (csr, key) = wire::identity::signing_request().unwrap();
    let certificate = cluster.authority.sign(&csr, &Subject::Server(name("s9")), DAY, &[]).unwrap();
    let authority = cluster.authority.certificate_pem().to_owned();
    let identity = wire::identity::Identity { certificate, key, authority };
    assert_eq!(get_principal(&Client::tls(cluster.address, &identity).unwrap()).await.unwrap(), "server s9");
}

#[tokio::test]
async fn a_joining_server_rejects_a_manager_with_another_authority() {
    let cluster = Cluster::new().await;
    let mut token = cluster.token();
    token.authority = Authority::create("test").unwrap().fingerprint();
    let error = get_principal(&Client::join(&token).unwrap()).await.unwrap_err();
    assert_eq!(error.kind, Kind::NotAllowed);
    assert_eq!(error.message, format!("server at {} does not belong to the cluster that the token is for", cluster.address));
}

#[tokio::test]
async fn a_server_of_another_cluster_is_refused() {
    let cluster = Cluster::new().await;
    for cluster_name in ["test", "elsewhere"] {
        let foreign = Authority::create(cluster_name).unwrap().issue(&Subject::Server(name("s2")), DAY, &[]).unwrap();
        let error = get_principal(&Client::tls(cluster.address, &foreign).unwrap()).await.unwrap_err();
        assert_eq!(error.message, format!("server at {} does not belong to this cluster", cluster.address));
    }
}

#[tokio::test]
async fn a_certificate_of_another_cluster_is_refused_by_the_server() {
    let cluster = Cluster::new().await;
    for cluster_name in ["test", "elsewhere"] {
        let mut foreign = Authority::create(cluster_name).unwrap().issue(&Subject::Server(name("s2")), DAY, &[]).unwrap();
        foreign.authority = cluster.authority.certificate_pem().to_owned();
        let error = get_principal(&Client::tls(cluster.address, &foreign).unwrap()).await.unwrap_err();
        let expected = format!("server at {} refuses our certificate: it comes from another cluster", cluster.address);
        assert_eq!((error.kind, error.message), (Kind::NotAllowed, expected));
    }
}

#[tokio::test]
async fn a_user_cannot_pose_as_a_server() {
    let authority = Authority::create("test").unwrap();
    let mallory = authority.issue(&Subject::User(name("mallory")), DAY, &[]).unwrap();
    let cluster = Cluster::serving(authority, mallory, router(Scope::new())).await;
    let error = get_principal(&cluster.client()).await.unwrap_err();
    assert_eq!(error.kind, Kind::NotAllowed);
    assert!(error.message.contains(&format!("the server at {}", cluster.address)), "{error}");
}

#[tokio::test]
async fn the_server_asked_for_must_be_the_one_that_answers() {
    let cluster = Cluster::new().await;
    let identity = cluster.server("s2");
    let right = Client::tls_to(cluster.address, &identity, &name("s1")).unwrap();
    assert_eq!(get_principal(&right).await.unwrap(), "server s2");
    let wrong = Client::tls_to(cluster.address, &identity, &name("s3")).unwrap();
    let error = get_principal(&wrong).await.unwrap_err();
    assert_eq!(error.kind, Kind::Unreachable);
    assert_eq!(
        error.message,
        format!("server at {} has an unexpected identity: it is server s1, not server s3", cluster.address)
    );
}

#[tokio::test]
async fn an_expired_certificate_of_ours_is_named_before_anything_is_sent() {
    let authority = Authority::create("test").unwrap();
    let server = authority.issue(&Subject::Server(name("s2")), Duration::ZERO, &[]).unwrap();
    // Nothing listens at this address, so a connection attempt would give a different error.
    let error = get_principal(&Client::tls(SocketAddr::from(([127, 0, 0, 1], 1)), &server).unwrap()).await.unwrap_err();
    assert_eq!(error.kind, Kind::NotAllowed);
    assert!(error.message.starts_with("the certificate of this server expired on 20"), "{error}");
    assert!(error.message.ends_with(" UTC: the agent renews it when it reaches a manager"), "{error}");
    let user = authority.issue(&Subject::User(name("alice")), Duration::ZERO, &[]).unwrap();
    let error = get_principal(&Client::tls(SocketAddr::from(([127, 0, 0, 1], 1)), &user).unwrap()).await.unwrap_err();
    assert!(error.message.starts_with("the certificate of user alice expired on 20"), "{error}");
}

#[tokio::test]
async fn a_known_server_is_retried_while_it_restarts() {
    let authority = Authority::create("test").unwrap();
    let identity = authority.issue(&Subject::Server(name("s1")), DAY, &[]).unwrap();
    let listener = server::bind(loopback()).await.unwrap();
    let address = listener.local_addr().unwrap();
    drop(listener);
    assert_eq!(
        get_principal(&Client::tls_to(address, &identity, &name("s1")).unwrap()).await.unwrap_err().kind,
        Kind::Unreachable
    );
    let client = Client::tls_to_known(address, &identity, &name("s1")).unwrap();
    let (scope, stop) = (Scope::new(), Scope::new());
    let ended = stop.clone();
    scope.component("server", async move {
        tokio::time::sleep(Duration::from_millis(200)).await;
        let listener = server::bind(address).await.map_err(|e| e.to_string())?;
        server::serve_tls_on(router(Scope::new()), listener, identity, stop).await.map_err(|e| e.to_string())
    });
    assert_eq!(get_principal(&client).await.unwrap(), "server s1");
    ended.stop();
}

#[tokio::test]
async fn refused_connections_and_non_tls_servers_give_different_errors() {
    let cluster = Cluster::new().await;
    let free = server::bind(loopback()).await.unwrap().local_addr().unwrap();
    let error = get_principal(&Client::tls(free, &cluster.server("s2")).unwrap()).await.unwrap_err();
    assert_eq!((error.kind, error.message), (Kind::Unreachable, format!("server at {free} refuses connections")));

    let stranger = server::bind(loopback()).await.unwrap();
    let address = stranger.local_addr().unwrap();
    let scope = Scope::new();
    scope.job(async move {
        while let Ok((mut stream, _)) = stranger.accept().await {
            stream.write_all(b"SSH-2.0-OpenSSH_9.2\r\n").await.ok();
        }
    });
    let error = get_principal(&Client::tls(address, &cluster.server("s2")).unwrap()).await.unwrap_err();
    assert_eq!((error.kind, error.message), (Kind::Unreachable, format!("what listens at {address} does not speak TLS")));
    scope.stop();
}

#[tokio::test]
async fn a_port_that_is_taken_is_named() {
    let taken = server::bind(loopback()).await.unwrap();
    let address = taken.local_addr().unwrap();
    let error = server::bind(address).await.unwrap_err();
    assert_eq!(
        (error.kind, error.message),
        (Kind::Conflict, format!("cannot listen at {address}: another program uses that port"))
    );
}
