//! Snapshots of containers that include their volumes, expire, or are taken on a schedule.

use super::{
    super::{
        Answer,
        containers::lone,
        images,
        write::{Decision, Trying, change},
    },
    image_key,
};
use crate::{
    Control, admit,
    commits::{self, Progress, Subject},
    settled, volumes,
    world::World,
};
use api::{
    Error, Name, Result, Target,
    image::{EXPIRE_LABEL, ImageRecord, VOLUMES_LABEL},
    key,
    spec::{ContainerSpec, Power},
    view::{Changed, CommitOrder, SnapshotRequest},
    volume::{order::Snapshots, request::ContainerSchedule},
};
use axum::{
    Json,
    extract::{Path, Query, State},
};
use std::collections::BTreeSet;
use wire::server::Body;

/// A snapshot that may be taken.
pub struct Taking {
    pub container: Name,
    pub name: String,
    subject: Subject,
    order: CommitOrder,
}

impl Taking {
    pub fn admit(world: &World, target: &Target, request: &SnapshotRequest) -> Result<Self> {
        let (snapshot, container) = (&world.snapshot, lone(world, target)?.name.clone());
        let name = admit::snapshot::name(snapshot, &container, request.name.as_deref())?;
        let subject = commits::subject(snapshot, target)?;
        let volumes: BTreeSet<&str> = subject.template.volumes().filter(|_| request.volumes).collect();
        for volume in &volumes {
            let server = Some(&subject.server).filter(|_| !snapshot.volumes.contains_key(*volume));
            admit::volume::snapshot_server(snapshot, &admit::volume::find(snapshot, volume, server)?)?;
        }
        let mut order = commits::order(&subject, Some(&name), request.pause);
        order.change.labels.extend((!volumes.is_empty()).then(|| (VOLUMES_LABEL.to_owned(), Vec::from_iter(volumes).join(","))));
        order.change.labels.extend(request.expire.map(|kept| (EXPIRE_LABEL.to_owned(), kept.0.to_string())));
        Ok(Self { container, name, subject, order })
    }

    pub async fn take(&self, control: &Control, progress: &Progress) -> Result<ImageRecord> {
        let Self { container, name, subject, order } = self;
        let _coming = images::coming(control).await;
        let image = ImageRecord {
            name: commits::snapshot_name(container, name),
            ..commits::commit(control, subject, order, progress).await?
        };
        let written = change(control, false, |world| {
            admit::snapshot::name(&world.snapshot, container, Some(name))?;
            Decision::saying(format!("make snapshot {name} of {container}")).put(world, image_key(&image), &image)
        });
        written.await.map(|_| image.clone())
    }
}

/// Deletes a snapshot, with those of its volumes.
pub async fn discard(control: &Control, image: &ImageRecord, trying: Trying) -> Result<Changed> {
    if let Some(order) = Snapshots::of(&image.config.labels).filter(|_| !trying.dry_run) {
        let _allowed = images::delete(control, image, Trying { dry_run: true }).await.map_err(|error| error.0)?;
        let snapshot = control.world.now().snapshot;
        let servers: BTreeSet<Name> =
            order.volumes.iter().flat_map(|name| admit::volume::named(&snapshot, name)).filter_map(|view| view.server).collect();
        for server in &servers {
            volumes::call::<()>(control, server, "forget", &order).await?;
        }
    }
    Ok(images::delete(control, image, trying).await.map_err(|error| error.0)?.0)
}

/// Stops a container and restores its volumes. It stays stopped, because its own files are still the newer ones.
pub async fn restore_volumes(control: &Control, spec: &ContainerSpec, order: &Snapshots) -> Result<()> {
    let snapshot = control.world.now().snapshot;
    let server = commits::subject(&snapshot, &spec.name.as_str().parse()?)?.server;
    if spec.remove_on_exit {
        return Err(Error::conflict(format!(
            "{} was started with --rm, so stopping it for the restore would remove it",
            spec.name
        )));
    }
    for name in &order.volumes {
        admit::volume::at_rest(&snapshot, name)?;
        if !volumes::inspect(control, &server, name).await?.snapshots.iter().any(|one| one.name == order.name) {
            return Err(Error::not_found(format!("volume {name} has no snapshot {} on {server}", order.name)));
        }
    }
    power(control, &spec.name, Power::Off).await?;
    let restored = match settled::settled(control).await.contains(&server) {
        true => Err(Error::unreachable(format!("server {server} does not answer"))),
        false => volumes::call(control, &server, "restore", order).await,
    };
    if restored.is_err() {
        power(control, &spec.name, spec.power).await?;
    }
    restored
}

async fn power(control: &Control, name: &Name, power: Power) -> Result<Changed> {
    let decide = |world: &World| {
        let spec = lone(world, &name.as_str().parse()?)?;
        Decision::default().put(
            world,
            key::of(key::CONTAINERS, name),
            &ContainerSpec { power, restarts: spec.restarts + 1, ..spec.as_ref().clone() },
        )
    };
    change(control, false, decide).await
}

pub async fn schedule(State(control): State<Control>, Path(target): Path<String>) -> Answer<ContainerSchedule> {
    let world = control.world.now();
    Ok(Json(world.schedules.get(&lone(&world, &target.parse()?)?.name).map(|plan| plan.as_ref().clone()).unwrap_or_default()))
}

pub async fn set_schedule(
    State(control): State<Control>,
    Path(target): Path<String>,
    Query(trying): Query<Trying>,
    Body(plan): Body<ContainerSchedule>,
) -> Answer<Changed> {
    let target: Target = target.parse()?;
    let schedule = admit::volume::settings::schedule(plan.schedule, None, None)?;
    let changed = change(&control, trying.dry_run, |world| {
        let key = key::of(key::SCHEDULES, &lone(world, &target)?.name);
        let Some(schedule) = schedule else {
            return Ok(Decision::saying(format!("take no more snapshots of {target}")).delete(world, key));
        };
        Taking::admit(
            world,
            &target,
            &SnapshotRequest { name: None, volumes: plan.volumes, expire: None, pause: true, dry_run: true },
        )?;
        Decision::saying(format!("take a snapshot of {target} every {}", schedule.every)).put(world, key, &plan)
    });
    Ok(Json(changed.await?))
}
