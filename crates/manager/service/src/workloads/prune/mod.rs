//! Prunes stopped containers, unused volumes and unused images, as one operation with a step for each kind.
//!
//! Containers and volumes are selected in the transaction that starts the operation, so it removes only what the caller has
//! confirmed. Images are selected by their step, because they can be pruned only while none is arriving.

mod procedure;
mod selection;
#[cfg(test)]
mod tests;

use crate::{
    images::{Images, stage_unused_names},
    storage::volumes::{Deletion, Volumes},
    workloads::containers,
};
use admit::Actor;
use api::{
    Error, Result,
    object::ObjectRef,
    prune::{ImagePrune, PruneReport, PruneRequest, PruneResponse, PrunedObject},
    view::{ChangeSummary, Pruned},
};
use cluster::Cluster;
use operation::{Operations, Start};
use plan::storage::inventory::{Cover, Inventory, References};
use procedure::Data;
use selection::{Candidate, Kind};
use std::time::Duration;

/// How long a prune waits for a moment when no image is arriving. It allows for long builds.
const TRANSFER_TIMEOUT: Duration = Duration::from_secs(3600);

/// The service for pruning, and the procedure of its operation. Cheap to clone.
#[derive(Clone)]
pub struct Prune {
    pub(crate) cluster: Cluster,
    pub(crate) operations: Operations,
    pub(crate) images: Images,
    pub(crate) volumes: Volumes,
}

impl Prune {
    /// Starts a prune, unless there is nothing to remove. A dry run reports what the operation would do.
    pub async fn start(&self, actor: &Actor, request: &PruneRequest, dry_run: bool) -> Result<PruneResponse> {
        if !request.containers && !request.volumes && request.images.is_none() {
            return Err(Error::usage("nothing is to be pruned: set containers, volumes or images"));
        }
        // Before the servers have reported, every container would appear stopped.
        self.cluster.wait_for_reports().await;
        if dry_run {
            return self.dry_run(actor, request).await;
        }
        Ok(PruneResponse { change: self.start_operation(actor, request, TRANSFER_TIMEOUT).await?, expected: None })
    }

    /// Prunes images, and waits for the result. Fails with a conflict if images keep arriving for the first few seconds.
    pub async fn prune_images(&self, actor: &Actor, all: bool, dry_run: bool) -> Result<Pruned> {
        let scope = if all { ImagePrune::All } else { ImagePrune::Unnamed };
        if dry_run {
            return self.expected_images(actor, scope).await;
        }
        let request = PruneRequest { images: Some(scope), ..PruneRequest::default() };
        let id = self.start_operation(actor, &request, Duration::ZERO).await?.operation.unwrap_or_default();
        Ok(PruneReport::of_result(self.operations.outcome(&id).await?)?.images)
    }

    async fn start_operation(&self, actor: &Actor, request: &PruneRequest, transfer_timeout: Duration) -> Result<ChangeSummary> {
        let started = self.cluster.transact(actor, false, |txn| {
            let pending = selection::select(&txn.cached(), actor.scope, request);
            if !request.force {
                selection::check_no_data_is_lost(&pending)?;
            }
            let data = Data { pending, images: request.images, transfer_timeout, report: PruneReport::default() };
            let steps = data.steps();
            if steps.is_empty() {
                txn.note("there is nothing to prune");
                return Ok(());
            }
            let description = format!("prune {}", steps.iter().map(|step| step.as_str()).collect::<Vec<_>>().join(", "));
            txn.note(description.clone());
            operation::start::<Self>(txn, Start { target: ObjectRef::cluster(), description, steps, data, secret: None })
                .map(drop)
        });
        started.await
    }

    async fn dry_run(&self, actor: &Actor, request: &PruneRequest) -> Result<PruneResponse> {
        let (mut report, mut summary) = (PruneReport::default(), Vec::new());
        for candidate in selection::select(&self.cluster.cached(), actor.scope, request) {
            let outcome = self.remove(actor, &candidate, true).await;
            summary.extend(outcome.summary.iter().cloned());
            candidate.kind.outcomes(&mut report).push(outcome);
        }
        if let Some(scope) = request.images {
            report.images = self.expected_images(actor, scope).await?;
            summary.push(format!("remove {} names, and content that nothing needs", report.images.names));
        }
        let change = ChangeSummary { unchanged: summary.is_empty(), summary, ..ChangeSummary::default() };
        Ok(PruneResponse { change, expected: Some(report) })
    }

    /// Counts the names that a prune would delete. Only the servers know how much space it would free.
    async fn expected_images(&self, actor: &Actor, scope: ImagePrune) -> Result<Pruned> {
        let (names, _) = self.cluster.transact_with(actor, true, |txn| stage_unused_names(txn, scope == ImagePrune::All)).await?;
        Ok(Pruned { names, ..Pruned::default() })
    }

    /// Removes one selected object, unless it has changed since. An object that is gone counts as removed, so that a step can run
    /// again.
    async fn remove(&self, actor: &Actor, candidate: &Candidate, dry_run: bool) -> PrunedObject {
        match self.remove_unchanged(actor, candidate, dry_run).await {
            Err(error) if error.kind == api::Kind::NotFound && candidate.is_present(&self.cluster.state()) == Ok(false) => {
                candidate.gone()
            }
            removal => candidate.outcome(removal.map(|change| change.summary)),
        }
    }

    /// Removes an object in a transaction that first checks that it is still the selected one.
    async fn remove_unchanged(&self, actor: &Actor, candidate: &Candidate, dry_run: bool) -> Result<ChangeSummary> {
        match candidate.kind {
            Kind::Container => {
                let removed = self.cluster.transact(actor, dry_run, |txn| {
                    let state = txn.state();
                    candidate.require_present(&state)?;
                    if let Some(spec) = state.containers.get(candidate.name.as_str()) {
                        Inventory::new(&state, References::default())
                            .container_files(spec)
                            .check_covered(Cover::Prune, |_| false)?;
                    }
                    containers::stage_remove(txn, &candidate.name.parse()?, false)
                });
                removed.await
            }
            Kind::Volume => {
                let (volumes, actor, candidate) = (self.volumes.clone(), actor.clone(), candidate.clone());
                let volume = Deletion { name: candidate.name.clone(), server: candidate.server.clone(), cover: Cover::Prune };
                let deletion = async move {
                    volumes.delete_volume_if(&actor, &volume, dry_run, |state| candidate.require_present(state)).await
                };
                // A cancellation must not leave a volume half deleted.
                self.volumes.run_detached(deletion).await
            }
        }
    }
}
