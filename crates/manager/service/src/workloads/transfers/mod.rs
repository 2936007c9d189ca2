//! Transfers: moves and copies of containers to another server.
//!
//! A transfer has two records, which are created in one commit. The [`Transfer`] holds its state, which the planner and admission
//! read. The operation runs it. The next action depends only on these records, so a new manager can finish or undo a transfer
//! that another one started.

mod cleanup;
mod copy;
mod procedure;
mod start;
mod steps;
mod task;
#[cfg(test)]
mod tests;

use crate::{images::Images, infrastructure::agents::Agents, workloads::containers::find_standalone};
use admit::{Actor, access::Protected};
use api::{
    Error, InstanceId, Result, Target,
    cluster::{
        server::Liveness,
        transfer::{Transfer, TransferAccepted, TransferProgress, TransferRequest, TransferState, TransferView},
    },
    collections::Order as _,
    project::{NameAction, ObjectNames as _, ProjectScope},
    view::ChangeSummary,
};
use base::sync::IgnorePoison as _;
use cluster::{CachedState, Cluster, Transaction};
use futures_util::{Stream, stream};
use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, MutexGuard},
    time::Duration,
};

/// The interval between two updates of a followed transfer.
const FOLLOW_INTERVAL: Duration = Duration::from_millis(100);

/// The handle through which containers are moved and copied. It is also the procedure of their operations. Cheap to clone.
#[derive(Clone)]
pub struct Transfers {
    cluster: Cluster,
    agents: Agents,
    images: Images,
    /// The counters of the file copies that this manager runs. They include the round and the bytes sent, which an operation's
    /// progress lacks, and they change too often to be stored.
    counters: Arc<Mutex<BTreeMap<InstanceId, TransferProgress>>>,
}

impl Transfers {
    pub fn new(cluster: &Cluster, agents: &Agents, images: &Images) -> Self {
        Self { cluster: cluster.clone(), agents: agents.clone(), images: images.clone(), counters: Arc::default() }
    }

    /// Starts to move or copy a container. A repeated request returns the transfer that is already in progress.
    pub async fn begin(&self, actor: &Actor, target: &Target, mut request: TransferRequest) -> Result<TransferAccepted> {
        self.cluster.wait_for_reports().await;
        let cached = self.cluster.cached();
        request.server = request.server.or_else(|| actor.server(&cached.state));
        self.agents.refresh_ports(&find_standalone(&cached, target)?.template.publish, request.server.as_ref()).await;
        let staged = self.cluster.transact_with(actor, request.dry_run, |txn| stage_request(txn, target, &request));
        let (id, ChangeSummary { summary, operation, .. }) = staged.await?;
        Ok(TransferAccepted { id, summary, operation })
    }

    /// Returns the transfers in progress and the retained finished ones, oldest first.
    pub fn list(&self, scope: ProjectScope) -> Vec<TransferView> {
        let cached = self.cluster.cached();
        let ids = cached.ended_transfers.keys().chain(cached.state.transfers.keys());
        let mut all: Vec<_> =
            ids.filter_map(|id| self.view(&cached, id).ok()).filter(|view| scope.contains(view.container.as_str())).collect();
        all.order_by_key(|view| view.id);
        all
    }

    pub fn get(&self, id: &str) -> Result<TransferView> {
        self.view(&self.cluster.cached(), id)
    }

    /// Like [`Self::get`], but a transfer outside `scope` is not found.
    pub fn get_in(&self, scope: ProjectScope, id: &str) -> Result<TransferView> {
        self.get(id).ok().filter(|view| scope.contains(view.container.as_str())).ok_or_else(|| no_transfer(id))
    }

    /// Streams a transfer at a fixed interval until it has ended.
    pub fn follow(&self, id: &str) -> impl Stream<Item = TransferView> + Send + use<> {
        stream::unfold(Some((self.clone(), id.to_owned())), |open| async move {
            let (transfers, id) = open?;
            tokio::time::sleep(FOLLOW_INTERVAL).await;
            let view = transfers.get(&id).ok()?;
            let is_open = !matches!(view.state, TransferState::Done | TransferState::Failed);
            Some((view, is_open.then_some((transfers, id))))
        })
    }

    /// Waits for a transfer's result. A failed transfer counts as ended if its cleanup is waiting for a lost server.
    pub async fn outcome(&self, id: InstanceId) -> Result<()> {
        let id = id.to_string();
        let ended = self.cluster.wait_for(|cached| match cached.state.transfers.get(&id) {
            Some(open) => open.view.error.clone().filter(|_| cached.state.liveness(&open.view.to) == Liveness::Lost).map(Err),
            None => Some(cached.ended_transfers.get(&id).and_then(|ended| ended.error.clone()).map_or(Ok(()), Err)),
        });
        ended.await
    }

