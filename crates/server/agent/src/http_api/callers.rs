//! Decides which servers may call which routes of the agent's API.

use super::{ASSIGNMENT_TIMEOUT, AppState, images::worker_blobs::FromWorker};
use crate::{engine::state::State, manager::outage::STATUS_PATH};
use axum::{extract::Request, middleware::Next, response::Response};
use http::Method;
use model::{Error, path};
use wire::{
    identity::{ManagerMark, Principal},
    server::{ApiError, Breaker},
};

/// The middleware in front of every route.
pub(super) async fn authorise(ctx: AppState, who: Principal, mut request: Request, next: Next) -> Result<Response, ApiError> {
    let (name, fingerprint) = match &who {
        Principal::Root => return Ok(next.run(request).await),
        Principal::Server { name, fingerprint } => (name, fingerprint),
        other => return Err(Error::not_allowed(format!("{other} may not call agents directly: ask the manager")).into()),
    };
    let for_workers = is_for_workers(request.method(), request.uri().path());
    // Without an assignment, any server but a manager may be a worker. A recovery must still be able to compare the members.
    let needs_no_assignment = for_workers && request.method() != Method::GET
        || request.extensions().get::<ManagerMark>().is_some()
        || request.method() == Method::GET && request.uri().path() == path::MEMBER;
    let decide = |state: &State| match state.assignment.as_ref().map(|assignment| &assignment.network.mesh) {
        Some(mesh) if mesh.workers.contains(fingerprint) => Some(for_workers),
        Some(mesh) => mesh.admits(fingerprint).then_some(true),
        None => needs_no_assignment.then_some(true),
    };
    ctx.wait_until(ASSIGNMENT_TIMEOUT, |state| decide(state).is_some()).await;
    let decision = {
        let mut state = ctx.lock();
        let decision = decide(&state);
        if let Some(breaker) = request.extensions().get::<Breaker>().filter(|_| decision == Some(true) && !for_workers) {
            breaker.arm(state.rights_ended.entry(fingerprint.clone()).or_default());
        }
        if state.assignment.as_ref().is_some_and(|assignment| assignment.network.mesh.workers.contains(fingerprint)) {
            request.extensions_mut().insert(FromWorker(name.clone()));
        }
        decision
    };
    match decision {
        Some(true) => Ok(next.run(request).await),
        Some(false) => {
            Err(Error::not_allowed(format!("server {name} is a worker, and may not make this request to an agent")).into())
        }
        None => Err(Error::not_allowed(format!("server {name} is not in this cluster any more")).into()),
    }
}

/// Whether a caller may ask this server not to take over a volume. A worker may do so only for a volume that it holds.
pub(super) fn may_ask_promise(state: &State, who: &Principal, volume: &str) -> bool {
    let Principal::Server { name, fingerprint } = who else { return true };
    state.assignment.as_ref().is_some_and(|assignment| assignment.network.mesh.admits(fingerprint))
        || state.leased_volume(volume).is_some_and(|told| told.worker_holder.as_ref() == Some(name))
}

/// Whether a worker's instances need this route: for their images, or for backends and leases while no manager answers.
fn is_for_workers(method: &Method, route: &str) -> bool {
    match *method {
        Method::GET => route.rsplit_once('/').is_some_and(|(collection, _)| collection == path::BLOBS),
        Method::POST => route == STATUS_PATH || route.strip_prefix(path::VOLUMES) == Some(":promise"),
        _ => false,
    }
}
