//! Restores a container, and its volumes if they were included, from a snapshot.

use super::Commits;
use crate::{images::commit::resolve_subject, workloads::containers::find_standalone};
use admit::{Actor, access::Protected, committed_image};
use api::{
    Error, Kind, Name, Result, Target, Timestamp,
    image::ImageRecord,
    object::{ObjectKind, ObjectRef},
    operation::{OperationKind, OperationResult},
    spec::{ContainerSpec, Power},
    view::ChangeSummary,
    volume::agent_request::Snapshots,
};
use cluster::Transaction;
use operation::{Context, Operations, Procedure, Start};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// How often a new leader repeats its request to the agent, which may be reconnecting or still busy with the previous leader's.
const RESUME_RETRIES: u32 = 60;
const RETRY_DELAY: Duration = Duration::from_secs(1);

/// The query parameters for restoring a container.
#[derive(Clone, Copy, Default, Deserialize, JsonSchema)]
#[serde(default)]
pub struct SnapshotRestoreQuery {
    /// Report what would be done, without changing anything.
    pub dry_run: bool,
    /// Respond without waiting for the `operation` that restores the snapshot's volumes.
    pub detach: bool,
}

#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Step {
    /// Restores the volumes. The commit that starts the operation has stopped the container.
    Volumes,
    /// Gives the container the snapshot's image and its earlier power setting.
    Container,
}

#[derive(Clone, Serialize, Deserialize)]
pub(super) struct Data {
    container: Name,
    /// When the container was created, which tells it from a later one of the same name.
    created: Timestamp,
    /// The container's setting from before it was stopped.
    power: Power,
    server: Name,
    snapshot: String,
    volumes: Snapshots,
    /// Whether the container has its power setting back.
    is_done: bool,
}

impl Data {
    fn spec(&self, state: &api::ClusterState) -> Result<ContainerSpec> {
        let spec = state.containers.get(&self.container).filter(|spec| spec.created == self.created);
        let gone = || Error::not_found(format!("{} was removed or replaced during the restore", self.container));
        spec.map(|spec| spec.as_ref().clone()).ok_or_else(gone)
    }

    fn stage_power(&self, txn: &mut Transaction, power: Power) -> Result<()> {
        let spec = self.spec(&txn.state())?;
        txn.put(&ContainerSpec { power, restarts: spec.restarts + 1, ..spec })
    }
}

impl Commits {
    /// Recreates a container from its snapshot of this name. That is one commit, or an operation if the snapshot has volumes.
    pub async fn restore_snapshot(
        &self,
        actor: &Actor,
        target: &Target,
        name: &str,
        query: SnapshotRestoreQuery,
    ) -> Result<ChangeSummary> {
        self.cluster.wait_for_reports().await;
        let cached = self.cluster.cached();
        let before = find_standalone(&cached, target)?;
        let volumes = admit::snapshot::volumes(admit::snapshot::find(&cached.state, &before.name, name)?);
        let saved = volumes.as_ref().map(|order| order.volumes.clone()).unwrap_or_default();
        let protected = Protected::from_actor(&cached.state, actor, before.name.project());
        protected.check_workload(&before.name)?;
        saved.iter().try_for_each(|volume| protected.check_volume(volume))?;
        let warnings = plan::storage::locality::warnings::restore_snapshot(&cached.state, &before, &saved)?;
        let changed = self.cluster.transact(actor, query.dry_run || volumes.is_some(), |txn| {
            check_not_restoring(txn, &before.name)?;
            stage_restore(txn, target, name, None)
        });
        let mut changed = changed.await?;
        if let Some(volumes) = volumes.filter(|_| !query.dry_run) {
            changed = ChangeSummary { summary: changed.summary, ..self.start_restore(actor, &before, name, volumes).await? };
        }
        if let Some(id) = changed.operation.as_ref().filter(|_| !query.detach) {
            Operations::new(&self.cluster).outcome(id).await?;
        }
        changed.summary.extend(warnings);
        Ok(changed)
    }

