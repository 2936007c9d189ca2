//! The agent's engine. It starts the tasks that reconcile the server with its assignment, accepts new assignments and produces
//! reports.

pub mod context;
pub mod ledger;
pub mod observe;
pub mod report;
pub mod runtime_events;
pub mod state;

use crate::{
    disk,
    engine::{
        context::{AgentContext, EngineConfig},
        ledger::{AssignmentRejected, Ledger, LedgerError, PodRecord},
        runtime_events::ChangedReceiver,
    },
    files::{keyring, projected_writer},
    health::service_probe,
    manager::outage,
    network::reconciler,
    pod::{Pod, worker},
    resource_usage, volumes,
};
use api::{assignment::Assignment, primitives::name::InstanceId, report::Report};
use base::supervise::Scope;
use driver::Content;
use std::{collections::BTreeMap, sync::Arc, time::Duration};
use tokio::sync::watch;
use wire::encryption::Keys;

/// A running engine. Cheap to clone.
#[derive(Clone)]
pub struct Engine(pub(crate) Arc<AgentContext>);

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

/// How often abandoned uploads are removed.
const UPLOAD_EXPIRY_INTERVAL: Duration = Duration::from_secs(600);

/// Removes abandoned uploads periodically until shutdown.
async fn expire_uploads(content: Arc<dyn Content>) -> Result<(), String> {
    loop {
        tokio::time::sleep(UPLOAD_EXPIRY_INTERVAL).await;
        let content = Arc::clone(&content);
        Scope::blocking(move || content.expire()).await?;
    }
}

impl Engine {
    /// Observes the server's current state, then applies the assignment stored in the ledger. Running pods are adopted, never
    /// restarted.
    pub async fn start(setup: EngineConfig, changed: ChangedReceiver) -> Result<Self, StartError> {
        let ledger = Ledger::open(setup.state_dir.join("ledger"))?;
        let (assignment, records) = (ledger.assignment()?.map(Arc::new), ledger.records()?);
        let folder = setup.state_dir.join(volumes::VOLUMES_DIR);
        let cleared = Scope::blocking(move || volumes::remove_incomplete(&folder)).await.map_err(StartError::Other)?;
        if let Err(error) = cleared {
            tracing::warn!(%error, "cannot remove the remains of unfinished volumes");
        }
        let key_file = setup.state_dir.join(projected_writer::SECRETS_KEY_FILE);
        let secrets = Keys::load(&key_file).unwrap_or_else(|_| Keys::empty(&key_file));
        let engine = Self(Arc::new(AgentContext::new(setup, ledger, secrets, worker::spawn)));
        engine.restore_state(assignment, records);
        observe::observe_at_startup(&engine.0).await.map_err(StartError::Other)?;
        crate::backup::recover(&engine.0);
        projected_writer::remove_unknown(&engine.0.projected_dir, &engine.0.lock().pods.keys().copied().collect());
        engine.start_workers();
        engine.start_components(changed);
        Ok(engine)
    }

    /// Validates an assignment, stores it in the ledger and starts applying it. If the disk is full, the assignment is still
    /// applied and is stored later.
    pub async fn assign(&self, assignment: Assignment) -> Result<(), AssignmentRejected> {
        let assignment = Arc::new(assignment);
        let held = self.0.lock().assignment.clone();
        let verdict = ledger::admit(&self.0.server, held.as_ref(), &assignment);
        self.0.set_problem("assignment", verdict.as_ref().err().map(ToString::to_string));
        if !verdict? {
            return Ok(());
        }
        self.0.write_assignment(&assignment).await;
        keyring::retire(&self.0, &assignment).await;
        self.apply(assignment);
        Ok(())
    }

    /// Stops and removes all pods and deletes the stored assignment. Called when the server is no longer a cluster member.
    pub async fn clear_assignment(&self) -> Result<(), String> {
        let ledger = self.0.ledger.clone();
        Scope::blocking(move || ledger.remove_assignment()).await?.map_err(|e| e.to_string())?;
        let empty = self.0.lock().assignment.as_ref().map(|assignment| Assignment {
            generation: 0,
            pods: Default::default(),
            shared: Default::default(),
            volumes: Default::default(),
            routes: Arc::default(),
            names: Arc::default(),
            ..Assignment::clone(assignment)
        });
        if let Some(empty) = empty {
            self.apply(Arc::new(empty));
        }
        Ok(())
    }

    /// The public WireGuard key in use.
    pub async fn link_key(&self) -> Option<api::network::wireguard::PublicKey> {
        let keys = Arc::clone(&self.0.drivers.keys);
        Scope::blocking(move || keys.current()).await.ok()?.ok()
    }

    /// Returns the server's current report for the manager.
    pub fn report(&self) -> Report {
        report::report(&self.0.server, &self.0.lock(), base::env::timer())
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
        state.pods = records.into_iter().map(|(id, record)| (id, Pod::from_saved(record))).collect();
        state.assignment = assignment;
        state.track_assigned_pods();
    }

    /// Computes the boot order, publishes the DNS names and starts the pod workers. Called once the existing pods have been read
    /// from the runtimes.
    fn start_workers(&self) {
        self.0.lock().compute_boot_order(base::env::timer());
        outage::publish_names(&self.0);
        self.0.wake_all_workers();
    }

    /// Starts the background components, which run for as long as the agent does.
    fn start_components(&self, changed: ChangedReceiver) {
        let (scope, ctx) = (&self.0.scope, || Arc::clone(&self.0));
        scope.component("observer", observe::run(ctx(), changed));
        scope.component("dataplane", reconciler::run(ctx()));
        scope.component("usage", resource_usage::run(ctx()));
        scope.component("samples", resource_usage::sample(ctx()));
        scope.component("uploads", expire_uploads(Arc::clone(&self.0.drivers.content)));
        scope.component("disk", disk::run(ctx()));
        scope.component("volumes", volumes::roles::run(ctx()));
        scope.component("checks", service_probe::run(ctx()));
        if let Some(driver) = self.0.drivers.shared.clone() {
            scope.component("shares and pools", crate::volumes::shared_storage::run(ctx(), driver));
        }
    }

    fn apply(&self, assignment: Arc<Assignment>) {
        let mut state = self.0.lock();
        let same =
            state.assignment.as_ref().is_some_and(|old| old.names == assignment.names && old.network == assignment.network);
        let versions = |assignment: &Assignment| {
            assignment.given.iter().map(|(key, given)| (key.clone(), given.version)).collect::<Vec<_>>()
        };
        if state.assignment.as_ref().is_some_and(|old| versions(old) != versions(&assignment)) {
            // A container may have failed to handle the previous update of its projected files. Deliver the new files without
            // waiting for the retry backoff.
            state.pods.values_mut().for_each(Pod::retry_now);
        }
        if state.assignment.as_ref().is_none_or(|old| old.volumes != assignment.volumes) {
            self.0.storage.wake();
        }
        if state.assignment.as_ref().is_none_or(|old| old.shared != assignment.shared) {
            self.0.shared.wake();
        }
        state.assignment = Some(assignment);
        state.track_assigned_pods();
        drop(state);
        if !same {
            outage::publish_names(&self.0);
        }
        self.0.network.wake();
        self.0.wake_all_workers();
        self.0.dirty.wake();
    }
}

#[cfg(test)]
mod tests;
