//! Creates or updates several objects in one transaction, so that either all of them are stored or none is.

mod item;
#[cfg(test)]
mod tests;
pub(crate) mod unknown_fields;

pub(crate) use item::rank;

use crate::{
    containers::{self, Containers},
    images::Images,
    jobs::{self, Jobs},
    objects::edit,
    resources::{Prepared, PutOptions, PutRequest, Resources},
};
use admit::{Actor, access::Verb};
use api::{
    ClusterState, Result,
    object::{ApplyRequest, MetadataPatch, ObjectKind},
    project::ObjectNames as _,
    resource::Kind,
    spec::ContainerSpec,
    view::{ChangeSummary, JobRequest},
};
use cluster::{Cluster, Transaction};
use item::{Item, ItemSpec, about};

/// The service that applies a list of objects. Cheap to clone.
#[derive(Clone)]
pub struct Apply {
    pub(crate) cluster: Cluster,
    pub(crate) resources: Resources,
    pub(crate) jobs: Jobs,
    pub(crate) containers: Containers,
    pub(crate) images: Images,
}

/// An object for which everything has been done that cannot be done inside a transaction.
enum Ready<'a> {
    Resource(Box<Prepared>),
    Job(&'a JobRequest),
    Container(&'a ContainerSpec),
}

impl Apply {
    /// Creates or updates the resources of a request, and creates its jobs and containers. If one object is rejected, nothing is
    /// stored, and the error names that object.
    pub async fn apply(&self, actor: &Actor, request: ApplyRequest, dry_run: bool) -> Result<ChangeSummary> {
        actor.may(Verb::Deploy)?;
        let items = item::parse_all(request.qualified(actor.scope)?.objects)?;
        // Preparing a resource may initialise a repository or a directory, which must not happen for a request that is invalid.
        if !dry_run && items.len() > 1 && items.iter().any(|item| involves_servers(item.object.kind)) {
            Box::pin(self.run(actor, &items, true)).await?;
        }
        let changed = Box::pin(self.run(actor, &items, dry_run)).await?;
        for item in &items {
            if let (ItemSpec::Container(spec), false) = (&item.spec, dry_run) {
                self.cluster.wait_until_planned(&spec.name).await;
            }
        }
        Ok(changed)
    }

    /// Prepares the items in order, and then stages them all in one transaction.
    async fn run(&self, actor: &Actor, items: &[Item], dry_run: bool) -> Result<ChangeSummary> {
        let mut ready = Vec::new();
        for item in items {
            let mut staged = None;
            if involves_servers(item.object.kind) && !ready.is_empty() {
                let tried =
                    self.cluster.transact_with(actor, true, |txn| self.stage_all(txn, items, &ready).map(|()| txn.state()));
                staged = Some(tried.await?.0);
            }
            let prepared = self.prepare(actor, item, staged.as_ref(), dry_run).await;
            ready.push(prepared.map_err(|error| about(&item.object, error))?);
        }
        let _blocker = self.images.block_pruning().await;
        self.cluster.transact(actor, dry_run, |txn| self.stage_all(txn, items, &ready)).await
    }

    /// Prepares one item. `staged` is the cluster state with the earlier items, if this one is checked against them.
    async fn prepare<'a>(
        &self,
        actor: &Actor,
        item: &'a Item,
        staged: Option<&ClusterState>,
        dry_run: bool,
    ) -> Result<Ready<'a>> {
        match &item.spec {
            ItemSpec::Resource(id, spec) => {
                let options = PutOptions { dry_run, ..PutOptions::default() };
                let request = PutRequest { id: id.clone(), spec: spec.clone(), options };
                let prepared = Box::pin(self.resources.prepare(actor, request, staged)).await?;
                Ok(Ready::Resource(Box::new(prepared)))
            }
            ItemSpec::Job(request) => {
                // Pruning is blocked once for all items. A second blocker would wait for a prune that waits for the first.
                drop(self.jobs.prepare_create(request).await);
                Ok(Ready::Job(request))
            }
            ItemSpec::Container(spec) => {
                self.containers.prepare_create(spec).await;
                Ok(Ready::Container(spec))
            }
        }
    }

    /// Stages the first items, as many as are `ready`.
    fn stage_all(&self, txn: &mut Transaction, items: &[Item], ready: &[Ready<'_>]) -> Result<()> {
        items
            .iter()
            .zip(ready)
            .try_for_each(|(item, ready)| self.stage(txn, item, ready).map_err(|error| about(&item.object, error)))
    }

    fn stage(&self, txn: &mut Transaction, item: &Item, ready: &Ready<'_>) -> Result<()> {
        match ready {
            Ready::Resource(prepared) => self.resources.stage(txn, prepared)?,
            Ready::Job(request) => jobs::stage_create(txn, request).map(drop)?,
            Ready::Container(spec) => containers::stage_create(txn, spec).map(drop)?,
        }
        if item.patch == MetadataPatch::default() { Ok(()) } else { edit::stage_patch(txn, &item.object, &item.patch) }
    }
}

/// Whether preparing an object of this kind may make servers check it or act on it.
pub(crate) const fn involves_servers(kind: ObjectKind) -> bool {
    let ObjectKind::Other(kind) = kind else { return false };
    !matches!(
        kind,
        Kind::Autoscaler
            | Kind::Manifest
            | Kind::Fleet
            | Kind::Config
            | Kind::Secret
            | Kind::Network
            | Kind::Rule
            | Kind::Webhook
            | Kind::Vservice
            | Kind::Policy
    )
}