    /// Stops a container, and starts the operation that restores it with its volumes.
    async fn start_restore(
        &self,
        actor: &Actor,
        spec: &ContainerSpec,
        snapshot: &str,
        order: Snapshots,
    ) -> Result<ChangeSummary> {
        let state = self.cluster.state();
        let server = resolve_subject(&state, &spec.name.as_str().parse()?)?.server;
        if spec.remove_on_exit {
            return Err(Error::conflict(format!(
                "{} was started with --rm, so stopping it for the restore would remove it",
                spec.name
            )));
        }
        for name in &order.volumes {
            admit::volume::check_not_busy(&state, name)?;
            if !self.volumes.inspect(&server, name).await?.snapshots.iter().any(|one| one.name == order.name) {
                return Err(Error::not_found(format!("volume {name} has no snapshot {} on {server}", order.name)));
            }
        }
        let (container, snapshot) = (spec.name.clone(), snapshot.to_owned());
        let data = Data { container, created: spec.created, power: spec.power, server, snapshot, volumes: order, is_done: false };
        let started = self.cluster.transact(actor, false, |txn| {
            check_not_restoring(txn, &spec.name)?;
            data.stage_power(txn, Power::Off)?;
            let (target, steps) = (ObjectRef::new(ObjectKind::Container, &spec.name), vec![Step::Volumes, Step::Container]);
            let description = format!("restore {} from snapshot {}", spec.name, data.snapshot);
            operation::start(txn, Start::<Restoring> { target, description, steps, data: data.clone(), secret: None }).map(drop)
        });
        started.await
    }

    async fn restore_volumes(&self, data: &Data) -> Result<()> {
        self.cluster.wait_for_liveness().await;
        if self.agents.wait_until_applied().await.contains(&data.server) {
            return Err(Error::unreachable(format!("server {} does not answer", data.server)));
        }
        data.spec(&self.cluster.state())?;
        self.volumes.call_agent(&data.server, "restore", &data.volumes).await
    }
}

fn check_not_restoring(txn: &Transaction, container: &Name) -> Result<()> {
    let cached = txn.cached();
    let other = operation::in_progress(&cached, Restoring::KIND).find(|one| one.view.target.name == container.as_str());
    let Some(other) = other else { return Ok(()) };
    let error = Error::conflict(format!("{container} is being restored already"));
    Err(error.hint(format!("to wait for that: roost operation wait {}", other.view.id)))
}

/// The procedure of [`OperationKind::SnapshotRestore`].
pub(super) struct Restoring(pub Commits);

impl Procedure for Restoring {
    const KIND: OperationKind = OperationKind::SnapshotRestore;
    type Step = Step;
    type Data = Data;

    async fn run(&self, step: Step, ctx: &Context<Data>) -> Result<()> {
        if step == Step::Volumes {
            let (data, mut retries) = (ctx.data()?, if ctx.is_resumed() { RESUME_RETRIES } else { 0 });
            loop {
                match self.0.restore_volumes(&data).await {
                    Err(error) if retries > 0 && matches!(error.kind, Kind::Conflict | Kind::Unreachable) => retries -= 1,
                    outcome => return outcome,
                }
                tokio::time::sleep(RETRY_DELAY).await;
            }
        }
        self.0.cluster.wait_for_liveness().await;
        let restored = ctx.transact(|txn, data| {
            if std::mem::replace(&mut data.is_done, true) {
                return Ok(());
            }
            let target: Target = data.spec(&txn.state())?.name.as_str().parse()?;
            stage_restore(txn, &target, &data.snapshot, Some(data.power))
        });
        restored.await.map_err(|error| error.detail("the volumes are restored, and the container was not started again"))
    }

    async fn undo(&self, _: Step, ctx: &Context<Data>) -> Result<()> {
        let undone = ctx.transact(|txn, data| {
            let is_due = !std::mem::replace(&mut data.is_done, true) && data.spec(&txn.state()).is_ok();
            if is_due { data.stage_power(txn, data.power) } else { Ok(()) }
        });
        undone.await
    }

    fn is_irreversible(step: Step) -> bool {
        step == Step::Container
    }

    fn on_cancel(_: &mut Transaction, _: Step, _: &Data) -> Result<()> {
        Err(Error::conflict("this restore cannot be cancelled, because the server would still replace the volumes"))
    }

    fn result(_: &Data) -> OperationResult {
        OperationResult::default()
    }
}

/// Stages the container with the snapshot's image. `power` is its setting from before it was stopped for its volumes.
fn stage_restore(txn: &mut Transaction, target: &Target, name: &str, power: Option<Power>) -> Result<()> {
    let cached = txn.cached();
    let spec = find_standalone(&cached, target)?;
    let spec = ContainerSpec { power: power.unwrap_or(spec.power), ..spec.as_ref().clone() };
    let found = admit::snapshot::find(&cached.state, &spec.name, name)?;
    // Give the snapshot's image a second name, so that the snapshot can be deleted while the container runs from that image.
    let second_name = committed_image::commit_image_name(spec.name.as_str(), &found.digest);
    let image = ImageRecord { name: second_name, ..found.as_ref().clone() };
    let fresh = admit::snapshot::restore(&cached.state, &spec, &image, txn.now())?;
    txn.note(format!("restore container {target} as it was at {name}"));
    txn.put(&image)?;
    txn.put(&fresh)
}
