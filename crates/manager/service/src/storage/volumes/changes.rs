//! Creates, changes and deletes volumes.

use super::{
    Selector, Volumes,
    records::{create_order, stage_volume, volume_key},
    show::servers,
    summary_only, volume_ref,
};
use admit::{Actor, volume as admission};
use api::{
    ClusterState, Error, Name, Result,
    cluster::event::EventReason,
    object::Uid,
    project::ProjectId,
    view::{ChangeSummary, VolumeView},
    volume::{
        Storage, Volume,
        agent_request::{Create, Origin},
        request::{NewVolume, VolumeSettings},
    },
};
use cluster::{CachedState, Transaction, clock};
use std::time::Duration;
use tokio::time::{sleep, timeout};

/// The longest wait for a server to confirm a change.
pub(super) const CONFIRM_TIMEOUT: Duration = Duration::from_secs(5);
/// The polling interval while waiting for a server to confirm a change.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

impl Volumes {
    /// Creates a volume. As in Docker, an existing volume is not an error, unless the request asks for different settings.
    pub async fn add(&self, actor: &Actor, asked: &NewVolume, dry_run: bool) -> Result<ChangeSummary> {
        let (state, name) = (self.state_with_reports().await, &asked.name);
        let is_same = |view: &VolumeView| {
            let has_storage =
                asked.storage == Storage::default() || view.record.as_ref().is_some_and(|own| own.storage == asked.storage);
            has_storage && (asked.server.is_none() || asked.server == view.server) && asked.settings == VolumeSettings::default()
        };
        if admission::views_named(&state, name).iter().any(is_same) && admission::check_not_busy(&state, name).is_ok() {
            return Ok(ChangeSummary { unchanged: true, ..summary_only(format!("volume {name} exists already")) });
        }
        self.create_volume(actor, asked, None, dry_run).await
    }

    /// Creates a volume that must not exist yet, either empty or as a clone of `from`. The data is created before the record, so
    /// a record never names a server that has no data.
    pub async fn create_volume(
        &self,
        actor: &Actor,
        asked: &NewVolume,
        from: Option<Origin>,
        dry_run: bool,
    ) -> Result<ChangeSummary> {
        let (state, own, actor) = (self.cluster.state(), self.clone(), actor.clone());
        let volume = admission::new(&state, asked, clock::now())?;
        let worker = admission::data_server(&state, &volume)?;
        self.check_quota(&actor, &volume).await?;
        let work = async move {
            if let Some(server) = worker.filter(|_| !dry_run) {
                own.call_agent::<()>(&server, "create", &Create { from, ..create_order(&volume) }).await?;
            }
            own.cluster.transact(&actor, dry_run, |txn| stage_created(txn, &volume)).await
        };
        self.run_detached(work).await
    }

    /// Checks the quota and the caller's rights before an agent acts. The transaction that stores the volume checks them again.
    pub(super) async fn check_quota(&self, actor: &Actor, volume: &Volume) -> Result<()> {
        if actor.is_admin() && self.cluster.state().projects.get(ProjectId::of(&volume.name)).is_none() {
            return Ok(());
        }
        self.cluster.transact(actor, true, |txn| stage_volume(txn, volume.clone())).await.map(drop)
    }

