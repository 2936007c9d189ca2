//! Fleets: carries out the decisions of [`plan::fleets`], and calls the providers.
//!
//! *Invariant:* a machine's record is committed before its provider is asked to create it, and is removed only after the provider
//! has stopped listing it. A manager that dies at any moment therefore leaves no machine that the next one does not know.

pub mod admission;
mod calls;
mod changes;
pub mod membership;
pub mod metrics;
mod tracker;

use crate::{
    access::tokens::Tokens,
    infrastructure::provider::{Caller, Providers, cluster_label},
    state::records,
};
use admit::Actor;
use api::{
    ClusterState, Error, Name, Result,
    cluster::{event::EventReason, store_key},
    object::ObjectRef,
    resource::{
        Kind,
        fleet::{Fleet, FleetServer, FleetState, FleetStatus, Machine, Phase},
    },
    view::ChangeSummary,
};
use base::supervise::Scope;
use cluster::{Cluster, clock};
use plan::fleets::{Action, Decision};
use std::sync::Arc;
use tracker::{Call, Tracker};

/// The actor of the work that the manager does on fleets by itself.
static SYSTEM: Actor = Actor::system("fleets");

/// The fleets of the cluster. Cheap to clone.
#[derive(Clone)]
pub struct Fleets {
    cluster: Cluster,
    tokens: Tokens,
    providers: Arc<dyn Providers>,
    scope: Scope,
    tracker: Arc<Tracker>,
}

impl Fleets {
    pub fn new(cluster: &Cluster, tokens: Tokens, providers: Arc<dyn Providers>, scope: &Scope) -> Self {
        Self { cluster: cluster.clone(), tokens, providers, scope: scope.clone(), tracker: Arc::default() }
    }

    fn caller(&self, name: &Name, spec: &Fleet) -> Caller {
        let cluster = cluster_label(&self.cluster.state(), &self.tokens.authority_fingerprint());
        Caller { name: name.clone(), spec: spec.clone(), cluster }
    }

    /// Decides about one fleet on a blocking thread, because that runs the planner many times.
    async fn decide(&self, state: ClusterState, name: &Name, fleet: &FleetState) -> Result<Decision> {
        let (name, memory) = (name.clone(), self.tracker.memory(name, fleet));
        Scope::blocking(move || plan::fleets::decide(&state, &name, &memory, clock::now())).await.map_err(Error::failed)
    }

    /// Takes the next steps of every fleet. A fleet that fails does not hold up the others.
    pub async fn reconcile(&self) -> Result<()> {
        let all = self.cluster.state().fleets;
        self.tracker.retain(|name| all.contains_key(name));
        let mut outcome = Ok(());
        for name in all.keys() {
            outcome = outcome.and(self.reconcile_one(name).await);
            self.start_calls(name);
        }
        outcome
    }

    async fn reconcile_one(&self, name: &Name) -> Result<()> {
        let state = self.cluster.state();
        let Some(fleet) = state.fleets.get(name).cloned() else { return Ok(()) };
        let decision = self.decide(state, name, &fleet).await?;
        let was_short = self.tracker.remember(name, &decision);
        if let Some(shortage) = decision.shortage.as_ref().filter(|_| !was_short) {
            self.cluster.record(&SYSTEM, object(name), EventReason::FleetLimited, shortage);
        }
        if !decision.actions.iter().any(|action| self.is_due(name, action)) {
            return Ok(());
        }
        // The decision is made again on the transaction's state, so that no instance or volume can arrive between it and the commit.
        let committed = self.cluster.transact_with(&SYSTEM, false, |txn| {
            let state = txn.state();
            let Some(fleet) = state.fleets.get(name) else { return Ok(None) };
            let mut actions = plan::fleets::decide(&state, name, &self.tracker.memory(name, fleet), txn.now()).actions;
            actions.retain(|action| self.is_due(name, action));
            actions.iter().try_for_each(|action| changes::stage(txn, name, action))?;
            Ok(Some((Arc::clone(fleet), actions)))
        });
        let Some((fleet, actions)) = committed.await?.0 else { return Ok(()) };
        for action in actions {
            if let Action::DeleteStray { machine, why } = action {
                self.start_stray_deletion(name, &fleet, machine, why);
            }
        }
        Ok(())
    }

    /// Whether an action can be taken now. The deletion of a stray machine may be under way, or may have failed a moment ago.
    fn is_due(&self, name: &Name, action: &Action) -> bool {
        let Action::DeleteStray { machine, .. } = action else { return true };
        self.tracker.is_due(name, &Call::Stray(machine.id.clone()))
    }

    /// Returns every fleet with its servers, and the reasons as they are at this moment.
    pub async fn status(&self) -> Result<Vec<FleetStatus>> {
        self.cluster.wait_for_reports().await;
        let (state, mut all) = (self.cluster.state(), Vec::new());
        for (name, fleet) in state.fleets.clone() {
            let decision = self.decide(state.clone(), &name, &fleet).await?;
            let servers = fleet.machines.iter().map(|(server, machine)| self.server_status(&name, &decision, server, machine));
            all.push(FleetStatus {
                spec: fleet.spec.clone(),
                deleting: plan::fleets::is_deleted(&state, &name),
                servers: servers.collect(),
                waiting: decision.waiting,
                shortage: decision.shortage,
                failures: fleet.failures.clone(),
                error: self.tracker.fleet_error(&name),
                name,
            });
        }
        Ok(all)
    }

    fn server_status(&self, fleet: &Name, decision: &Decision, name: &Name, machine: &Machine) -> FleetServer {
        let reason = decision.reasons.get(name);
        let text = reason.map(|reason| reason.text.clone()).unwrap_or_default();
        let error = self.tracker.error(fleet, &Call::Machine(name.clone()));
        FleetServer {
            name: name.clone(),
            kind: machine.kind.clone(),
            id: machine.id.clone(),
            phase: machine.phase,
            since: machine.since,
            reason: error.map_or_else(|| text.clone(), |error| format!("{text}; the last attempt failed: {error}")),
            needed: reason.is_some_and(|reason| reason.needed),
        }
    }

    /// Deletes a fleet without touching its machines. Its servers stay in the cluster as ordinary servers.
    pub async fn release(&self, actor: &Actor, name: &Name, dry_run: bool) -> Result<ChangeSummary> {
        let released = self.cluster.transact(actor, dry_run, |txn| {
            let state = txn.state();
            let Some(fleet) = state.fleets.get(name) else { return records::find(&state, Kind::Fleet, name).map(drop) };
            txn.note(format!("delete fleet {name}"));
            for (server, machine) in &fleet.machines {
                changes::stage_release(txn, server, machine)?;
                let id = machine.id.as_deref().unwrap_or("unknown");
                let fate = match machine.phase {
                    Phase::Deleting => "but its deletion had begun and may still finish",
                    _ => "and Roost will not delete it",
                };
                txn.warn(format!("machine {server} (id {id}) is left to you, {fate}"));
            }
            txn.event(object(name), EventReason::Deleted, format!("deleted, leaving {} machines", fleet.machines.len()));
            txn.delete(store_key::for_resource(Kind::Fleet, name))?;
            txn.delete(store_key::for_name(store_key::FLEETS, name))
        });
        released.await
    }
}

fn object(name: &Name) -> ObjectRef {
    ObjectRef::new(Kind::Fleet, name)
}
