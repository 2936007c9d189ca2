//! Tests that requests keep away from denied addresses.

use crate::{fixtures::*, mock_registry::*};
use driver::{DriverError, Images as _, Registries as _};
use model::{
    image::registry::{egress::EgressLimits, external::RegistryConnection},
    view::{PullRequest, PushRequest},
};

fn without_loopback(exempt: &[&Mock]) -> RegistryConnection {
    let denied = vec!["127.0.0.0/8".parse().unwrap(), "::1/128".parse().unwrap()];
    let exempt = exempt.iter().map(|mock| mock.address.clone()).collect();
    RegistryConnection { egress: EgressLimits { denied, exempt }, ..RegistryConnection::default() }
}

fn assert_denied(error: &DriverError, mock: &Mock) {
    assert!(!error.retryable && error.message.contains("has an internal address"), "{error}");
    assert!(mock.requests("").is_empty());
}

#[test]
fn a_denied_registry_gets_no_request_by_address_or_name() {
    let (store, digest) = store_with_image();
    let mock = Mock::start(|_, _| None);
    for host in ["127.0.0.1", "localhost"] {
        let name = mock.pull().image.replace("127.0.0.1", host);
        let pull = PullRequest { connection: without_loopback(&[]), ..PullRequest::new(&name) };
        assert_denied(&store.store.pull(&pull, &no_progress).unwrap_err(), &mock);
        assert_denied(&store.store.tags(&pull).unwrap_err(), &mock);
        let push = PushRequest { connection: without_loopback(&[]), to: name, ..mock.push(&digest) };
        assert_denied(&store.store.push(&push, &no_progress).unwrap_err(), &mock);
    }
}

#[test]
fn redirects_and_token_realms_are_checked() {
    let (store, closed) = (fast_retry_store(), Mock::start(|_, _| None));
    for host in ["127.0.0.1", "localhost"] {
        let url = format!("http://{}/private", closed.address.replace("127.0.0.1", host));
        let challenge = format!(r#"Bearer realm="{url}""#);
        for answer in [response(307, &[("location", &url)], ""), response(401, &[("www-authenticate", &challenge)], "")] {
            let open = Mock::start(move |head, _| (head.path() != "/v2/").then(|| answer.clone()));
            let pull = PullRequest { connection: without_loopback(&[&open]), ..open.pull() };
            assert_denied(&store.store.pull(&pull, &no_progress).unwrap_err(), &closed);
            assert!(!open.requests("manifests").is_empty());
        }
    }
}

#[test]
fn an_exempt_mirror_is_used() {
    let (mirror, closed) = (Mock::start(|_, _| None), Mock::start(|_, _| None));
    let mirrors = vec![format!("http://{}", mirror.address)];
    let pull = PullRequest { connection: without_loopback(&[&mirror]), mirrors, ..closed.pull() };
    assert_eq!(fast_retry_store().store.pull(&pull, &no_progress).unwrap().digest, image().1);
}
