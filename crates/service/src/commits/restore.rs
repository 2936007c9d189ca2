//! Restores a container, and its volumes if they were included, from a snapshot.

use super::Commits;
use crate::{containers::find_standalone, images::commit::resolve_subject};
use admit::{Actor, access::Protected, committed_image};
use api::{
    Error, Name, Result, Target,
    image::ImageRecord,
    spec::{ContainerSpec, Power},
    view::ChangeSummary,
    volume::agent_request::Snapshots,
};
use cluster::Transaction;

impl Commits {
    /// Recreates a container from its snapshot of this name. The restore continues if the caller stops waiting.
    pub async fn restore_snapshot(&self, actor: &Actor, target: &Target, name: &str, dry_run: bool) -> Result<ChangeSummary> {
        let cached = self.cluster.cached();
        let before = find_standalone(&cached, target)?;
        let volumes = admit::snapshot::volumes(admit::snapshot::find(&cached.state, &before.name, name)?);
        let saved = volumes.as_ref().map(|order| order.volumes.clone()).unwrap_or_default();
        let protected = Protected::from_actor(&cached.state, actor, before.name.project());
        protected.check_workload(&before.name)?;
        saved.iter().try_for_each(|volume| protected.check_volume(volume))?;
        let warnings = plan::storage::locality::warnings::restore_snapshot(&cached.state, &before, &saved)?;
        let volumes = volumes.filter(|_| !dry_run);
        let power = volumes.as_ref().map(|_| before.power);
        let (commits, actor, target, name) = (self.clone(), actor.clone(), target.clone(), name.to_owned());
        let work = async move {
            if let Some(volumes) = volumes {
                commits.cluster.transact(&actor, true, |txn| stage_restore(txn, &target, &name, power)).await?;
                commits.restore_volumes(&actor, &before, &volumes).await?;
            }
            commits.cluster.transact(&actor, dry_run, |txn| stage_restore(txn, &target, &name, power)).await
        };
        let mut changed = self.volumes.run_detached(work).await?;
        changed.summary.extend(warnings);
        Ok(changed)
    }

    /// Stops a container and restores its volumes. The container stays stopped, because its root file system has not been
    /// restored yet.
    async fn restore_volumes(&self, actor: &Actor, spec: &ContainerSpec, order: &Snapshots) -> Result<()> {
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
        self.set_power(actor, &spec.name, Power::Off).await?;
        let restored = match self.agents.wait_until_applied().await.contains(&server) {
            true => Err(Error::unreachable(format!("server {server} does not answer"))),
            false => self.volumes.call_agent(&server, "restore", order).await,
        };
        if restored.is_err() {
            self.set_power(actor, &spec.name, spec.power).await?;
        }
        restored
    }

    async fn set_power(&self, actor: &Actor, name: &Name, power: Power) -> Result<ChangeSummary> {
        let changed = self.cluster.transact(actor, false, |txn| {
            let spec = find_standalone(&txn.cached(), &name.as_str().parse()?)?;
            txn.put(&ContainerSpec { power, restarts: spec.restarts + 1, ..spec.as_ref().clone() })
        });
        changed.await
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
