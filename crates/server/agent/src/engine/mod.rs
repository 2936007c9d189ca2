//! The agent's engine. It starts the tasks that reconcile the server with its assignment, accepts new assignments and produces
//! reports. It manages the pods itself, and leaves every other part of an assignment to the sections that it is given.

mod affected_pods;
pub mod context;
pub mod ledger;
pub mod observe;
pub mod pods;
pub mod report;
pub mod runtime_events;
pub mod section;
pub mod shutdown;
pub mod state;
mod strays;

use crate::{
    disk,
    engine::{
        context::{AgentContext, EngineConfig},
        ledger::{AssignmentRejected, Ledger, LedgerError, PodRecord},
        runtime_events::ChangedReceiver,
        section::{Change, Section, Task},
        state::State,
    },
    health::service_probe,
    manager::outage,
    pod::{Pod, worker},
    resource_usage,
};
use base::supervise::Scope;
use model::{assignment::Assignment, primitives::name::InstanceId, problem::ProblemCode, project::ProjectId, report::Report};
use std::{collections::BTreeMap, mem::take, sync::Arc, time::Duration};
use tokio::sync::watch;

/// How long a starting agent waits for the manager before it starts pods on the volumes that it has.
const CONFIRMATION_TIMEOUT: Duration = Duration::from_secs(10);

/// A running engine. Cheap to clone.
#[derive(Clone)]
pub struct Engine(pub(crate) Arc<AgentContext>, Arc<[Box<dyn Section>]>);

/// An error that prevents the engine from starting.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// The ledger, which stores the assignment and the pod records on disk, cannot be used.
    #[error(transparent)]
    Ledger(#[from] LedgerError),
    /// A start-up task failed.
    #[error("{0}")]
    Other(String),
}

impl Engine {
    /// Observes the server's current state, then applies the assignment stored in the ledger. Running pods are adopted, never
    /// restarted.
    pub async fn start(
        setup: EngineConfig,
        sections: Vec<Box<dyn Section>>,
        changed: ChangedReceiver,
    ) -> Result<Self, StartError> {
        let ledger = Ledger::open(setup.state_dir.join("ledger"))?;
        let (assignment, records) = (ledger.assignment()?.map(Arc::new), ledger.records()?);
        let engine = Self(Arc::new(AgentContext::new(setup, ledger, worker::spawn)), sections.into());
        engine.restore_state(assignment, records);
        observe::observe_at_startup(&engine.0, &engine.1).await.map_err(StartError::Other)?;
        crate::backup::recover(&engine.0);
        let tasks = engine.1.iter().flat_map(|section| section.start(&engine.0)).collect();
        engine.start_workers();
        engine.start_components(tasks, changed);
        Ok(engine)
    }

    /// Validates an assignment, stores it in the ledger and starts applying it. If the disk is full, the assignment is still
    /// applied and is stored later.
    pub async fn assign(&self, assignment: impl Into<Arc<Assignment>>) -> Result<(), AssignmentRejected> {
        let held = self.0.lock().assignment.clone();
        let assignment = strays::keep(held.as_deref(), assignment.into());
        let verdict = ledger::admit(&self.0.server, held.as_ref(), &assignment);
        self.0.set_failure("assignment", ProblemCode::AssignmentRejected, verdict.as_ref().err().map(ToString::to_string));
        if verdict? {
            self.0.write_assignment(&assignment).await;
            for section in self.1.iter() {
                section.stored(&self.0, &assignment).await;
            }
            self.apply(assignment);
        }
        self.edit_gates(|state| {
            take(&mut state.may_be_outdated) | take(&mut state.gate.awaits_manager) | state.gate.refusal.take().is_some()
        });
        Ok(())
    }

    /// Stops all pods until the next assignment, and keeps their files.
    pub fn hold_all(&self, reason: String) {
        self.edit_gates(|state| state.gate.refusal.replace(reason).is_none());
    }

    /// Edits what keeps pods from starting or from being removed, and examines all pods again if `edit` returns true.
    fn edit_gates(&self, edit: impl FnOnce(&mut State) -> bool) {
        let mut state = self.0.lock();
        if edit(&mut state) {
            state.pods.unsettle_all();
            drop(state);
            self.0.wake_all_workers();
            self.0.dirty.wake();
            self.0.storage.wake();
        }
    }

    /// Stops and removes all pods and deletes the stored assignment. Called when the server is no longer a cluster member.
    pub async fn clear_assignment(&self) -> Result<(), String> {
        let ledger = self.0.ledger.clone();
        Scope::blocking(move || ledger.remove_assignment()).await?.map_err(|e| e.to_string())?;
        let empty = self.0.lock().assignment.as_ref().map(|assignment| Assignment {
            generation: 0,
            pods: Default::default(),
            sections: BTreeMap::new(),
            ..Assignment::clone(assignment)
        });
        if let Some(mut empty) = empty {
            self.1.iter().for_each(|section| section.clear(&mut empty));
            self.apply(Arc::new(empty));
        }
        self.edit_gates(|state| take(&mut state.may_be_outdated));
        Ok(())
    }