    /// Cancels a transfer and its operation. It is undone in the background.
    pub async fn cancel(&self, actor: &Actor, id: &str, dry_run: bool) -> Result<ChangeSummary> {
        self.get_in(actor.scope, id)?;
        let cancelled = self.cluster.transact(actor, dry_run, |txn| {
            let view = stored_view(&txn.cached(), id)?;
            if view.error.is_some() {
                txn.note(format!("the transfer of {} has failed already", view.container));
                return Ok(());
            }
            steps::cancellable(&txn.state(), &view)?;
            txn.note(format!("cancel the transfer of {} to {}", view.container, view.to));
            procedure::ensure_operation(txn, id)?.map_or(Ok(()), |operation| operation::cancel::<Self>(txn, &operation))
        });
        cancelled.await
    }

    /// Starts an operation for each transfer that a manager from before format 2 left unfinished.
    pub async fn adopt(&self) -> Result<()> {
        for (id, _) in self.cluster.state().transfers.iter().filter(|(_, transfer)| transfer.view.operation.is_none()) {
            let actor = Actor::system("transfers");
            self.cluster.transact_now(&actor, false, |txn| procedure::ensure_operation(txn, id)).await?;
        }
        Ok(())
    }

    fn view(&self, cached: &CachedState, id: &str) -> Result<TransferView> {
        let view = stored_view(cached, id)?;
        if !cached.state.transfers.contains_key(id) {
            return Ok(view);
        }
        let waiting_for =
            [&view.to, &view.from].into_iter().find(|server| cached.state.liveness(server) == Liveness::Lost).cloned();
        let progress = self.counters().get(&view.id).copied().unwrap_or(view.progress);
        Ok(TransferView { progress, waiting_for, ..view })
    }

    fn counters(&self) -> MutexGuard<'_, BTreeMap<InstanceId, TransferProgress>> {
        self.counters.lock().ignore_poison()
    }
}

/// Stages a transfer with its operation, and returns the operation's id. The transfer must have been drafted from the
/// transaction's current state, and must have passed [`admit::transfer::check`].
pub fn stage_start(txn: &mut Transaction, transfer: &Transfer) -> Result<String> {
    authorise(txn, transfer)?;
    let (mut transfer, operation) = (transfer.clone(), procedure::stage_operation(txn, transfer)?);
    transfer.view.operation = Some(operation.clone());
    steps::start(txn, &transfer)?;
    Ok(operation)
}

/// Checks both ends of a transfer. Its files and volumes are written before any transaction stores the target's spec.
fn authorise(txn: &Transaction, Transfer { source, target, .. }: &Transfer) -> Result<()> {
    target.clone().visit_names(NameAction::Check(target.name.project()))?;
    let state = txn.state();
    let protected = Protected::from_actor(&state, txn.actor(), source.name.project());
    protected.check_workload(&source.name)?;
    protected.check_workload(&target.name)?;
    plan::storage::volume::local(&state, &target.template).try_for_each(|volume| protected.check_volume(volume))
}

/// Admits a request and stages its transfer. Returns the transfer's id, or `None` if there is nothing to do.
fn stage_request(txn: &mut Transaction, target: &Target, request: &TransferRequest) -> Result<Option<InstanceId>> {
    let cached = txn.cached();
    let (state, source) = (&cached.state, find_standalone(&cached, target)?);
    let transfer = admit::transfer::draft(state, &source, request, txn.now())?;
    let TransferView { id, container, from, name, to, moves, .. } = &transfer.view;
    let is_same = |other: &&Arc<Transfer>| {
        let view = &other.view;
        other.locks(container.as_str()) && (&view.container, &view.name, &view.to, &view.moves) == (container, name, to, moves)
    };
    if let Some(same) = state.transfers.values().find(is_same) {
        txn.note(format!("{container} is on its way to {to}"));
        if let Some(operation) = &same.view.operation {
            txn.set_operation(operation);
        }
        return Ok(Some(same.view.id));
    }
    admit::transfer::check_not_transferring(state, container.as_str())?;
    if *moves && from == to && name == container {
        txn.note(format!("{container} is on {to} already"));
        return Ok(None);
    }
    admit::transfer::check(state, &transfer, txn.now())?;
    txn.notes(admit::transfer::summary(&transfer));
    stage_start(txn, &transfer)?;
    Ok(Some(*id))
}

/// Returns the stored view of a transfer that is in progress or has ended.
fn stored_view(cached: &CachedState, id: &str) -> Result<TransferView> {
    let open = cached.state.transfers.get(id).map(|transfer| &transfer.view);
    let found = open.or_else(|| cached.ended_transfers.get(id).map(AsRef::as_ref));
    found.cloned().ok_or_else(|| no_transfer(id))
}

fn no_transfer(id: &str) -> Error {
    Error::not_found(format!("no transfer {id}")).hint("see: roost transfer list")
}
