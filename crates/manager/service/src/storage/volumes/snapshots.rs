//! Snapshots and clones of volumes. Snapshots exist only on the servers and are not recorded in the store.

use super::{Selector, Volumes, summary_only};
use admit::{Actor, access::Protected, volume as admission};
use api::{
    Error, Name, Result,
    cluster::event::EventReason,
    view::ChangeSummary,
    volume::{
        VolumeSnapshot,
        agent_request::{Origin, Snapshots},
        request::{CloneVolume, NewVolume, NewVolumeSnapshot},
    },
};
use cluster::clock;

/// Returns the request that names one snapshot of one volume to an agent.
pub(super) fn snapshot_order(volume: &str, name: &str) -> Snapshots {
    Snapshots { volumes: [volume.to_owned()].into(), name: name.to_owned(), expire: None }
}

impl Volumes {
    /// Returns the server that has a snapshot, which may be one that held the volume earlier.
    async fn locate(&self, selector: &Selector, name: &str) -> Result<Name> {
        let (volume, (state, view)) = (&selector.name, self.find(selector).await?);
        admission::check_not_busy(&state, volume)?;
        let all = self.details(&state, view.clone()).await.snapshots;
        let servers = all.into_iter().filter(|one| one.snapshot.name == name).map(|one| one.server);
        let meant = servers.filter(|server| selector.server.as_ref().is_none_or(|asked| asked == server));
        meant.max_by_key(|server| view.server.as_ref() == Some(server)).ok_or_else(|| {
            let missing = Error::not_found(api::error::sanitise_message(format!("volume {volume} has no snapshot {name}")));
            let missing = missing.hint(format!("see: roost volume snapshots {volume}"));
            admission::snapshot_server(&state, &view).err().unwrap_or(missing)
        })
    }

    /// Takes a snapshot on the server that holds the volume.
    pub async fn take_snapshot(
        &self,
        actor: &Actor,
        selector: &Selector,
        asked: NewVolumeSnapshot,
        dry_run: bool,
    ) -> Result<VolumeSnapshot> {
        let (volume, (state, view)) = (&selector.name, self.find(selector).await?);
        Protected::from_actor(&state, actor, actor.scope.project()).check_volume(volume)?;
        let server = admission::snapshot_server(&state, &view)?;
        let all = self.details(&state, view).await.snapshots;
        let is_free = |name: &String| all.iter().all(|one| one.snapshot.name != *name);
        let name = asked.name.or_else(|| (0..=all.len()).map(|number| format!("snap{number}")).find(is_free)).unwrap_or_default();
        admission::check_name("snapshot", &name)?;
        if !is_free(&name) {
            return Err(Error::conflict(format!("volume {volume} has a snapshot {name} already")));
        }
        if !dry_run {
            let order = Snapshots { expire: asked.expire, ..snapshot_order(volume, &name) };
            self.call_agent::<()>(&server, "snapshot", &order).await?;
        }
        let taken = clock::now();
        Ok(VolumeSnapshot { name, taken, expires: asked.expire.map(|kept| taken.after(kept)), scheduled: false })
    }

    /// Deletes a snapshot on the server that has it.
    pub async fn delete_snapshot(&self, actor: &Actor, selector: &Selector, name: &str, dry_run: bool) -> Result<ChangeSummary> {
        let (volume, server) = (&selector.name, self.locate(selector, name).await?);
        Protected::from_actor(&self.cluster.state(), actor, actor.scope.project()).check_volume(volume)?;
        if !dry_run {
            self.call_agent::<()>(&server, "forget", &snapshot_order(volume, name)).await?;
        }
        Ok(summary_only(format!("delete snapshot {volume}@{name} on {server}")))
    }

    /// Replaces a volume's data with a snapshot, which must be on the server that holds the volume.
    pub async fn restore_snapshot(&self, actor: &Actor, selector: &Selector, name: &str, dry_run: bool) -> Result<ChangeSummary> {
        let (volume, server) = (&selector.name, self.locate(selector, name).await?);
        let (state, view) = self.find(selector).await?;
        Protected::from_actor(&state, actor, actor.scope.project()).check_volume(volume)?;
        let holder = admission::snapshot_server(&state, &view)?;
        if holder != server {
            let error = Error::conflict(format!("snapshot {name} is on {server}, and volume {volume} is on {holder}"));
            return Err(error.hint(format!("restore it beside with --as, or first: roost volume move {volume} {server}")));
        }
        if !dry_run {
            self.call_agent::<()>(&server, "restore", &snapshot_order(volume, name)).await?;
            self.record_event(actor, volume, EventReason::Restored, format!("restored from snapshot {name}"));
        }
        let mut said = summary_only(format!("restore volume {volume} from snapshot {name}"));
        said.summary.extend(view.used_by.iter().map(|user| format!("{user} is restarted if it runs")));
        Ok(said)
    }

    /// Creates a volume from another one or from one of its snapshots, on the server that has that data.
    pub async fn clone_volume(
        &self,
        actor: &Actor,
        selector: &Selector,
        asked: CloneVolume,
        dry_run: bool,
    ) -> Result<ChangeSummary> {
        let server = match &asked.snapshot {
            Some(name) => self.locate(selector, name).await?,
            None => self.find(selector).await.and_then(|(state, view)| admission::snapshot_server(&state, &view))?,
        };
        let storage = self.inspect(&server, &selector.name).await?.storage;
        let new = NewVolume { name: asked.name, server: Some(server), storage, ..NewVolume::default() };
        self.create_volume(actor, &new, Some(Origin { volume: selector.name.clone(), snapshot: asked.snapshot }), dry_run).await
    }
}