    /// The public WireGuard key in use.
    pub async fn link_key(&self) -> Option<model::network::wireguard::PublicKey> {
        let keys = Arc::clone(&self.0.drivers.keys);
        Scope::blocking(move || keys.current()).await.ok()?.ok()
    }

    /// Returns the server's current report for the manager.
    pub fn report(&self) -> Report {
        let (mut state, now) = (self.0.lock(), base::env::timer());
        let mut report = report::report(&self.0.server, &mut state, now);
        section::complete_report(&self.1, &state, now, &mut report);
        if let Some(assignment) = &state.assignment {
            strays::complete_report(&state.strays, assignment, &mut report);
        }
        report
    }

    /// Whether the next report can wait: pods are queued for starts or stops, and `last` already lists the newest one.
    pub(crate) fn may_delay_report(&self, last: &Report) -> bool {
        let is_busy = self.0.pod_work.available_permits() == 0 || self.0.stops.available_permits() == 0;
        is_busy && self.0.lock().pods.keys().next_back() <= last.instances.get_max().map(|(id, _)| id)
    }

    /// Returns a receiver that wakes whenever the report may have changed.
    pub fn reports(&self) -> watch::Receiver<u64> {
        self.0.dirty.listen()
    }

    /// Returns the generation of the current assignment, or 0 if there is none.
    pub fn generation(&self) -> u64 {
        self.0.lock().assignment.as_ref().map_or(0, |assignment| assignment.generation)
    }

    fn restore_state(&self, assignment: Option<Arc<Assignment>>, records: BTreeMap<InstanceId, PodRecord>) {
        let withheld = outage::load(&self.0);
        let mut state = self.0.lock();
        state.withheld = withheld;
        state.has_had_projects = records.values().any(|record| !ProjectId::DEFAULT.owns(&record.display));
        records.into_iter().for_each(|(id, record)| state.pods.insert(id, Pod::from_saved(record)));
        if let Some(assignment) = assignment {
            state.set_assignment(Arc::clone(&assignment));
            state.track_assigned_pods(assignment.pods.keys().copied());
            state.may_be_outdated = true;
            state.gate.inherited_promise = crate::volumes::promises::inherited(&crate::volumes::leases::directory(&self.0));
        }
        state.gate.awaits_manager = self.0.ledger.stamps.seen().is_some();
    }

    /// Computes the boot order, passes the stored assignment to the sections and starts the pod workers. Called once the existing
    /// pods have been read from the runtimes.
    fn start_workers(&self) {
        let mut state = self.0.lock();
        state.compute_boot_order(base::env::timer());
        if let Some(stored) = state.assignment.clone() {
            section::notify(&self.1, &self.0, &mut state, Change { previous: None, current: &stored });
        }
        drop(state);
        self.0.wake_all_workers();
    }

    /// Starts the background components, which run for as long as the agent does.
    fn start_components(&self, tasks: Vec<Task>, changed: ChangedReceiver) {
        let (scope, ctx) = (&self.0.scope, || Arc::clone(&self.0));
        scope.component("observer", observe::run(ctx(), changed));
        resource_usage::start(&self.0);
        scope.component("disk", disk::run(ctx()));
        disk::write_probes::start(&self.0);
        crate::overload::watch::start(&self.0);
        scope.component("checks", service_probe::run(ctx()));
        let engine = self.clone();
        scope.job(async move {
            tokio::time::sleep(CONFIRMATION_TIMEOUT).await;
            engine.edit_gates(|state| take(&mut state.gate.awaits_manager));
        });
        for task in tasks {
            scope.component(task.name, task.future);
        }
    }

    fn apply(&self, assignment: Arc<Assignment>) {
        let mut state = self.0.lock();
        let previous = state.set_assignment(Arc::clone(&assignment));
        let mut affected = previous.as_deref().and_then(|previous| affected_pods::between(previous, &assignment));
        // A pod in the boot order waits for other pods, so their changes affect it too.
        if let Some(affected) = affected.as_mut().filter(|affected| !affected.is_empty()) {
            affected.extend(state.boot.iter().map(|entry| entry.id));
        }
        let affected = affected.unwrap_or_else(|| state.pods.keys().chain(assignment.pods.keys()).copied().collect());
        state.pods.unsettle(affected.iter().copied());
        state.track_assigned_pods(affected.iter().copied());
        section::notify(&self.1, &self.0, &mut state, Change { previous: previous.as_deref(), current: &assignment });
        drop(state);
        self.0.wake_workers(|id| affected.contains(&id));
        self.0.dirty.wake();
    }
}

#[cfg(test)]
mod tests;
