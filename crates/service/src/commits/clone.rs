//! Clones containers. A clone gets copies of the original's volumes under new names.

use super::{
    super::{
        containers::find_standalone,
        images::{self, stream_image_task},
        transfers::steps,
        volumes::{create_volume, delete_volume},
        write::{Decision, change, state_with_liveness, wait_for_reports, wait_until_planned},
    },
    image_key, state_with_image,
};
use crate::{
    Control, admit,
    clock::now,
    image_commit::{self, Progress, Subject},
    state_cache::CachedState,
    volumes,
};
use api::{
    ClusterState, Error, InstanceId, Result,
    cluster::{
        server::Liveness,
        store_key,
        transfer::{Transfer, TransferRequest},
    },
    image::ImageRecord,
    spec::{ContainerSpec, Offers, Power},
    view::{ChangeSummary, CloneRequest},
    volume::{agent_request::Origin, request::NewVolume},
};
use axum::{
    Json,
    extract::{Path, State},
    response::{IntoResponse as _, Response},
};
use std::{
    collections::BTreeMap,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
};
use wire::server::{ApiError, Body};

/// A requested clone, with the spec and volume names derived from the original.
struct ClonePlan {
    subject: Subject,
    request: CloneRequest,
    /// The spec of the new container, before its image exists.
    spec: ContainerSpec,
    /// Maps the name of each of the original's volumes to the name of its copy.
    volumes: BTreeMap<String, String>,
}

pub async fn clone(
    State(control): State<Control>,
    Path(target): Path<String>,
    Body(request): Body<CloneRequest>,
) -> Result<Response, ApiError> {
    wait_for_reports(&control).await;
    let state = state_with_liveness(&control).await;
    let clone_plan = ClonePlan::new(&state, image_commit::resolve_subject(&state, &target.parse()?)?, request);
    // Reject an invalid request before any files are read.
    let by_transfer = clone_plan.transfer(&control.cache.current())?.is_some();
    if !by_transfer {
        clone_plan.check_commit(&state)?;
    }
    if clone_plan.request.dry_run {
        return Ok(Json(ChangeSummary { revision: 0, unchanged: false, summary: clone_plan.summary(&state) }).into_response());
    }
    Ok(stream_image_task(&control.clone(), move |progress| async move {
        if by_transfer {
            Box::pin(clone_plan.by_transfer(&control)).await
        } else {
            Box::pin(clone_plan.by_commit(&control, &progress)).await
        }
    }))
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

    /// Clones the container by running a transfer to completion. Returns the original's image, which the clone uses too.
    async fn by_transfer(&self, control: &Control) -> Result<ImageRecord> {
        let (state, id) = (control.cache.current().state, AtomicU64::new(0));
        let decide = |cached: &CachedState| {
            let removed = || Error::conflict(format!("{} is just being removed", self.subject.name));
            let transfer = self.transfer(cached)?.ok_or_else(removed)?;
            id.store(transfer.view.id.0, Ordering::Relaxed);
            steps::start(cached, &transfer)
        };
        change(control, false, decide).await?;
        let (id, mut worlds) = (InstanceId(id.load(Ordering::Relaxed)).to_string(), control.cache.subscribe());
        loop {
            let outcome = transfer_outcome(&worlds.borrow_and_update(), &id);
            match outcome {
                Some(outcome) => return outcome.and_then(|()| image_of(&state, &self.subject)),
                None => worlds.changed().await.map_err(|_| Error::unreachable("the manager is stopping"))?,
            }
        }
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

    /// Commits the original to an image and clones its volumes on its server. On failure, the copied volumes are deleted.
    async fn by_commit(&self, control: &Control, progress: &Progress) -> Result<ImageRecord> {
        let _coming = images::block_pruning(control).await;
        let image = image_commit::commit_with_generated_name(control, &self.subject, self.request.pause, progress).await?;
        let mut copies = Vec::new();
        let mut outcome = self.copy_volumes(control, &mut copies).await;
        if outcome.is_ok() {
            outcome = self.store(control, &image).await;
        }
        let Err(failure) = outcome else { return Ok(image) };
        for copy in &copies {
            if let Err(error) = delete_volume(control, copy, None, false).await {
                volumes::record_event(control, copy, format!("is left of a failed clone: {error}"));
            }
        }
        Err(failure)
    }

    async fn copy_volumes(&self, control: &Control, copies: &mut Vec<String>) -> Result<()> {
        let server = &self.subject.server;
        for (original, copy) in &self.volumes {
            let storage = volumes::inspect(control, server, original).await?.storage;
            let new = NewVolume { name: copy.clone(), server: Some(server.clone()), storage, ..NewVolume::default() };
            create_volume(control, &new, Some(Origin { volume: original.clone(), snapshot: None }), false).await?;
            copies.push(copy.clone());
        }
        Ok(())
    }

    async fn store(&self, control: &Control, image: &ImageRecord) -> Result<()> {
        let spec = ContainerSpec { template: image_commit::with_image(&self.spec.template, image), ..self.spec.clone() };
        let made = change(control, false, |cached| {
            let spec = admit::container::create(&state_with_image(&cached.state, image), spec.clone(), now())?;
            let decision =
                Decision::with_summary(format!("make container {}", spec.name)).put(cached, image_key(image), image)?;
            decision.put(cached, store_key::for_name(store_key::CONTAINERS, &spec.name), &spec)
        });
        made.await?;
        wait_until_planned(control, &spec.name).await;
        Ok(())
    }
}

/// Returns a transfer's result, or `None` while it is running. A failed transfer counts as ended if its cleanup is waiting for a
/// lost server.
fn transfer_outcome(cached: &CachedState, id: &str) -> Option<Result<()>> {
    let error = match cached.state.transfers.get(id) {
        Some(open) => Some(open.view.error.clone().filter(|_| cached.state.liveness(&open.view.to) == Liveness::Lost)?),
        None => cached.ended_transfers.get(id).and_then(|ended| ended.error.clone()),
    };
    Some(error.map_or(Ok(()), Err))
}

/// Returns the record of the image that a container runs. If no image name refers to it any more, the record holds only the
/// container's image reference.
fn image_of(state: &ClusterState, subject: &Subject) -> Result<ImageRecord> {
    let image = &subject.template.containers.first().ok_or_else(|| Error::failed("the pod has no containers"))?.image;
    let digest = image.digest.clone().unwrap_or_default();
    let known = state.images.values().find(|record| record.digest == digest).map(|record| record.as_ref().clone());
    Ok(known.unwrap_or_else(|| ImageRecord {
        name: image.name.clone(),
        digest,
        size: api::Bytes(0),
        config: api::image::ImageConfig::default(),
        created: now(),
        index: None,
        unusable: None,
        pulled: None,
    }))
}
