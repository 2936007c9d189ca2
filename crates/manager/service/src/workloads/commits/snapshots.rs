//! Container snapshots, which may include volumes, expire, or be taken on a schedule.

use super::{Accepted, Commits};
use crate::{
    images::{
        Images,
        commit::{Subject, commit_order, readable_subject},
        creation::{Task, Work},
        with_metadata,
    },
    workloads::containers::find_standalone,
};
use admit::{Actor, access::Protected, committed_image};
use api::{
    Name, Result, Target,
    cluster::store_key,
    image::{EXPIRE_LABEL, ImageProgress, ImageRecord, VOLUMES_LABEL},
    object::{ObjectKind, ObjectRef, WithMetadata},
    operation::OperationKind,
    view::{ChangeSummary, CommitOrder, SnapshotRequest},
    volume::request::ContainerSchedule,
};
use cluster::{CachedState, Transaction};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

/// An admitted request for a snapshot that has not been taken yet.
#[derive(Clone, Serialize, Deserialize)]
pub(super) struct PendingSnapshot {
    container: Name,
    name: String,
    subject: Subject,
    order: CommitOrder,
}

impl PendingSnapshot {
    fn admit(cached: &CachedState, actor: &Actor, target: &Target, request: &SnapshotRequest) -> Result<Self> {
        let (state, container) = (&cached.state, find_standalone(cached, target)?.name.clone());
        let name = admit::snapshot::choose_name(state, &container, request.name.as_deref())?;
        let subject = readable_subject(state, actor, target)?;
        let volumes: BTreeSet<&str> = subject.template.volumes().filter(|_| request.volumes).collect();
        for volume in &volumes {
            let server = Some(&subject.server).filter(|_| !state.volumes.contains_key(*volume));
            admit::volume::snapshot_server(state, &admit::volume::find(state, volume, server)?)?;
        }
        let mut order = commit_order(&subject, Some(&name), request.pause);
        order.change.labels.extend((!volumes.is_empty()).then(|| (VOLUMES_LABEL.to_owned(), Vec::from_iter(volumes).join(","))));
        order.change.labels.extend(request.expire.map(|kept| (EXPIRE_LABEL.to_owned(), kept.0.to_string())));
        Ok(Self { container, name, subject, order })
    }
}

impl Work for PendingSnapshot {
    const KIND: OperationKind = OperationKind::Snapshot;
    // The agent would still finish the snapshots of the volumes, and nothing would refer to them.
    const IS_CANCELLABLE: bool = false;
    type Service = Images;

    fn describe(&self) -> (ObjectRef, String) {
        (ObjectRef::new(ObjectKind::Container, &self.container), format!("make snapshot {} of {}", self.name, self.container))
    }

    fn server(&self) -> &Name {
        &self.subject.server
    }

    async fn create(&self, images: &Images, task: &Task<'_, Self>) -> Result<ImageRecord> {
        let image = images.commit(&self.subject, &self.order, Some(task.ctx.id()), &task.progress()).await?;
        Ok(ImageRecord { name: committed_image::snapshot_name(&self.container, &self.name), ..image })
    }

    fn stage(&self, txn: &mut Transaction, image: &ImageRecord) -> Result<()> {
        admit::snapshot::choose_name(&txn.state(), &self.container, Some(&self.name))?;
        txn.put(image)
    }
}

impl Commits {
    /// Lists the snapshots of a container, which may have been removed since.
    pub fn snapshots(&self, target: &Target) -> Result<Vec<WithMetadata<ImageRecord>>> {
        let state = self.cluster.state();
        let all = admit::snapshot::list(&state, &target.name);
        if all.is_empty() && !state.containers.contains_key(&target.name) {
            return Err(admit::target::no_container(&state, target));
        }
        Ok(all.into_iter().map(|record| with_metadata(&state, record)).collect())
    }

    /// Starts taking a snapshot of a container.
    pub async fn start_snapshot(&self, actor: &Actor, target: &Target, request: &SnapshotRequest) -> Result<Accepted> {
        let pending = PendingSnapshot::admit(&self.cluster.cached(), actor, target, request)?;
        if request.dry_run {
            return Ok(Accepted::dry_run(vec![pending.describe().1]));
        }
        self.images.start_creation(actor, pending, None).await.map(Accepted::Started)
    }

