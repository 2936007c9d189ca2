//! Monitors the disk of the state directory. It enforces containers' disk limits, reserves some space for Roost itself, prunes
//! the logs of removed instances, and retries writes that failed on a full disk once there is free space again.

mod accounting;
mod host_directory;
mod reserve;
mod retained_logs;
pub mod usage;
pub mod write_probes;

use crate::{
    engine::{context::AgentContext, ledger::Failure, state::State},
    volumes::{mirrors, scratch::Scratch},
};
use accounting::{Consumer, DiskAccounting, DiskSpace, DiskUsage, Size, Violation};
use base::{
    env::{next_tick, timer},
    supervise::Scope,
};
use model::{
    plan::Wanted,
    primitives::{
        name::{InstanceId, Name},
        quantity::Bytes,
    },
    problem::{Problem, ProblemCode},
    spec::ContainerTemplate,
};
use retained_logs::LogPruner;
use std::{
    path::{Path, PathBuf},
    sync::Arc,
    time::{Duration, Instant},
};

/// The shortest interval between free space checks. It applies when space is low or a container has a disk limit.
const MIN_POLL_INTERVAL: Duration = Duration::from_millis(250);
/// The longest interval between free space checks.
const MAX_POLL_INTERVAL: Duration = Duration::from_secs(5);
/// The pause after measuring containers' disk usage, as a multiple of the time that the measurement took. It does not apply while
/// the disk is nearly full.
const MEASURE_PAUSE_FACTOR: u32 = 20;

/// The directory that holds the reserved space, inside the state directory.
const RESERVE_DIR: &str = "kept";

/// Identifies a container by its instance and its name in the pod.
type ContainerKey = (InstanceId, Name);

/// A container with its disk limit, and the volumes that it writes to.
struct MonitoredContainer {
    consumer: Consumer<ContainerKey>,
    volumes: Vec<PathBuf>,
}

/// The state that is carried from one disk check to the next.
struct Monitor {
    accounting: DiskAccounting<ContainerKey>,
    /// No container is measured before this time, unless the disk is nearly full.
    next_measurement: Instant,
    nearly_full: bool,
    logs: LogPruner,
}

/// The result of one disk check.
struct CheckResult {
    nearly_full: bool,
    /// The shortest time in which the disk could become nearly full.
    time_to_fill: Duration,
    /// The containers that must be stopped, and why.
    violations: Vec<(ContainerKey, Violation)>,
}

/// Checks the disk periodically until shutdown.
pub async fn run(ctx: Arc<AgentContext>) -> Result<(), String> {
    let mut watch = Monitor {
        accounting: DiskAccounting::new(),
        next_measurement: base::env::instant(),
        nearly_full: false,
        logs: LogPruner::default(),
    };
    let (mut listed_at, mut listed) = (None, Arc::default());
    loop {
        let version = ctx.lock().pods.version();
        if listed_at.replace(version) != Some(version) {
            listed = Arc::new(monitored_containers(&ctx));
        }
        let (looking, told) = (Arc::clone(&ctx), Arc::clone(&listed));
        let limited = told.iter().any(|told| told.consumer.limit.is_some());
        let (after, looked) = Scope::blocking(move || {
            let looked = check_disk(&looking, &mut watch, &told).unwrap_or_else(|error| {
                tracing::warn!(%error, "cannot check the disk");
                CheckResult { nearly_full: watch.nearly_full, time_to_fill: Duration::ZERO, violations: Vec::new() }
            });
            (watch, looked)
        })
        .await?;
        let CheckResult { nearly_full, time_to_fill, violations } = looked;
        watch = after;
        for (key, verdict) in violations {
            stop_offender(&ctx, key, verdict).await;
        }
        ctx.retry_failed_writes().await;
        if watch.nearly_full && !nearly_full {
            ctx.retry_now();
        }
        watch.nearly_full = nearly_full;
        let calm = !limited && time_to_fill >= MAX_POLL_INTERVAL;
        let next = if calm {
            next_tick(MAX_POLL_INTERVAL)
        } else {
            timer() + if limited { MIN_POLL_INTERVAL } else { time_to_fill.max(MIN_POLL_INTERVAL) }
        };
        tokio::time::sleep_until(next).await;
    }
}

