//! The API handlers that collect evidence about sites: requests for their pages, and the outcomes of their visitors' requests.

use super::AppState;
use crate::{engine::context::AgentContext, resource_usage::take_visitors};
use axum::{Router, extract::State, routing::post};
use base::supervise::Scope;
use futures_util::future::join_all;
use healthcheck::{
    Stream,
    http::{self as client, Line},
    tls::Trust,
};
use model::{
    error::Error,
    network::site_visits::{
        Answer, PAGE_TIMEOUT, PageRequest, USER_AGENT, VISITORS_PATH, VISITS_MAX, VISITS_PATH, Visit, Visitors,
    },
};
use std::{collections::BTreeMap, os::fd::OwnedFd, sync::Arc};
use tokio::time::timeout_at;
use wire::{
    server::{ApiError, Body, Json},
    transport::{self, Connection},
};

/// The most bytes of a page that are read. They fill many packets, so a path that loses large packets fails the visit.
const PAGE_BYTES_MAX: usize = 256 << 10;

pub fn routes() -> Router<Arc<AgentContext>> {
    Router::new().route(VISITS_PATH, post(visit)).route(VISITORS_PATH, post(visitors))
}

/// Handles `POST /v1/visitors:take`.
async fn visitors(State(ctx): AppState) -> Result<Json<BTreeMap<String, Visitors>>, ApiError> {
    Ok(Json(Scope::blocking(move || take_visitors(&ctx)).await.map_err(Error::failed)?))
}

/// Handles `POST /v1/visits`: makes all visits at once, and returns the answer to each.
async fn visit(State(ctx): AppState, Body(visits): Body<Vec<Visit>>) -> Result<Json<Vec<Answer>>, ApiError> {
    if visits.len() > VISITS_MAX {
        return Err(ApiError(Error::usage(format!("{} visits are too many: at most {VISITS_MAX}", visits.len()))));
    }
    let (reach, pods) = (Arc::clone(&ctx.drivers.reach), Vec::from_iter(visits.iter().map(|visit| visit.from)));
    let open = move || Vec::from_iter(pods.into_iter().map(|pod| reach.tcp_socket(pod).ok()));
    let sockets = Scope::blocking(open).await.map_err(Error::failed)?;
    let answers = visits.into_iter().zip(sockets).map(|(visit, socket)| async move {
        match socket {
            Some(Some(socket)) => request_page(socket, visit).await,
            // Without the web server's namespace, the loopback address would lead to the server's own programs.
            Some(None) => Answer::Unsupported,
            None => Answer::Unknown,
        }
    });
    Ok(Json(join_all(answers).await))
}

async fn request_page(socket: OwnedFd, Visit { to, request, .. }: Visit) -> Answer {
    let PageRequest { tls_name, host, path, headers } = request;
    let defaults = [("Host", host.as_str()), ("User-Agent", USER_AGENT)];
    let Ok(request) = client::request(Line { method: "GET", target: &path }, &defaults, &headers, "") else {
        return Answer::Unsupported;
    };
    let deadline = base::env::timer() + PAGE_TIMEOUT.duration();
    let Ok(Ok(stream)) = timeout_at(deadline, transport::connect_with(Some(socket), to.into())).await else {
        return Answer::Unreachable;
    };
    match timeout_at(deadline, exchange(stream, tls_name, request)).await {
        Ok(Ok(status)) => Answer::Status(status),
        Ok(Err(_)) => Answer::Broken,
        Err(_) => Answer::Silent,
    }
}

async fn exchange(stream: Connection, tls_name: Option<String>, request: client::Request) -> Result<u16, String> {
    let stream: Box<dyn Stream> = match tls_name {
        Some(name) => healthcheck::tls::connect(stream, &name, Trust::Any, "http/1.1").await?,
        None => Box::new(stream),
    };
    Ok(client::page(stream, request, PAGE_BYTES_MAX).await?.status.as_u16())
}
