//! Tests pulls and pushes against registries that are slow, overloaded or briefly down.

use crate::{fixtures::*, mock_registry::*};
use driver::{Images as _, Registries as _};
use model::{
    image::ImageProgress,
    view::{Login, LoginRequest, PullRequest},
};
use std::{io::Read, sync::Mutex, time::Duration};

/// A mock handler that requires a bearer token, which the same server issues at `/token`.
fn with_token_service(head: &Head) -> Option<Vec<u8>> {
    let challenge = format!(r#"Bearer realm="http://{}/token",service="mock""#, head.header("host"));
    match head.path() {
        "/token" => Some(response(200, &[], r#"{"token":"t"}"#)),
        _ if head.header("authorization") == "Bearer t" => None,
        _ => Some(response(401, &[("www-authenticate", &challenge)], "")),
    }
}

#[test]
fn every_request_of_a_pull_and_a_push_survives_temporary_failures() {
    let mock = Mock::start(|head, _| match head.repeat {
        0 if head.method != "PUT" && head.method != "POST" => Some(error(502, &[], "upstream")),
        0 => Some(Vec::new()),
        _ => None,
    });
    let (store, said) = (fast_retry_store(), Mutex::new(Vec::new()));
    let pulled = store.store.pull(&mock.pull(), &|line| said.lock().unwrap().push(line)).unwrap();
    assert_eq!(pulled.digest, image().1);
    let pauses = said
        .lock()
        .unwrap()
        .iter()
        .filter(|line| matches!(line, ImageProgress::Waiting { message } if message.contains("502")))
        .count();
    assert_eq!(pauses, 4, "one for each of the version check, the manifest, the configuration and the layer");
    assert_eq!(store.store.push(&mock.push(&pulled.digest), &no_progress).unwrap(), pulled.digest);
    assert_eq!(mock.requests("/empty/manifests/1").len(), 2);
}

#[test]
fn a_lasting_429_or_5xx_is_reported_with_the_registrys_message_on_every_path() {
    let (store, digest) = store_with_image();
    for (status, failing) in [(429, "/v2/"), (503, "/token"), (429, "/token"), (500, "/v2/web/"), (429, "/v2/web/")] {
        let mock = Mock::start(move |head, _| match head.path().replace("/empty/", "/web/") {
            path if path == failing || (failing.len() > 6 && path.starts_with(failing)) => {
                Some(error(status, &[], "come back later"))
            }
            _ => with_token_service(head),
        });
        let login = Login { user: "me".to_owned(), password: "hunter2".to_owned() };
        let login = LoginRequest { registry: mock.address.clone(), insecure: false, login, connection: Default::default() };
        let mut errors = vec![store.store.pull(&mock.pull(), &no_progress).unwrap_err()];
        assert_eq!(mock.requests("").iter().map(|head| head.repeat).max(), Some(4), "five attempts");
        errors.push(store.store.tags(&mock.pull()).unwrap_err());
        errors.push(store.store.changed(&mock.pull(), "sha256:0").unwrap_err());
        errors.push(store.store.push(&mock.push(&digest), &no_progress).unwrap_err());
        errors.extend((failing != "/v2/web/").then(|| store.store.login(&login).unwrap_err()));
        for error in errors {
            assert!(error.retryable && error.message.contains(&format!("answered with status {status} (")), "{error}");
            assert!(error.message.ends_with(": come back later"), "{error}");
            assert_eq!(error.message.starts_with("the token service of"), failing == "/token", "{error}");
        }
    }
}

#[test]
fn retry_after_is_waited_for_unless_it_is_long() {
    let limited = |wait: &'static str| {
        Mock::start(move |head, _| {
            (head.path().contains("/manifests/") && head.repeat == 0)
                .then(|| error(429, &[("retry-after", wait)], "quota used up"))
        })
    };
    let (store, began) = (fast_retry_store(), base::env::instant());
    let brief = limited("2");
    store.store.pull(&brief.pull(), &no_progress).unwrap();
    assert!(began.elapsed() >= Duration::from_secs(2), "{:?}", began.elapsed());
    let long = limited("21600");
    let error = store.store.pull(&long.pull(), &no_progress).unwrap_err();
    assert!(error.retryable && error.message.ends_with("quota used up; it asks to try again in 21600 s"), "{error}");
    assert_eq!(long.requests("/manifests/").len(), 1);
}

#[test]
fn a_refusal_is_not_repeated_and_keeps_its_message() {
    let (store, digest) = store_with_image();
    for status in [400, 403, 413] {
        let mock =
            Mock::start(move |head, _| head.path().contains("/manifests/").then(|| error(status, &[], "the tag is immutable")));
        let error = store.store.push(&mock.push(&digest), &no_progress).unwrap_err();
        assert!(!error.retryable && error.message.ends_with(": the tag is immutable"), "{error}");
        assert_eq!(mock.requests("/manifests/").len(), 1);
    }
}

#[test]
fn an_interrupted_download_resumes_with_a_range_request() {
    let mock = Mock::start(|head, body| {
        let blob = image().0.0.remove(head.path().strip_prefix("/v2/web/blobs/")?)?;
        let range = format!("bytes {}-{}/{}", blob.len() - 20, blob.len() - 1, blob.len());
        Some(match head.repeat {
            0 => {
                let whole = default_response(head, body);
                whole[..whole.len() - 20].to_vec()
            }
            1 => error(503, &[], "restarting"),
            _ => response(206, &[("content-range", &range)], &blob[blob.len() - 20..]),
        })
    });
    assert_eq!(fast_retry_store().store.pull(&mock.pull(), &no_progress).unwrap().digest, image().1);
    assert!(mock.requests("/blobs/").iter().all(|head| head.header("range").is_empty() == (head.repeat == 0)));
}

#[test]
fn a_mirror_that_is_down_is_asked_only_once() {
    let (mirror, registry) = (Mock::start(|_, _| Some(error(503, &[], "down"))), Mock::start(|_, _| None));
    let request = PullRequest { mirrors: vec![format!("http://{}", mirror.address)], ..registry.pull() };
    fast_retry_store().store.pull(&request, &no_progress).unwrap();
    assert_eq!(mirror.requests("").len(), 1);
}

/// Creates a store with an image whose layer is larger than the socket buffers of both sides. Returns it with the image's digest.
fn store_with_large_image() -> (TestStore, String) {
    let (store, mut blobs, layer) = (fast_retry_store(), Blobs::default(), Tar::new().file("large", &vec![7; 24 << 20]).finish());
    let digest = blobs.image_from_blobs(std::slice::from_ref(&layer), &[sha(&layer)]);
    store.import(&blobs.layout(&digest)).unwrap();
    (store, digest)
}

fn is_large(head: &Head) -> bool {
    head.header("content-length").parse().is_ok_and(|length: usize| length > 1 << 20)
}

#[test]
fn an_upload_lasts_while_it_makes_progress_and_starts_over_when_it_stalls() {
    let attempts = Mutex::new(0);
    let mock = Mock::start(move |head, body| {
        if !is_large(head) {
            return None;
        }
        *attempts.lock().unwrap() += 1;
        if *attempts.lock().unwrap() == 1 {
            std::thread::sleep(Duration::from_secs(60));
        }
        // Read slowly, so that the upload takes twice the stall limit in total.
        let mut received = Vec::new();
        while (&mut *body).take(1 << 20).read_to_end(&mut received).unwrap() > 0 {
            std::thread::sleep(Duration::from_millis(170));
        }
        Some(default_response(head, &mut &received[..]))
    });
    let ((store, digest), said) = (store_with_large_image(), Mutex::new(Vec::new()));
    assert_eq!(store.store.push(&mock.push(&digest), &|line| said.lock().unwrap().push(line)).unwrap(), digest);
    let said = said.into_inner().unwrap();
    let stalls =
        said.iter().filter(|line| matches!(line, ImageProgress::Waiting { message } if message.contains("no progress for 2 s")));
    assert_eq!((stalls.count(), mock.requests("/upload/").iter().filter(|head| is_large(head)).count()), (1, 2), "{said:?}");
}
