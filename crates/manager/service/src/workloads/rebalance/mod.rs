//! Rebalancing: starts the operation that moves job instances to emptier servers, and stores the setting that makes it automatic.

mod procedure;

use crate::workloads::jobs::no_job;
use admit::Actor;
use api::{
    ClusterState, Error, Name, Result, Span, Timestamp,
    cluster::event::EventReason,
    collections::Order as _,
    object::ObjectRef,
    operation::{OperationKind, OperationState, OperationView},
    rebalance::{RebalanceRequest, RebalanceResponse, RebalanceSettings},
    spec::{ClusterSpec, Rebalancing},
    view::ChangeSummary,
};
use base::supervise::Scope;
use cluster::{CachedState, Cluster, Transaction, clock};
use operation::Start;
use plan::rebalance::Selection;
use procedure::{Data, Step};
use std::collections::BTreeSet;

/// The service for rebalancing, and the procedure of its operation. Cheap to clone.
#[derive(Clone)]
pub struct Rebalance {
    cluster: Cluster,
}

impl Rebalance {
    pub fn new(cluster: &Cluster) -> Self {
        Self { cluster: cluster.clone() }
    }

    /// Starts a rebalance, unless nothing has to move. The response has the moves that are expected.
    pub async fn start(&self, actor: &Actor, request: &RebalanceRequest, dry_run: bool) -> Result<RebalanceResponse> {
        // Before the servers have reported, no instance would appear healthy.
        self.cluster.wait_for_reports().await;
        check_none_in_progress(&self.cluster.cached())?;
        let (state, jobs, now) = (self.cluster.state(), request.jobs.clone(), clock::now());
        if let Some(unknown) = jobs.iter().find(|job| !state.jobs.contains_key(*job)) {
            return Err(no_job(&state, unknown));
        }
        let forecast = move || plan::rebalance::forecast(&state, Selection { jobs: &jobs, ..Selection::default() }, now);
        let report = Scope::blocking(forecast).await.map_err(Error::failed)?;
        let change = self.cluster.transact(actor, dry_run, |txn| {
            if report.moves.is_empty() {
                txn.note("no instance has to move");
                return Ok(());
            }
            txn.notes(report.moves.iter().map(|one| format!("move {one}")));
            stage_start(txn, Data::new(request.jobs.clone(), None))
        });
        let change = change.await?;
        Ok(RebalanceResponse { change, report })
    }

    /// Starts a rebalance onto `targets`, unless nothing has to move, another one is in progress, or the last ones have failed too
    /// recently.
    pub async fn start_automatically(&self, actor: &Actor, targets: &BTreeSet<Name>) -> Result<()> {
        let started = self.cluster.transact(actor, false, |txn| {
            let cached = txn.cached();
            let Some(after) = stored(&cached.state).after else { return Ok(()) };
            if targets.is_empty() || check_none_in_progress(&cached).is_err() || txn.now() < paused_until(&cached, after) {
                return Ok(());
            }
            let selection = Selection { targets: Some(targets), ..Selection::default() };
            if plan::rebalance::next_batch(&cached.state, selection, txn.now()).is_empty() {
                return Ok(());
            }
            stage_start(txn, Data::new(Vec::new(), Some(targets.clone())))
        });
        started.await.map(drop)
    }

    /// Withdraws the moves that no operation follows. A cluster that was recovered from a backup has no operations.
    pub async fn withdraw_orphaned_moves(&self, actor: &Actor) -> Result<()> {
        let is_orphaned =
            |cached: &CachedState| !stored(&cached.state).moves.is_empty() && check_none_in_progress(cached).is_ok();
        if !is_orphaned(&self.cluster.cached()) {
            return Ok(());
        }
        let withdrawn = self.cluster.transact(actor, false, |txn| {
            if is_orphaned(&txn.cached()) { stage_change(txn, |own| own.moves.clear()) } else { Ok(()) }
        });
        withdrawn.await.map(drop)
    }

    pub fn settings(&self) -> RebalanceSettings {
        settings(stored(&self.cluster.state()).after)
    }

    /// Turns automatic rebalancing on or off. A rebalance in progress continues.
    pub async fn set(&self, actor: &Actor, wanted: RebalanceSettings, dry_run: bool) -> Result<ChangeSummary> {
        let changed = self.cluster.transact(actor, dry_run, |txn| {
            let before = stored(&txn.state()).after;
            let after = wanted.resolve(before)?;
            txn.note(settings(after).to_string());
            if after != before {
                txn.event(ObjectRef::cluster(), EventReason::Changed, settings(after).to_string());
            }
            stage_change(txn, |own| own.after = after)
        });
        changed.await
    }
}

const fn settings(after: Option<Span>) -> RebalanceSettings {
    RebalanceSettings { automatic: after.is_some(), after }
}

fn stored(state: &ClusterState) -> Rebalancing {
    state.cluster.as_ref().map(|cluster| cluster.rebalancing.clone()).unwrap_or_default()
}

/// Stages a change to the stored part of rebalancing, unless it changes nothing.
fn stage_change(txn: &mut Transaction, change: impl FnOnce(&mut Rebalancing)) -> Result<()> {
    let before = txn.state().cluster.ok_or_else(|| Error::failed("the cluster has not been started"))?;
    let mut after = ClusterSpec::clone(&before);
    change(&mut after.rebalancing);
    if after == *before { Ok(()) } else { txn.put(&after) }
}

fn stage_start(txn: &mut Transaction, data: Data) -> Result<()> {
    check_none_in_progress(&txn.cached())?;
    let description = match data.jobs.as_slice() {
        [] => "rebalance all jobs".to_owned(),
        [job] => format!("rebalance job {job}"),
        jobs => format!("rebalance {} jobs", jobs.len()),
    };
    let start = Start { target: ObjectRef::cluster(), description, steps: vec![Step::Move], data, secret: None };
    operation::start::<Rebalance>(txn, start).map(drop)
}

fn check_none_in_progress(cached: &CachedState) -> Result<()> {
    let Some(other) = operation::in_progress(cached, OperationKind::Rebalance).next() else { return Ok(()) };
    Err(Error::conflict("another rebalance is in progress").hint(format!("see: roost operation wait {}", other.view.id)))
}

/// Returns the time until which the manager does not rebalance by itself, because the last rebalances failed or were cancelled.
fn paused_until(cached: &CachedState, after: Span) -> Timestamp {
    let all = cached.operations.values().map(|one| &one.view);
    let mut ended: Vec<&OperationView> = all.filter(|view| view.kind == OperationKind::Rebalance).collect();
    ended.order_by_key(|view| std::cmp::Reverse(view.finished));
    let failures = ended.iter().take_while(|view| view.state != OperationState::Succeeded).count();
    let last = ended.first().and_then(|view| view.finished).unwrap_or_default();
    last.after(plan::rebalance::pause_after_failures(after, u32::try_from(failures).unwrap_or(u32::MAX)))
}
