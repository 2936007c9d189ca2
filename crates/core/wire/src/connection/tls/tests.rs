//! Tests of the errors for expired certificates and other TLS failures.

use super::*;
use crate::{
    authority::{Authority, Subject, ValidityPeriod},
    client::Client,
    server,
};
use axum::{Router, routing::get};
use base::supervise::Scope;
use model::Kind;

/// 2001-09-09 01:46:40 UTC.
const EXPIRED_AT: u64 = 1_000_000_000_000;

fn server_identity(authority: &Authority, name: &str, until: u64) -> Identity {
    authority.issue_for(&Subject::Server(name.parse().unwrap()), &ValidityPeriod { from: 0, until }, &[]).unwrap()
}

fn tomorrow() -> u64 {
    env::now_millis() + 86_400_000
}

async fn serve(identity: Identity) -> (SocketAddr, Scope) {
    let (scope, listener) = (Scope::new(), server::bind(([127, 0, 0, 1], 0).into()).await.unwrap());
    let (address, stop) = (listener.local_addr().unwrap(), scope.clone());
    let router = Router::new().route("/who", get(async |principal: Principal| axum::Json(principal.to_string())));
    scope.component(
        "server",
        async move { server::serve_tls_on(router, listener, identity, stop).await.map_err(|e| e.to_string()) },
    );
    (address, scope)
}

#[tokio::test]
async fn the_client_reports_its_own_certificate_when_the_server_rejects_it() {
    let authority = Authority::create("test").unwrap();
    let (address, scope) = serve(server_identity(&authority, "s1", tomorrow())).await;
    // Repeat to catch a race: the rejection arrives after the request was sent, and must not be lost in a connection reset.
    for _ in 0..20 {
        let mut remote = Remote::new(address, &server_identity(&authority, "s2", EXPIRED_AT), None).unwrap();
        assert!(remote.check_not_expired().is_err());
        // Simulate a client whose clock is behind, so that it still connects.
        remote.own = Some(Arc::new(ClientCertificate(server_identity(&authority, "s2", tomorrow()).into())));
        let client = Client::new(crate::client::Endpoint::Tls(remote));
        let error = client.send::<_, String>(http::Method::POST, "/who", &"x".repeat(3 << 20)).await.unwrap_err();
        assert_eq!(error.kind, Kind::NotAllowed);
        assert!(error.message.starts_with("the certificate of this server expired on "), "{error}");
    }
    scope.stop();
}

#[tokio::test]
async fn an_expired_server_is_named_with_its_day() {
    let authority = Authority::create("test").unwrap();
    let (address, scope) = serve(server_identity(&authority, "s1", EXPIRED_AT)).await;
    let client = Client::tls(address, &server_identity(&authority, "s2", tomorrow())).unwrap();
    let error = client.get::<String>("/who").await.unwrap_err();
    assert_eq!(error.kind, Kind::NotAllowed);
    assert_eq!(error.message, format!("the certificate of the server at {address} expired on 2001-09-09 01:46 UTC"));
    scope.stop();
}

#[tokio::test]
async fn an_expired_client_certificate_is_reported_with_its_date() {
    let authority = Authority::create("test").unwrap();
    let client = Client::tls(([127, 0, 0, 1], 1).into(), &server_identity(&authority, "s2", EXPIRED_AT)).unwrap();
    let error = client.get::<String>("/who").await.unwrap_err();
    assert_eq!(
        error.message,
        "the certificate of this server expired on 2001-09-09 01:46 UTC: the agent renews it when it reaches a manager"
    );
}

#[tokio::test]
async fn an_ordinary_server_passes_as_a_manager_only_under_a_ca_of_an_earlier_release() {
    for (authority, passes) in [(Authority::create("c").unwrap(), true), (Authority::for_cluster("c", 0).unwrap(), false)] {
        let own = server_identity(&authority, "s1", tomorrow());
        for (served, passes) in [(own.clone(), passes), (authority.for_manager(&own, &BTreeSet::new()).unwrap(), true)] {
            let (address, scope) = serve(served).await;
            for remote in
                [Remote::pinned(address, &authority.fingerprint()), Remote::manager(address, &own, None, Arc::default())]
            {
                let client = Client::new(crate::client::Endpoint::Tls(remote.unwrap()));
                assert_eq!(client.get::<String>("/who").await.is_ok(), passes);
            }
            scope.stop();
        }
    }
}

#[test]
fn trust_passes_only_forwards_along_endorsements() {
    let all = [0, 1, 2, 0].map(|number| Authority::for_cluster("c", number).unwrap());
    let sent = [all[2].certificate_pem().to_owned(), all[0].endorse(&all[1]).unwrap(), all[1].endorse(&all[2]).unwrap()];
    let sent = certificates(&sent.concat()).unwrap();
    for (trusted, issuer, passes) in [(0, 2, true), (1, 2, true), (0, 1, true), (2, 1, false), (3, 2, false), (0, 3, false)] {
        let leaf = server_identity(&all[issuer], "s1", tomorrow()).certificate_der().unwrap();
        let trusted = certificates(all[trusted].certificate_pem()).unwrap();
        assert_eq!(chain::issuer(&leaf, &sent, trusted, Clock.current_time().unwrap()).is_ok(), passes);
    }
}

#[tokio::test]
async fn a_web_request_explains_why_tls_failed() {
    let authority = Authority::create("c").unwrap();
    let (untrusted, _scope) = serve(server_identity(&authority, "s1", tomorrow())).await;
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let (plain, scope) = (listener.local_addr().unwrap(), Scope::new());
    scope.job(async move { drop(axum::serve(listener, Router::new()).await) });
    for (address, words) in [(untrusted, "a CA that this machine does not trust"), (plain, "does not speak TLS")] {
        let url = format!("https://a.example:{}/", address.port());
        let get = crate::web_request::Get { url: &url, address, verify: true };
        let why = get.send().await.map(drop).unwrap_err();
        assert!(why.contains(words), "{why}");
    }
}
