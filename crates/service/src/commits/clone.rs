//! Clones containers. A clone gets copies of the original's volumes under new names.

use super::{Accepted, Commits};
use crate::{
    containers::find_standalone,
    images::{
        Progress,
        commit::{Subject, readable_subject},
    },
    transfers,
};
use admit::{Actor, committed_image};
use api::{
    ClusterState, Error, Result, Target,
    cluster::{
        event::EventReason,
        transfer::{Transfer, TransferRequest},
    },
    image::ImageRecord,
    spec::{ContainerSpec, Offers, Power},
    view::CloneRequest,
    volume::{agent_request::Origin, request::NewVolume},
};
use cluster::{CachedState, clock::now};
use std::{collections::BTreeMap, sync::Arc};

/// A requested clone, with the spec and volume names derived from the original.
struct ClonePlan {
    subject: Subject,
    request: CloneRequest,
    /// The spec of the new container, before its image exists.
    spec: ContainerSpec,
    /// Maps the name of each of the original's volumes to the name of its copy.
    volumes: BTreeMap<String, String>,
}

impl Commits {
    /// Creates a container from another container's current files and volumes.
    pub async fn clone_container(&self, actor: &Actor, target: &Target, request: CloneRequest) -> Result<Accepted> {
        self.cluster.wait_for_reports().await;
        let state = self.cluster.state_with_liveness().await;
        let clone = ClonePlan::new(&state, readable_subject(&state, actor, target)?, request);
        // Reject an invalid request before any files are read.
        let by_transfer = clone.transfer(&self.cluster.cached())?.is_some();
        if !by_transfer {
            clone.check_commit(&state)?;
        }
        if clone.request.dry_run {
            return Ok(Accepted::dry_run(clone.summary(&state)));
        }
        let (commits, actor) = (self.clone(), actor.clone());
        Ok(Accepted::Started(self.images.stream_image_task(|progress| async move {
            if by_transfer {
                Box::pin(commits.clone_by_transfer(&actor, &clone)).await
            } else {
                Box::pin(commits.clone_by_commit(&actor, &clone, &progress)).await
            }
        })))
    }

    /// Clones the container by running a transfer to completion. Returns the original's image, which the clone uses too.
    async fn clone_by_transfer(&self, actor: &Actor, clone: &ClonePlan) -> Result<ImageRecord> {
        let state = self.cluster.state();
        let started = self.cluster.transact_with(actor, false, |txn| {
            let removed = || Error::conflict(format!("{} is just being removed", clone.subject.name));
            let transfer = clone.transfer(&txn.cached())?.ok_or_else(removed)?;
            transfers::stage_start(txn, &transfer)?;
            Ok(transfer.view.id)
        });
        let (id, _) = started.await?;
        self.transfers.outcome(id).await?;
        image_of(&state, &clone.subject)
    }

    /// Commits the original to an image and clones its volumes on its server. On failure, the copied volumes are deleted.
    async fn clone_by_commit(&self, actor: &Actor, clone: &ClonePlan, progress: &Progress) -> Result<ImageRecord> {
        let _blocker = self.images.block_pruning().await;
        let image = self.images.commit_with_generated_name(&clone.subject, clone.request.pause, progress).await?;
        let mut copies = Vec::new();
        let mut outcome = self.copy_volumes(actor, clone, &mut copies).await;
        if outcome.is_ok() {
            outcome = self.store_clone(actor, &clone.spec, &image).await;
        }
        let Err(failure) = outcome else { return Ok(image) };
        for copy in &copies {
            if let Err(error) = self.volumes.delete_volume(actor, copy, None, false).await {
                self.volumes.record_event(actor, copy, EventReason::CleanupFailed, format!("is left of a failed clone: {error}"));
            }
        }
        Err(failure)
    }

    async fn copy_volumes(&self, actor: &Actor, clone: &ClonePlan, copies: &mut Vec<String>) -> Result<()> {
        let server = &clone.subject.server;
        for (original, copy) in &clone.volumes {
            let storage = self.volumes.inspect(server, original).await?.storage;
            let new = NewVolume { name: copy.clone(), server: Some(server.clone()), storage, ..NewVolume::default() };
            self.volumes.create_volume(actor, &new, Some(Origin { volume: original.clone(), snapshot: None }), false).await?;
            copies.push(copy.clone());
        }
        Ok(())
    }

