//! Tests tag lists, tokens, redirects and proxies against the distribution specification and Docker's documentation.

use crate::{fixtures::*, mock_registry::*};
use driver::{Images as _, Registries as _};
use model::{
    image::registry::external::RegistryConnection,
    view::{Login, LoginRequest, PullRequest, PushRequest},
};
use std::sync::atomic::{AtomicU32, Ordering};

fn login(user: &str, password: &str) -> Login {
    Login { user: user.to_owned(), password: password.to_owned() }
}

fn challenge(head: &Head) -> Vec<u8> {
    let challenge = format!(r#"Bearer realm="http://{}/token",service="mock""#, head.header("host"));
    response(401, &[("www-authenticate", &challenge)], "")
}

#[test]
fn tag_pages_follow_the_link_header() {
    let mock = Mock::start(|head, _| {
        let page = |tags: &str, link: &str| Some(response(200, &[("link", link)], format!(r#"{{"tags":{tags}}}"#)));
        match head.target.as_str() {
            "/v2/web/tags/list" => page(r#"["z","b"]"#, r#"</v2/web/tags/list?cursor=x%3D>; rel="next""#),
            "/v2/web/tags/list?cursor=x%3D" => page("null", &format!("<http://{}/more>; rel=next", head.header("host"))),
            "/more" => page(r#"["b","a"]"#, r#"</v2/web/tags/list>; rel="first""#),
            "/v2/circle/tags/list" => page(r#"["a"]"#, r#"<list>; rel="next""#),
            _ => None,
        }
    });
    let store = fast_retry_store();
    assert_eq!(store.store.tags(&mock.pull()).unwrap(), ["z", "b", "a"]);
    assert_eq!(mock.requests("").len(), 4);
    let error = store.store.tags(&PullRequest::new(&format!("{}/circle", mock.address))).unwrap_err();
    assert!(error.message.ends_with("do not end"), "{error}");
}

#[test]
fn an_identity_token_is_exchanged_by_a_form_and_never_shown() {
    let mock = Mock::start(|head, body| {
        if head.path() != "/token" {
            return (head.header("authorization") != "Bearer access").then(|| challenge(head));
        }
        let form = std::io::read_to_string(body).unwrap();
        let has = |field: &str| form.split('&').any(|own| own == field);
        let is_valid =
            ["grant_type=refresh_token", "refresh_token=good%26%2B", "service=mock", "client_id=roost"].into_iter().all(has);
        Some(match is_valid && head.method == "POST" && head.target == "/token" && head.header("authorization").is_empty() {
            true => response(200, &[], r#"{"access_token":"access"}"#),
            false => response(401, &[], r#"{"error":"invalid_grant","error_description":"stale-token has expired"}"#),
        })
    });
    let (store, good) = (fast_retry_store(), login("<token>", "good&+"));
    let digest = store.store.pull(&PullRequest { login: Some(good.clone()), ..mock.pull() }, &no_progress).unwrap().digest;
    store.store.push(&PushRequest { login: Some(good), ..mock.push(&digest) }, &no_progress).unwrap();
    let stale = LoginRequest {
        registry: mock.address.clone(),
        insecure: false,
        login: login("<token>", "stale-token"),
        connection: RegistryConnection::default(),
    };
    let error = store.store.login(&stale).unwrap_err();
    assert!(error.message.ends_with("rejects the identity token: log in again; it says: *** has expired"), "{error}");
}

#[test]
fn a_token_that_expires_during_a_push_is_renewed() {
    let valid = AtomicU32::new(1);
    let mock = Mock::start(move |head, _| {
        let current = valid.load(Ordering::SeqCst);
        if head.path() == "/token" {
            // The header value is `me:hunter2` in Base64.
            assert_eq!(head.header("authorization"), "Basic bWU6aHVudGVyMg==");
            assert!(head.target.contains("scope=repository%3Aempty%3Apull%2Cpush"), "{head:?}");
            return Some(response(200, &[], format!(r#"{{"token":"t{current}","expires_in":300}}"#)));
        }
        // Expire the token at the first blob upload, and again at the manifest upload.
        if head.method == "PUT" && head.repeat == 0 {
            valid.fetch_add(1, Ordering::SeqCst);
        }
        (head.header("authorization") != format!("Bearer t{}", valid.load(Ordering::SeqCst))).then(|| challenge(head))
    });
    let (store, digest) = store_with_image();
    store.store.push(&PushRequest { login: Some(login("me", "hunter2")), ..mock.push(&digest) }, &no_progress).unwrap();
    assert_eq!(mock.requests("/token").len(), 3);
}

#[test]
fn the_login_does_not_follow_redirects_and_uploads_to_other_hosts() {
    let storage = Mock::start(|head, _| {
        let moved = head.path().strip_prefix("/first")?;
        Some(response(302, &[("location", moved)], ""))
    });
    let address = storage.address.clone();
    let registry = Mock::start(move |head, _| match head.path() {
        _ if head.header("authorization").is_empty() => Some(response(401, &[("www-authenticate", r#"Basic realm="x""#)], "")),
        path if path.contains("/web/blobs/") => {
            Some(response(307, &[("location", &format!("http://{address}/first{path}"))], ""))
        }
        "/v2/empty/blobs/uploads/" => Some(response(202, &[("location", &format!("http://{address}/up?state=a%2Fb"))], "")),
        _ => None,
    });
    let (store, login) = (fast_retry_store(), Some(login("me", "hunter2")));
    let digest = store.store.pull(&PullRequest { login: login.clone(), ..registry.pull() }, &no_progress).unwrap().digest;
    store.store.push(&PushRequest { login, ..registry.push(&digest) }, &no_progress).unwrap();
    let seen = storage.requests("");
    assert!(seen.len() == 6 && seen.iter().all(|head| head.header("authorization").is_empty()), "{seen:?}");
}

#[test]
fn a_tag_is_compared_without_a_download_unless_the_registry_states_no_digest() {
    let (store, digest) = (fast_retry_store(), image().1);
    let mock = Mock::start(|_, _| None);
    assert_eq!(store.store.changed(&mock.pull(), &digest).unwrap(), None);
    assert!(matches!(&mock.requests("/manifests/")[..], [only] if only.method == "HEAD"));
    let without_head = Mock::start(|head, _| (head.method == "HEAD").then(|| response(405, &[], "")));
    assert_eq!(store.store.changed(&without_head.pull(), &digest).unwrap(), None);
    assert_eq!(store.store.changed(&without_head.pull(), "sha256:old").unwrap(), Some(digest));
}

#[test]
fn a_manifest_with_another_digest_than_the_one_asked_for_is_refused() {
    let mock = Mock::start(|_, _| None);
    let request = PullRequest::new(&format!("{}/web@{}", mock.address, sha(b"other")));
    let error = fast_retry_store().store.pull(&request, &no_progress).unwrap_err();
    assert!(error.message.contains("is damaged"), "{error}");
}

#[test]
fn the_proxy_of_a_registry_gets_all_requests_and_is_named_when_it_refuses() {
    let proxy = Mock::start(|head, _| (head.method == "CONNECT").then(|| response(403, &[], "")));
    let connection = RegistryConnection { proxy: Some(format!("http://{}", proxy.address)), ..RegistryConnection::default() };
    // Nothing listens at this port, so only the proxy can have answered.
    let request = PullRequest { connection: connection.clone(), ..PullRequest::new("127.0.0.1:1/web:1") };
    let store = fast_retry_store();
    assert_eq!(store.store.pull(&request, &no_progress).unwrap().digest, image().1);
    assert_eq!(proxy.requests("http://127.0.0.1:1/v2/").len(), 4);
    let error =
        store.store.pull(&PullRequest { connection, ..PullRequest::new("registry.invalid/web:1") }, &no_progress).unwrap_err();
    let start = format!("registry registry.invalid (through proxy {}) does not answer", proxy.address);
    assert!(!error.retryable && error.message.starts_with(&start), "{error}");
    assert_eq!(proxy.requests("registry.invalid:443").len(), 1);
}

#[test]
fn a_mirror_gets_its_retries_when_the_registry_cannot_be_reached() {
    let proxy = Mock::start(|head, _| match head.method.as_str() {
        "CONNECT" => Some(response(403, &[], "")),
        _ => (head.path().ends_with("/v2/") && head.repeat < 3).then(|| error(503, &[], "starting")),
    });
    let request = PullRequest {
        connection: RegistryConnection { proxy: Some(format!("http://{}", proxy.address)), ..RegistryConnection::default() },
        mirrors: vec!["http://mirror.invalid".to_owned()],
        ..PullRequest::new("registry.invalid/web:1")
    };
    assert_eq!(fast_retry_store().store.pull(&request, &no_progress).unwrap().digest, image().1);
}