/// Releases the reserved space if the disk is almost completely full. Call this before starting an agent, which may need the
/// space.
pub fn release_reserve_if_full(state_dir: &Path) {
    let given = usage::disk_space(state_dir).and_then(|space| {
        let some = space.low_threshold().divided_by(8).saturating_sub(space.free) == Size::default();
        if some { Ok(()) } else { reserve::release(&state_dir.join(RESERVE_DIR)) }
    });
    if let Err(error) = given {
        tracing::warn!(%error, "cannot release the reserved disk space");
    }
}

/// Lists the containers on this server that should be running and have not failed.
fn monitored_containers(ctx: &AgentContext) -> Vec<MonitoredContainer> {
    let state = ctx.lock();
    let running = state.pods.iter().filter(|(_, pod)| pod.record.failed.is_none());
    let told = running.filter_map(|(id, _)| Some((*id, state.desired(*id).filter(|told| told.pod.wanted == Wanted::Run)?)));
    let containers = told.flat_map(|(id, told)| told.template.containers.iter().map(move |container| (id, container)));
    containers.map(|(id, container)| monitored_container(ctx, &state, id, container)).collect()
}

fn monitored_container(
    ctx: &AgentContext,
    state: &crate::engine::state::State,
    id: InstanceId,
    container: &ContainerTemplate,
) -> MonitoredContainer {
    let anonymous = crate::volumes::anonymous::mounts(state, id, container);
    let named = container.mounts.iter().chain(&anonymous).filter(|mount| !mount.read_only && !mount.source.starts_with('/'));
    // A shared volume, or one with a size limit, cannot fill this server's disk.
    let is_apart = |storage: &model::volume::Storage| storage.driver.capabilities().shared || storage.size.is_some();
    let named = named.filter(|mount| state.volume(&mount.source).is_none_or(|told| !is_apart(&told.storage)));
    let scratch = container.scratch_mounts.iter().filter(|mount| !mount.read_only);
    let scratch = scratch.map(|mount| Scratch::of(ctx, id).disk.join(&mount.source));
    // Several mounts may be parts of one directory.
    let paths: std::collections::BTreeSet<PathBuf> = named.map(|mount| ctx.volumes.join(&mount.source)).chain(scratch).collect();
    MonitoredContainer {
        consumer: Consumer { key: (id, container.name.clone()), limit: container.limits.disk.map(|disk| disk.0) },
        volumes: paths.into_iter().collect(),
    }
}

/// Deletes the backup mirrors that are not needed, and others for as long as space is short. Returns the space afterwards.
fn prune_mirrors(ctx: &Arc<AgentContext>) -> std::io::Result<DiskSpace> {
    let mut space = usage::disk_space(&ctx.state_dir)?;
    if space.has_room_for_caches() {
        mirrors::discard_unneeded(ctx);
        return Ok(space);
    }
    for volume in mirrors::list(ctx) {
        if !space.has_room_for_caches() && mirrors::discard(ctx, &volume) {
            tracing::info!(volume, "deleted a backup mirror, because disk space is short");
            space = usage::disk_space(&ctx.state_dir)?;
        }
    }
    Ok(space)
}

fn check_disk(ctx: &Arc<AgentContext>, watch: &mut Monitor, told: &[MonitoredContainer]) -> std::io::Result<CheckResult> {
    let mut space = prune_mirrors(ctx)?;
    // Old logs give way before any container is stopped for lack of space.
    if watch.logs.prune_if_due(ctx, &space) {
        space = usage::disk_space(&ctx.state_dir)?;
    }
    let holders: Vec<_> = told.iter().map(|told| told.consumer.clone()).collect();
    let first = !watch.accounting.is_initialised();
    if !first {
        watch.accounting.update(&space, &holders);
    }
    let begun = base::env::instant();
    if first || space.is_nearly_full() || begun >= watch.next_measurement {
        for key in watch.accounting.due_for_measurement(&space, &holders) {
            let volumes = told.iter().find(|told| told.consumer.key == key).map(|told| told.volumes.as_slice());
            let usage = measure_container(ctx, &key, volumes.unwrap_or_default());
            watch.accounting.record_usage(&space, key, usage);
        }
        watch.next_measurement = base::env::instant() + begun.elapsed() * MEASURE_PAUSE_FACTOR;
    }
    if first {
        watch.accounting.update(&space, &holders);
    }
    maintain_reserve(ctx, &space);
    Ok(CheckResult {
        nearly_full: space.is_nearly_full(),
        time_to_fill: space.time_to_fill(),
        violations: watch.accounting.find_violations(&space, &holders),
    })
}