    /// Takes a scheduled snapshot, and returns once its operation has ended.
    pub async fn take_snapshot(&self, actor: &Actor, target: &Target, request: &SnapshotRequest) -> Result<()> {
        // A new leader knows the volumes only from the servers' reports.
        self.cluster.wait_for_reports().await;
        let pending = PendingSnapshot::admit(&self.cluster.cached(), actor, target, request)?;
        let mut lines = self.images.start_creation(actor, pending, None).await?.lines;
        while let Some(line) = lines.recv().await {
            if let ImageProgress::Failed { error } = line {
                return Err(error);
            }
        }
        Ok(())
    }

    /// Like [`Self::delete_snapshot`], for a container's snapshot of this name.
    pub async fn remove_snapshot(&self, actor: &Actor, target: &Target, name: &str, dry_run: bool) -> Result<ChangeSummary> {
        let image = ImageRecord::clone(admit::snapshot::find(&self.cluster.state(), &target.name, name)?);
        self.delete_snapshot(actor, &image, dry_run).await
    }

    /// Deletes a container snapshot and the volume snapshots that belong to it.
    pub async fn delete_snapshot(&self, actor: &Actor, image: &ImageRecord, dry_run: bool) -> Result<ChangeSummary> {
        if let Some(order) = admit::snapshot::volumes(image).filter(|_| !dry_run) {
            // The volume snapshots must stay if the image cannot be deleted.
            self.images.delete(actor, image, true).await?;
            let state = self.cluster.state();
            let protected = Protected::from_actor(&state, actor, image.project());
            order.volumes.iter().try_for_each(|volume| protected.check_volume(volume))?;
            let views = order.volumes.iter().flat_map(|name| admit::volume::views_named(&state, name));
            let servers: BTreeSet<Name> = views.filter_map(|view| view.server).collect();
            for server in &servers {
                self.volumes.call_agent::<()>(server, "forget", &order).await?;
            }
        }
        self.images.delete(actor, image, dry_run).await
    }

    /// Returns the schedule on which snapshots of a container are taken.
    pub fn schedule(&self, target: &Target) -> Result<ContainerSchedule> {
        let cached = self.cluster.cached();
        let spec = find_standalone(&cached, target)?;
        Ok(cached.schedules.get(&spec.name).map(|plan| plan.as_ref().clone()).unwrap_or_default())
    }

    /// Sets or deletes the schedule on which snapshots of a container are taken.
    pub async fn set_schedule(
        &self,
        actor: &Actor,
        target: &Target,
        plan: &ContainerSchedule,
        dry_run: bool,
    ) -> Result<ChangeSummary> {
        let schedule = admit::volume::settings::schedule(plan.schedule, None, None)?;
        let changed = self.cluster.transact(actor, dry_run, |txn| {
            let cached = txn.cached();
            let key = store_key::for_name(store_key::SCHEDULES, &find_standalone(&cached, target)?.name);
            let Some(schedule) = schedule else {
                Protected::from_actor(&cached.state, actor, target.name.project()).check_workload(&target.name)?;
                txn.note(format!("take no more snapshots of {target}"));
                return txn.delete(key);
            };
            let request = SnapshotRequest { name: None, volumes: plan.volumes, expire: None, pause: true, dry_run: true };
            PendingSnapshot::admit(&cached, actor, target, &request)?;
            txn.note(format!("take a snapshot of {target} every {}", schedule.every));
            txn.put_at(key, plan)
        });
        changed.await
    }

    /// Deletes a schedule that is empty or whose container no longer exists.
    pub async fn delete_stale_schedule(&self, actor: &Actor, container: &Name) -> Result<()> {
        let deleted = self.cluster.transact(actor, false, |txn| {
            let cached = txn.cached();
            let is_set = cached.schedules.get(container).is_some_and(|plan| plan.schedule.is_some());
            if is_set && cached.state.containers.contains_key(container) {
                return Ok(());
            }
            txn.delete(store_key::for_name(store_key::SCHEDULES, container))
        });
        deleted.await.map(drop)
    }
}
