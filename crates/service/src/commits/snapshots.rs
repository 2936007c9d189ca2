//! Container snapshots, which may include volumes, expire, or be taken on a schedule.

use super::{
    super::{
        JsonResult,
        containers::find_standalone,
        images,
        write::{Decision, DryRun, change},
    },
    image_key,
};
use crate::{
    Control, admit,
    image_commit::{self, Progress, Subject},
    propagation,
    state_cache::CachedState,
    volumes,
};
use api::{
    Error, Name, Result, Target,
    cluster::store_key,
    image::{EXPIRE_LABEL, ImageRecord, VOLUMES_LABEL},
    spec::{ContainerSpec, Power},
    view::{ChangeSummary, CommitOrder, SnapshotRequest},
    volume::{agent_request::Snapshots, request::ContainerSchedule},
};
use axum::{
    Json,
    extract::{Path, Query, State},
};
use std::collections::BTreeSet;
use wire::server::Body;

/// An admitted request for a snapshot that has not been taken yet.
pub struct PendingSnapshot {
    pub container: Name,
    pub name: String,
    subject: Subject,
    order: CommitOrder,
}

impl PendingSnapshot {
    pub fn admit(cached: &CachedState, target: &Target, request: &SnapshotRequest) -> Result<Self> {
        let (state, container) = (&cached.state, find_standalone(cached, target)?.name.clone());
        let name = admit::snapshot::choose_name(state, &container, request.name.as_deref())?;
        let subject = image_commit::resolve_subject(state, target)?;
        let volumes: BTreeSet<&str> = subject.template.volumes().filter(|_| request.volumes).collect();
        for volume in &volumes {
            let server = Some(&subject.server).filter(|_| !state.volumes.contains_key(*volume));
            admit::volume::snapshot_server(state, &admit::volume::find(state, volume, server)?)?;
        }
        let mut order = image_commit::commit_order(&subject, Some(&name), request.pause);
        order.change.labels.extend((!volumes.is_empty()).then(|| (VOLUMES_LABEL.to_owned(), Vec::from_iter(volumes).join(","))));
        order.change.labels.extend(request.expire.map(|kept| (EXPIRE_LABEL.to_owned(), kept.0.to_string())));
        Ok(Self { container, name, subject, order })
    }

    pub async fn create(&self, control: &Control, progress: &Progress) -> Result<ImageRecord> {
        let Self { container, name, subject, order } = self;
        let _coming = images::block_pruning(control).await;
        let image = ImageRecord {
            name: image_commit::snapshot_name(container, name),
            ..image_commit::commit(control, subject, order, progress).await?
        };
        let written = change(control, false, |cached| {
            admit::snapshot::choose_name(&cached.state, container, Some(name))?;
            Decision::with_summary(format!("make snapshot {name} of {container}")).put(cached, image_key(&image), &image)
        });
        written.await.map(|_| image.clone())
    }
}

/// Deletes a container snapshot and the volume snapshots that belong to it.
pub async fn delete_snapshot(control: &Control, image: &ImageRecord, query: DryRun) -> Result<ChangeSummary> {
    if let Some(order) = Snapshots::from_labels(&image.config.labels).filter(|_| !query.dry_run) {
        let _allowed = images::delete(control, image, DryRun { dry_run: true }).await.map_err(|error| error.0)?;
        let state = control.cache.current().state;
        let servers: BTreeSet<Name> = order
            .volumes
            .iter()
            .flat_map(|name| admit::volume::views_named(&state, name))
            .filter_map(|view| view.server)
            .collect();
        for server in &servers {
            volumes::call_agent::<()>(control, server, "forget", &order).await?;
        }
    }
    Ok(images::delete(control, image, query).await.map_err(|error| error.0)?.0)
}

/// Stops a container and restores its volumes. The container stays stopped, because its root file system has not been restored
/// yet.
pub async fn restore_volumes(control: &Control, spec: &ContainerSpec, order: &Snapshots) -> Result<()> {
    let state = control.cache.current().state;
    let server = image_commit::resolve_subject(&state, &spec.name.as_str().parse()?)?.server;
    if spec.remove_on_exit {
        return Err(Error::conflict(format!(
            "{} was started with --rm, so stopping it for the restore would remove it",
            spec.name
        )));
    }
    for name in &order.volumes {
        admit::volume::check_not_busy(&state, name)?;
        if !volumes::inspect(control, &server, name).await?.snapshots.iter().any(|one| one.name == order.name) {
            return Err(Error::not_found(format!("volume {name} has no snapshot {} on {server}", order.name)));
        }
    }
    set_power(control, &spec.name, Power::Off).await?;
    let restored = match propagation::wait_until_applied(control).await.contains(&server) {
        true => Err(Error::unreachable(format!("server {server} does not answer"))),
        false => volumes::call_agent(control, &server, "restore", order).await,
    };
    if restored.is_err() {
        set_power(control, &spec.name, spec.power).await?;
    }
    restored
}

async fn set_power(control: &Control, name: &Name, power: Power) -> Result<ChangeSummary> {
    let decide = |cached: &CachedState| {
        let spec = find_standalone(cached, &name.as_str().parse()?)?;
        Decision::default().put(
            cached,
            store_key::for_name(store_key::CONTAINERS, name),
            &ContainerSpec { power, restarts: spec.restarts + 1, ..spec.as_ref().clone() },
        )
    };
    change(control, false, decide).await
}

pub async fn schedule(State(control): State<Control>, Path(target): Path<String>) -> JsonResult<ContainerSchedule> {
    let cached = control.cache.current();
    Ok(Json(
        cached
            .schedules
            .get(&find_standalone(&cached, &target.parse()?)?.name)
            .map(|plan| plan.as_ref().clone())
            .unwrap_or_default(),
    ))
}

pub async fn set_schedule(
    State(control): State<Control>,
    Path(target): Path<String>,
    Query(query): Query<DryRun>,
    Body(plan): Body<ContainerSchedule>,
) -> JsonResult<ChangeSummary> {
    let target: Target = target.parse()?;
    let schedule = admit::volume::settings::schedule(plan.schedule, None, None)?;
    let changed = change(&control, query.dry_run, |cached| {
        let key = store_key::for_name(store_key::SCHEDULES, &find_standalone(cached, &target)?.name);
        let Some(schedule) = schedule else {
            return Ok(Decision::with_summary(format!("take no more snapshots of {target}")).delete(cached, key));
        };
        PendingSnapshot::admit(
            cached,
            &target,
            &SnapshotRequest { name: None, volumes: plan.volumes, expire: None, pause: true, dry_run: true },
        )?;
        Decision::with_summary(format!("take a snapshot of {target} every {}", schedule.every)).put(cached, key, &plan)
    });
    Ok(Json(changed.await?))
}