/// Returns the total size of an instance's writable layers.
pub fn writable_layer_size(ctx: &AgentContext, id: InstanceId) -> Bytes {
    let containers: Vec<Name> = {
        let state = ctx.lock();
        state.desired(id).iter().flat_map(|told| &told.template.containers).map(|container| container.name.clone()).collect()
    };
    let layer = |name: &Name| ctx.drivers.inspect.writable_layer(id, Some(name)).ok().flatten();
    Bytes(containers.iter().filter_map(layer).map(|upper| usage::tree_size(&upper.path).bytes).sum())
}

fn measure_container(ctx: &AgentContext, (id, container): &ContainerKey, volumes: &[PathBuf]) -> DiskUsage {
    let inspect = &ctx.drivers.inspect;
    let changed = inspect.writable_layer(*id, Some(container)).ok().flatten();
    let logs = std::fs::read_dir(inspect.log_directory(*id)).into_iter().flatten().flatten();
    let prefix = format!("{container}.log");
    let logs = logs.filter(|entry| entry.file_name().to_string_lossy().starts_with(&prefix)).map(|entry| entry.path());
    let sum = |paths: &mut dyn Iterator<Item = PathBuf>| {
        paths.fold(Size::default(), |sum, path| sum.saturating_add(usage::tree_size(&path)))
    };
    let (volumes, scratch): (Vec<_>, Vec<_>) = volumes.iter().cloned().partition(|path| path.starts_with(&ctx.volumes));
    DiskUsage {
        own: sum(&mut changed.into_iter().map(|upper| upper.path).chain(logs).chain(scratch)),
        volumes: sum(&mut volumes.into_iter()),
    }
}

/// Maintains the disk space that is reserved for Roost, and reports a nearly full disk as a problem. The reserve is released when
/// free space falls below half the low-space threshold, but not while a failed container is still running and would use it up.
fn maintain_reserve(ctx: &AgentContext, space: &DiskSpace) {
    let directory = ctx.state_dir.join(RESERVE_DIR);
    let done = if space.low_threshold().divided_by(2).saturating_sub(space.free) == Size::default() {
        reserve::ensure(&directory, space).map(drop)
    } else if ctx.lock().is_stopping_failed_pod() {
        Ok(())
    } else {
        reserve::release(&directory)
    };
    let short = space.is_nearly_full().then(|| {
        let low = space.low_threshold();
        Problem::new(ProblemCode::DiskNearlyFull).with_fact("space", Bytes(low.bytes)).with_fact("files", low.files)
    });
    let failed = done.err().map(|error| Problem::new(ProblemCode::DiskReserveFailed).with_detail(error));
    ctx.set_problem("disk", failed.or(short));
}

/// Marks a container as failed, which stops its pod until the user starts it again or the job's instance is replaced.
async fn stop_offender(ctx: &Arc<AgentContext>, (id, container): ContainerKey, verdict: Violation) {
    let limit = |state: &State| {
        let told = state.desired(id)?;
        told.template.containers.iter().find(|told| told.name == container)?.limits.disk
    };
    let limit = limit(&ctx.lock()).unwrap_or_default();
    let message = match verdict {
        Violation::OverLimit(has) => format!("stopped because it has {} on disk, and may have {limit}", Bytes(has)),
        Violation::FilledDisk(bytes) => format!("stopped because it filled this server's disk: it took {} lately", Bytes(bytes)),
        Violation::ExhaustedInodes(files) => {
            format!("stopped because it filled this server's disk: it made {files} files lately")
        }
    };
    tracing::warn!(%id, %container, message, "a container takes too much of the disk");
    let (reading, name) = (Arc::clone(ctx), container.clone());
    let lines = Scope::blocking(move || reading.last_lines(id, &name)).await.unwrap_or_default();
    if let Some(pod) = ctx.lock().pods.get_mut(&id) {
        pod.record.failed = Some(Failure { message, last_lines: lines, exit_code: None });
    }
    ctx.wake_worker(id);
}
