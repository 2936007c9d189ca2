//! The network check route, which finds the broken hop between servers or containers.

use super::JsonResult;
use crate::{Control, proxy};
use api::{
    ClusterState, Name,
    cluster::server::Liveness,
    network::connectivity::{ConnectivityProbe, Outcome, PathCheckQuery, PathCheckView},
    path,
};
use axum::{
    Json, Router,
    extract::{Query, State},
    http::Method,
    routing::get,
};
use plan::PathCheck;
use std::{collections::BTreeMap, time::Duration};

/// The timeout for all of one server's connection attempts together.
const CHECK_TIMEOUT: Duration = Duration::from_secs(60);

pub fn routes() -> Router<Control> {
    Router::new().route(path::CHECK, get(check))
}

async fn check(State(control): State<Control>, Query(ends): Query<PathCheckQuery>) -> JsonResult<Vec<PathCheckView>> {
    let state = super::write::state_with_liveness(&control).await;
    let mut by_server: BTreeMap<Name, Vec<PathCheck>> = BTreeMap::new();
    for way in plan::path_checks(&state, &ends)? {
        by_server.entry(way.server.clone()).or_default().push(way);
    }
    let tried = by_server.into_iter().map(|(server, ways)| check_from_server(&control, &state, server, ways));
    Ok(Json(futures_util::future::join_all(tried).await.concat()))
}

/// Asks one server to test the network paths that start on it, and evaluates the results.
async fn check_from_server(control: &Control, state: &ClusterState, server: Name, paths: Vec<PathCheck>) -> Vec<PathCheckView> {
    let attempts: Vec<ConnectivityProbe> = paths.iter().flat_map(PathCheck::probes).cloned().collect();
    let there = state.liveness(&server) == Liveness::Alive;
    let agent = proxy::agent(control, state, &server).ok().filter(|_| there).map(|agent| agent.with_timeout(CHECK_TIMEOUT));
    let outcomes: Option<Vec<Outcome>> = match agent {
        Some(agent) => agent.send(Method::POST, path::REACH, &attempts).await.ok(),
        None => None,
    };
    let mut rest = outcomes.as_deref();
    let judged = paths.iter().map(|way| {
        let own = rest.and_then(|all| all.split_at_checked(way.probes().count()));
        rest = own.map(|(_, rest)| rest);
        way.diagnose(own.map(|(own, _)| own))
    });
    judged.collect()
}
