//! The routes that configure single sign-on, and the two routes of a sign-in, which need no credentials.

use crate::http::{
    Acting, ApiState, JsonResult,
    openapi::operation::{Operation, delete, get, post, put},
    query::DryRun,
    upstream_response,
};
use api::{
    cluster::sso::{DeviceLogin, DeviceLoginPoll, DeviceLoginState, PATH, POLL_PATH, START_PATH, SsoRequest, SsoView},
    view::ChangeSummary,
};
use axum::{
    Extension, Router,
    extract::{ConnectInfo, Query, State},
    response::Response,
    routing,
};
use service::access::sso::Sso;
use std::net::SocketAddr;
use wire::server::{ApiError, Body, Json};

/// The OpenAPI operations of these routes.
pub const OPERATIONS: &[Operation] = &[
    get(PATH, "show_sso", "Show the settings of single sign-on").json_response::<SsoView>(),
    put(PATH, "set_sso", "Set the OpenID provider")
        .query::<DryRun>()
        .request_body::<SsoRequest>()
        .json_response::<ChangeSummary>(),
    delete(PATH, "delete_sso", "Turn single sign-on off").query::<DryRun>().json_response::<ChangeSummary>(),
    post(START_PATH, "start_login", "Start a sign-in").json_response::<DeviceLogin>(),
    post(POLL_PATH, "poll_login", "Ask for the result of a sign-in")
        .request_body::<DeviceLoginPoll>()
        .json_response::<DeviceLoginState>(),
];

type Peer = Option<Extension<ConnectInfo<SocketAddr>>>;

pub fn routes() -> Router<ApiState> {
    Router::new()
        .route(PATH, routing::get(show).put(set).delete(remove))
        .route(START_PATH, routing::post(start))
        .route(POLL_PATH, routing::post(poll))
}

async fn show(State(sso): State<Sso>) -> JsonResult<SsoView> {
    Ok(Json(sso.show().await?))
}

async fn set(sso: Acting<Sso>, Query(query): Query<DryRun>, Body(request): Body<SsoRequest>) -> Result<Response, ApiError> {
    upstream_response(sso.subject.set(&sso.actor, request, query.dry_run).await)
}

async fn remove(sso: Acting<Sso>, Query(query): Query<DryRun>) -> JsonResult<ChangeSummary> {
    Ok(Json(sso.subject.delete(&sso.actor, query.dry_run).await?))
}

async fn start(State(sso): State<Sso>, peer: Peer) -> Result<Response, ApiError> {
    upstream_response(sso.start(peer.map(|Extension(ConnectInfo(peer))| peer.ip())).await)
}

async fn poll(State(sso): State<Sso>, peer: Peer, Body(request): Body<DeviceLoginPoll>) -> Result<Response, ApiError> {
    upstream_response(sso.poll(peer.map(|Extension(ConnectInfo(peer))| peer.ip()), &request.ticket).await)
}
