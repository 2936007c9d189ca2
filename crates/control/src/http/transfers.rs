//! The routes that move and copy containers. A request only stores the transfer; `reconcile::transfers` runs it.

pub mod steps;

use super::{
    JsonResult,
    containers::{caller_server, find_standalone},
    watch::WatchQuery,
    write::{Decision, DryRun, change, wait_for_reports},
};
use crate::{Control, admit, clock, host_ports, state_cache::CachedState};
use api::{
    Error, InstanceId, Kind, Result, Target,
    cluster::{
        server::Liveness,
        transfer::{Transfer, TransferAccepted, TransferProgress, TransferRequest, TransferState, TransferView},
    },
    path,
    view::ChangeSummary,
};
use axum::{
    Extension, Json, Router,
    extract::{Path, Query, State},
    response::{IntoResponse as _, Response},
    routing::{get, post},
};
use base::sync::IgnorePoison as _;
use futures_util::stream;
use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, MutexGuard},
    time::Duration,
};
use wire::{
    identity::Principal,
    server::{ApiError, Body},
};

/// The interval between two lines of the stream that reports a transfer's progress.
const WATCH_INTERVAL: Duration = Duration::from_millis(100);

/// The progress of the transfers that this manager is running. It changes too often to be stored.
#[derive(Default)]
pub struct RunningTransfers(Mutex<BTreeMap<InstanceId, TransferProgress>>);

impl RunningTransfers {
    pub fn lock(&self) -> MutexGuard<'_, BTreeMap<InstanceId, TransferProgress>> {
        self.0.lock().ignore_poison()
    }
}

pub fn routes() -> Router<Control> {
    Router::new()
        .route(&format!("{}/{{target}}/transfer", path::CONTAINERS), post(start))
        .route(path::TRANSFERS, get(list))
        .route(&format!("{}/{{id}}", path::TRANSFERS), get(show).delete(cancel))
}

async fn start(
    State(control): State<Control>,
    Extension(who): Extension<Principal>,
    Path(target): Path<String>,
    Body(mut request): Body<TransferRequest>,
) -> JsonResult<TransferAccepted> {
    let target: Target = target.parse()?;
    wait_for_reports(&control).await;
    let cached = control.cache.current();
    request.server = request.server.or_else(|| caller_server(&cached.state, &who));
    host_ports::refresh(&control, &find_standalone(&cached, &target)?.template.publish, request.server.as_ref()).await;
    let id = Mutex::new(None);
    let changed = change(&control, request.dry_run, |cached| {
        let (chosen, decision) = admit_transfer(cached, &target, &request)?;
        *id.lock().ignore_poison() = chosen;
        Ok(decision)
    });
    let summary = changed.await?.summary;
    Ok(Json(TransferAccepted { id: id.into_inner().ignore_poison(), summary }))
}

/// Admits a transfer request. A repeated request returns the transfer that is already in progress.
fn admit_transfer(cached: &CachedState, target: &Target, request: &TransferRequest) -> Result<(Option<InstanceId>, Decision)> {
    let (state, now) = (&cached.state, clock::now());
    let transfer = admit::transfer::draft(state, &*find_standalone(cached, target)?, request, now)?;
    let TransferView { id, container, from, name, to, moves, .. } = &transfer.view;
    let is_same = |other: &&Arc<Transfer>| {
        let view = &other.view;
        other.locks(container.as_str()) && (&view.container, &view.name, &view.to, &view.moves) == (container, name, to, moves)
    };
    if let Some(same) = state.transfers.values().find(is_same) {
        return Ok((Some(same.view.id), Decision::unchanged(format!("{container} is on its way to {to}"))));
    }
    admit::transfer::check_not_transferring(state, container.as_str())?;
    if *moves && from == to && name == container {
        return Ok((None, Decision::unchanged(format!("{container} is on {to} already"))));
    }
    admit::transfer::check(state, &transfer, now)?;
    Ok((Some(*id), Decision { summary: admit::transfer::summary(&transfer), ..steps::start(cached, &transfer)? }))
}

fn view(control: &Control, cached: &CachedState, id: &str) -> Result<TransferView> {
    let Some(Transfer { view, .. }) = cached.state.transfers.get(id).map(AsRef::as_ref) else {
        let ended = cached.ended_transfers.get(id).map(|view| view.as_ref().clone());
        return ended.ok_or_else(|| Error::not_found(format!("no transfer {id}")).hint("see: roost transfer list"));
    };
    let waiting_for = [&view.to, &view.from].into_iter().find(|server| cached.state.liveness(server) == Liveness::Lost).cloned();
    let progress = control.transfers.lock().get(&view.id).copied().unwrap_or(view.progress);
    Ok(TransferView { progress, waiting_for, ..view.clone() })
}

fn views(control: &Control) -> Vec<TransferView> {
    let cached = control.cache.current();
    let ids = cached.ended_transfers.keys().chain(cached.state.transfers.keys());
    let mut all: Vec<_> = ids.filter_map(|id| view(control, &cached, id).ok()).collect();
    all.sort_by_key(|view| view.id);
    all
}

async fn list(State(control): State<Control>, Query(query): Query<WatchQuery>) -> Response {
    if query.watch {
        return super::watch::watch(&control.clone(), move |_| Some(views(&control)));
    }
    Json(views(&control)).into_response()
}

async fn show(
    State(control): State<Control>,
    Path(id): Path<String>,
    Query(query): Query<WatchQuery>,
) -> Result<Response, ApiError> {
    let first = view(&control, &control.cache.current(), &id)?;
    if !query.watch {
        return Ok(Json(first).into_response());
    }
    Ok(wire::server::ndjson(stream::unfold(Some((control, id)), |open| async move {
        let (control, id) = open?;
        tokio::time::sleep(WATCH_INTERVAL).await;
        let view = view(&control, &control.cache.current(), &id).ok()?;
        let is_open = !matches!(view.state, TransferState::Done | TransferState::Failed);
        Some((view, is_open.then_some((control, id))))
    })))
}

async fn cancel(
    State(control): State<Control>,
    Path(id): Path<String>,
    Query(query): Query<DryRun>,
) -> JsonResult<ChangeSummary> {
    let changed = change(&control, query.dry_run, |cached| {
        let TransferView { container, name, to, error, .. } = view(&control, cached, &id)?;
        if error.is_some() {
            return Ok(Decision::unchanged(format!("the transfer of {container} has failed already")));
        }
        let open = cached.state.transfers.get(&id).filter(|one| one.up.is_none() && one.locks(container.as_str()));
        let transfer = open.ok_or_else(|| Error::conflict(format!("it is too late to cancel: {name} is on {to}")))?;
        let undo = steps::abort(cached, transfer.as_ref().clone(), Error::new(Kind::Conflict, "the transfer was cancelled"))?;
        Ok(Decision::with_summary(format!("cancel the transfer of {container} to {to}")).and(undo))
    });
    Ok(Json(changed.await?))
}