    /// Stores the clone and its image in one commit.
    async fn store_clone(&self, actor: &Actor, spec: &ContainerSpec, image: &ImageRecord) -> Result<()> {
        let spec = ContainerSpec { template: committed_image::with_image(&spec.template, image), ..spec.clone() };
        let stored = self.cluster.transact(actor, false, |txn| {
            txn.put(image)?;
            let spec = admit::container::prepare(&txn.state(), spec.clone(), txn.now())?;
            txn.require_placement(&spec.name);
            txn.put(&spec)
        });
        stored.await?;
        self.cluster.wait_until_planned(&spec.name).await;
        Ok(())
    }
}

impl ClonePlan {
    fn new(state: &ClusterState, subject: Subject, request: CloneRequest) -> Self {
        let mut template = subject.template.as_ref().clone();
        // A host port can route to only one container, so the original keeps its ports.
        template.publish.clear();
        admit::network_attach::clear_addresses(&mut template);
        let mut volumes = BTreeMap::new();
        for container in &mut template.containers {
            let anonymous = plan::storage::locality::instance_volumes(state, &subject.name, &subject.server, container);
            container.mounts = [anonymous, std::mem::take(&mut container.mounts)].concat();
            container.slot_mounts.clear();
            let is_local = |source: &str| !source.starts_with('/') && !plan::storage::volume::is_shared(state, source);
            for mount in container.mounts.iter_mut().filter(|mount| is_local(&mount.source)) {
                let copy = admit::transfer::copy_name(&request.name, &mount.source);
                volumes.insert(std::mem::replace(&mut mount.source, copy.clone()), copy);
            }
        }
        let spec = ContainerSpec {
            name: request.name.clone(),
            template: Arc::new(template),
            server: request.server.clone().or_else(|| (!volumes.is_empty()).then(|| subject.server.clone())),
            address: None,
            power: if request.start { Power::On } else { Power::Off },
            restarts: 0,
            grace: None,
            avoid: Vec::new(),
            hosts: Vec::new(),
            offers: Offers::default(),
            remove_on_exit: false,
            created: now(),
        };
        Self { subject, request, spec, volumes }
    }

    fn summary(&self, state: &ClusterState) -> Vec<String> {
        let first = format!("make container {} of {} as it stands", self.spec.name, self.subject.name);
        let copies = self.volumes.iter().map(|(original, copy)| format!("volume {original} is copied as {copy}"));
        let warnings = plan::storage::locality::warnings::clone_container(state, &self.spec, &self.subject.server);
        std::iter::once(first).chain(copies).chain(warnings).collect()
    }

    /// Returns the validated transfer that copies a standalone container with volumes, as `roost push` does. Returns `None` for
    /// any other container.
    fn transfer(&self, cached: &CachedState) -> Result<Option<Transfer>> {
        let source = find_standalone(cached, &self.subject.name.parse()?).ok().filter(|_| !self.volumes.is_empty());
        let Some(source) = source else { return Ok(None) };
        let request = TransferRequest {
            server: self.spec.server.clone(),
            name: Some(self.spec.name.clone()),
            start: self.request.start,
            skip_binds: true,
            ..TransferRequest::default()
        };
        let transfer = admit::transfer::draft(&cached.state, &source, &request, now())?;
        admit::transfer::check(&cached.state, &transfer, now()).map(|()| Some(transfer))
    }

    fn check_commit(&self, state: &ClusterState) -> Result<()> {
        let (name, from, server) = (&self.spec.name, &self.subject.name, &self.subject.server);
        for (original, copy) in &self.volumes {
            if let Some(to) = self.spec.server.as_ref().filter(|to| *to != server) {
                return Err(Error::conflict(format!("volume {original} of {from} can be copied only on {server}"))
                    .hint(format!("clone it there, and then: roost volume move {copy} {to}")));
            }
            if !admit::volume::views_named(state, copy).is_empty() {
                return Err(Error::conflict(format!("volume {copy} exists already: choose another name than {name}")));
            }
        }
        admit::container::create(state, self.spec.clone(), now()).map(drop)
    }
}

/// Returns the record of the image that a container runs. If no image name refers to it any more, the record holds only the
/// container's image reference.
fn image_of(state: &ClusterState, subject: &Subject) -> Result<ImageRecord> {
    let image = &subject.template.containers.first().ok_or_else(|| Error::failed("the pod has no containers"))?.image;
    let digest = image.digest.clone().unwrap_or_default();
    let known = state.pinned_image(image).cloned();
    Ok(known.unwrap_or_else(|| ImageRecord {
        name: image.name.clone(),
        digest,
        size: api::Bytes(0),
        config: api::image::ImageConfig::default(),
        created: now(),
        index: None,
        unusable: None,
        pulled: None,
        shared: false,
    }))
}