    /// Changes a volume's size, copies or schedule. A volume that was created implicitly by a mount gets a record.
    pub async fn set(&self, actor: &Actor, name: &str, asked: &VolumeSettings, dry_run: bool) -> Result<ChangeSummary> {
        let state = self.state_with_reports().await;
        let only_grows = asked.size.is_some() && *asked == VolumeSettings { size: asked.size, ..VolumeSettings::default() };
        if only_grows && !state.volumes.contains_key(name) && plan::quota::slot_volume_size(&state, name).is_some() {
            return Box::pin(self.grow_slot_volume(actor, name, asked, dry_run)).await;
        }
        let before = admission::find_or_new_record(&state, name, clock::now())?;
        let next = admission::settings::apply(&state, before.clone(), asked)?;
        self.check_quota(actor, &next).await?;
        self.confirm_holder(&before).await?;
        if let Some(server) = admission::data_server(&state, &next)?.filter(|_| asked.size.is_some() && !dry_run) {
            self.call_agent::<()>(&server, "grow", &create_order(&next)).await?;
        }
        let changed = self.cluster.transact(actor, dry_run, |txn| {
            let current = txn.state();
            let volume = admission::find_or_new_record(&current, name, before.created)?;
            if volume.epoch != before.epoch {
                return Err(Error::conflict(format!("volume {name} has changed its holder meanwhile")));
            }
            stage_volume(txn, admission::settings::apply(&current, volume, asked)?)?;
            txn.note(if txn.has_writes() { format!("change volume {name}") } else { format!("volume {name} needs no change") });
            if before.replication.is_some() != next.replication.is_some() {
                for (owner, _) in plan::storage::volume::mounting(&state, name) {
                    txn.note(format!("{} is restarted if it runs, because its lease changes", owner.name()));
                }
            }
            txn.event(volume_ref(name), EventReason::Changed, "changed");
            Ok(())
        });
        changed.await
    }

