//! Tests the router against an API that knows one viewer and nothing else.

use super::*;
use api::{
    cluster::console::{LOGIN_PATH, SESSION_PATH},
    reader::Reader,
};
use axum::{Extension, Json, body::Body, http::HeaderMap, routing};
use futures_util::StreamExt as _;
use serde_json::json;
use tower::ServiceExt as _;
use wire::{
    identity::Principal,
    server::{ApiError, for_reader},
};

const OWN: (&str, &str) = ("sec-fetch-site", "same-origin");
const VIEWER: (&str, &str) = ("cookie", "other=1; roost=valid");

async fn describe(Extension(who): Extension<Principal>, headers: HeaderMap) -> Response {
    assert_eq!(who, Principal::Anonymous);
    if headers["authorization"] != "Bearer valid" {
        return ApiError(Error::not_allowed("unknown token")).into_response();
    }
    Json(json!({"whoami": {"cluster": "test", "role": "user", "authority": ""}, "roles": {"shop": "viewer"}})).into_response()
}

async fn send(line: &str, headers: &[(&'static str, &str)]) -> Response {
    let login = routing::post(|| async { Json(json!({"token": "valid"})) });
    let api = Router::new().route(SESSION_PATH, routing::get(describe)).route(LOGIN_PATH, login);
    let api = for_reader(Reader::RESTRICTED, api.fallback(|| async { ApiError(Error::not_found("nothing")) }));
    let (method, path) = line.split_once(' ').unwrap();
    let request = Request::builder().method(method).uri(path).header("host", "roost.localhost:7446").extension(Principal::Root);
    let mut request = request.body(Body::from("code=1&intent=run")).unwrap();
    for (name, value) in headers {
        request.headers_mut().insert(*name, value.parse().unwrap());
    }
    router(api, Arc::new(|host: &str| host == "ui.example")).oneshot(request).await.unwrap()
}

#[tokio::test]
async fn foreign_hosts_foreign_origins_and_missing_sessions_are_refused() {
    for (line, headers, status) in [
        ("GET /sign-in", vec![], 200),
        ("GET /sign-in", vec![("host", "ui.example")], 200),
        ("GET /sign-in", vec![("host", "localhost.example")], 403),
        ("GET /jobs", vec![], 403),
        ("GET /live/jobs", vec![], 403),
        ("GET /jobs", vec![("cookie", "roost=old")], 403),
        ("GET /absent", vec![VIEWER], 404),
        ("POST /sign-in", vec![], 403),
        ("POST /sign-in", vec![("sec-fetch-site", "same-site")], 403),
        ("POST /sign-in", vec![("origin", "http://roost.localhost:8080")], 403),
        ("POST /sign-in", vec![("origin", "http://roost.localhost:7446")], 204),
        ("GET /absent", vec![VIEWER, ("upgrade", "websocket"), ("origin", "https://other.example")], 403),
        ("POST /do/job-scale?name=web", vec![VIEWER, OWN], 403),
    ] {
        let response = send(line, &headers).await;
        assert_eq!(response.status().as_u16(), status, "{line} {headers:?}");
        assert!(response.headers().contains_key("content-security-policy"));
    }
}

#[tokio::test]
async fn the_cookie_is_secure_except_on_loopback() {
    let plain = "roost=valid; Path=/; Max-Age=43200; HttpOnly; SameSite=Strict";
    assert_eq!(send("POST /sign-in", &[OWN]).await.headers()["set-cookie"], plain);
    assert_eq!(
        send("POST /sign-in", &[OWN, ("host", "ui.example")]).await.headers()["set-cookie"],
        format!("__Host-{plain}; Secure")
    );
}

#[tokio::test]
async fn a_stream_sends_only_changes_and_ends_without_a_session() {
    let mut events = send("GET /live/jobs?nonce=1", &[VIEWER]).await.into_body().into_data_stream();
    assert!(events.next().await.unwrap().unwrap().ends_with(b"event: fresh\ndata: live\n\n"));
    assert_eq!(events.next().await.unwrap().unwrap(), ":\n\n");
    let ended = send("GET /live/jobs", &[("cookie", "roost=old")]).await.into_body();
    assert!(axum::body::to_bytes(ended, 100).await.unwrap().starts_with(b"event: signed-out\n"));
}