    /// Waits until the server that holds a volume confirms that it has the data. The volume's settings must not change before
    /// that, or they might drop the last copy.
    pub(super) async fn confirm_holder(&self, volume: &Volume) -> Result<()> {
        let (Some(holder), name, began) = (&volume.holder, &volume.name, base::env::timer()) else { return Ok(()) };
        loop {
            let seen = self.inspect(holder, name).await?;
            if seen.storage.driver != volume.storage.driver {
                return Err(Error::conflict(format!("the creation of volume {name} was interrupted: clone or delete it")));
            }
            if seen.held == Some(volume.epoch) || !self.cluster.state().volumes.contains_key(name) {
                return Ok(());
            }
            if began.elapsed() > CONFIRM_TIMEOUT {
                return Err(Error::conflict(seen.problem.unwrap_or_else(|| format!("volume {name} is not ready on {holder}"))));
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    /// Like [`Self::delete_volume`], but completes even if the caller stops waiting.
    pub async fn remove(&self, actor: &Actor, volume: Selector, dry_run: bool) -> Result<ChangeSummary> {
        let (own, actor) = (self.clone(), actor.clone());
        self.run_detached(async move { own.delete_volume(&actor, &volume.name, volume.server.as_ref(), dry_run).await }).await
    }

    /// Deletes a volume with its copies and snapshots. The record is deleted last, so an interrupted deletion can be repeated.
    pub async fn delete_volume(&self, actor: &Actor, name: &str, server: Option<&Name>, dry_run: bool) -> Result<ChangeSummary> {
        self.delete_volume_if(actor, &Selector { name: name.to_owned(), server: server.cloned() }, dry_run, |_| Ok(())).await
    }

    /// Like [`Self::delete_volume`], but changes nothing unless `condition` holds in the transaction that begins the deletion.
    pub async fn delete_volume_if(
        &self,
        actor: &Actor,
        Selector { name, server }: &Selector,
        dry_run: bool,
        condition: impl Fn(&ClusterState) -> Result<()> + Send + Sync,
    ) -> Result<ChangeSummary> {
        let find = |state: &ClusterState| condition(state).and_then(|()| find_deletable(state, name, server.as_ref()));
        let state = self.state_with_reports().await;
        let view = find(&state)?;
        let on = view.server.as_ref().map(|server| format!(" on {server}")).unwrap_or_default();
        let said = summary_only(format!("delete volume {name}{on}"));
        if dry_run {
            return Ok(said);
        }
        let volume = view.record.clone().unwrap_or(Volume { name: name.to_owned(), ..Volume::default() });
        let is_shared = volume.capabilities().shared;
        let places = if is_shared { Vec::from_iter(admission::data_server(&state, &volume)?) } else { servers(&state, &view) };
        let marked = self.cluster.transact(actor, false, |txn| {
            let current = find(&txn.state())?;
            if uid_of(&current) != uid_of(&view) {
                return Err(Error::conflict(format!("volume {name} was created again meanwhile, so it is kept")));
            }
            current
                .record
                .filter(|record| !record.deleting)
                .map_or(Ok(()), |record| txn.put(&Volume { deleting: true, ..record }))
        });
        marked.await?;
        if view.record.is_some() {
            self.agents.wait_until_applied().await;
        }
        self.destroy_data(&volume, &places).await?;
        if view.record.is_some() {
            // Another deletion may have finished first, and the name may belong to a new volume.
            let is_same = |state: &ClusterState| state.metadata_of(&volume_ref(name)).map(|now| now.uid) == uid_of(&view);
            let delete = |txn: &mut Transaction| if is_same(&txn.state()) { txn.delete(volume_key(name)) } else { Ok(()) };
            self.cluster.transact(actor, false, delete).await?;
        }
        if is_shared {
            // Servers remove their links to a shared volume when its record is gone.
            let is_gone = |cached: &CachedState| admission::views_named(&cached.state, name).is_empty();
            let _ = timeout(CONFIRM_TIMEOUT, self.cluster.subscribe().wait_for(is_gone)).await;
        }
        let deleted = view.metadata.map_or_else(|| volume_ref(name), |metadata| metadata.reference());
        self.cluster.record(actor, deleted, EventReason::Deleted, "deleted");
        Ok(said)
    }

    /// Has each of these servers destroy its data of a volume, and waits briefly until it no longer reports the volume.
    pub(crate) async fn destroy_data(&self, volume: &Volume, places: &[Name]) -> Result<()> {
        for server in places {
            self.call_agent::<()>(server, "destroy", &create_order(volume)).await?;
            if volume.capabilities().shared {
                continue;
            }
            let is_gone = |cached: &CachedState| {
                cached.state.reports.get(server).is_none_or(|report| !report.usage.volumes.contains(&volume.name))
            };
            let _ = timeout(CONFIRM_TIMEOUT, self.cluster.subscribe().wait_for(is_gone)).await;
        }
        Ok(())
    }
}

/// Stages the first record of a volume whose data has just been created.
pub(crate) fn stage_created(txn: &mut Transaction, volume: &Volume) -> Result<()> {
    let name = &volume.name;
    if txn.state().volumes.contains_key(name) {
        return Err(Error::conflict(format!("volume {name} was created meanwhile")));
    }
    let on = volume.holder.as_ref().map(|holder| format!(" on {holder}")).unwrap_or_default();
    txn.note(format!("create volume {name}{on}"));
    txn.event(volume_ref(name), EventReason::Created, format!("created{on}"));
    stage_volume(txn, volume.clone())
}

fn uid_of(view: &VolumeView) -> Option<Uid> {
    view.metadata.as_ref().map(|metadata| metadata.uid)
}

/// Finds a volume and checks that it may be deleted.
fn find_deletable(state: &ClusterState, name: &str, server: Option<&Name>) -> Result<VolumeView> {
    let view = admission::find(state, name, server)?;
    if let Some(server) = server.filter(|server| view.server.as_ref() != Some(server)) {
        return Err(Error::conflict(format!("{server} has only a copy or snapshots of volume {name}"))
            .hint(format!("see: roost volume show {name}")));
    }
    if view.is_whole_share() {
        return Err(Error::conflict(format!("volume {name} is a whole share"))
            .hint(format!("to stop sharing it: roost share delete {name}")));
    }
    admit::manifests::check_not_owned(state, &volume_ref(name))?;
    let is_done = |user: &Name| admit::manifests::is_idle_user(state, user, name) && !admit::manifests::is_mounted(state, name);
    if let Some(user) = view.used_by.iter().find(|user| !is_done(user)) {
        return Err(Error::conflict(format!("volume {name} is used by {user}")).hint(format!("see: roost show {user}")));
    }
    if view.record.as_ref().is_none_or(|volume| !volume.deleting) {
        admission::check_not_busy(state, name)?;
    }
    servers(state, &view).iter().try_for_each(|server| admission::check_reachable(state, name, server)).map(|()| view)
}
