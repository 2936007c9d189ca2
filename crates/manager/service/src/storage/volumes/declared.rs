//! Makes a volume match its declaration in a stack. A setting that the declaration leaves out stays as it is, so that a file cannot
//! drop a volume's copies by silence.

use super::{
    Volumes,
    records::{create_order, stage_volume},
    volume_ref,
};
use admit::volume as admission;
use api::{
    ClusterState, Error, Result,
    cluster::event::EventReason,
    project::ProjectId,
    volume::{
        Driver, Volume,
        request::{NewVolume, VolumeSettings},
    },
};
use cluster::{Transaction, clock};

/// Returns an existing volume's record with the declared settings.
fn with_settings(state: &ClusterState, before: Volume, asked: &NewVolume) -> Result<Volume> {
    let (wanted, own) = (&asked.storage, &before.storage);
    // A declaration that names no driver also describes a local volume with a size limit.
    let is_limited = wanted.driver == Driver::Dir && own.driver == Driver::Btrfs && own.size.is_some();
    if (wanted.driver != own.driver && !is_limited) || wanted.source != own.source {
        let source = own.source.as_ref().map(|source| format!(" and the source {source}")).unwrap_or_default();
        return Err(Error::conflict(format!(
            "it exists with the driver {}{source}, which cannot be changed",
            own.driver.as_str()
        ))
        .hint("give the new volume another name, and copy the data"));
    }
    let size = asked.settings.size.or(wanted.size).filter(|size| own.size != Some(*size));
    let settings = VolumeSettings { size, ..asked.settings.clone() };
    if is_met(&before, &settings) && !before.deleting {
        return Ok(before);
    }
    admission::check_not_busy(state, &asked.name)?;
    admission::settings::apply(state, before, &settings)
}

fn is_met(volume: &Volume, settings: &VolumeSettings) -> bool {
    let (replication, schedule) = (volume.replication, volume.schedule);
    settings.size.is_none()
        && settings.copies.is_none_or(|copies| copies == replication.map_or(1, |own| own.copies))
        && settings.copy_on.iter().all(|server| volume.copies.contains_key(server) || volume.holder.as_ref() == Some(server))
        && settings.rpo.is_none_or(|rpo| replication.is_some_and(|own| own.rpo == rpo))
        && settings.lease.is_none_or(|lease| replication.is_some_and(|own| own.lease == lease))
        && settings.snapshot_every.is_none_or(|every| every == schedule.map(|own| own.every).unwrap_or_default())
        && settings.snapshot_expire.is_none_or(|expire| schedule.is_some_and(|own| own.expire == expire))
}

/// Stages a declared volume, and returns the warnings about it. `first_record` is the result of [`Volumes::prepare_declared`].
pub fn stage_declared(txn: &mut Transaction, asked: &NewVolume, first_record: Option<&Volume>) -> Result<Vec<String>> {
    let (state, name) = (txn.state(), &asked.name);
    let stored = state.volumes.get(name).map(AsRef::as_ref);
    let before = stored.or(first_record).ok_or_else(|| Error::conflict("it was deleted meanwhile").hint("repeat the command"))?;
    let volume = with_settings(&state, before.clone(), asked)?;
    let elsewhere = volume.holder.as_ref().filter(|holder| asked.server.as_ref().is_some_and(|server| server != *holder));
    let warning = elsewhere.map(|holder| format!("volume {name} stays on {holder}, because a stack does not move data"));
    let chosen = volume.storage.size.filter(|_| stored.is_none() && asked.storage.size.or(asked.settings.size).is_none());
    let limit = chosen.map(|size| {
        format!("volume {name} is limited to {size} under the project's quota; to enlarge it: roost volume grow {name} <size>")
    });
    if stored.is_none() {
        txn.event(volume_ref(name), EventReason::Created, "created");
    }
    stage_volume(txn, volume)?;
    Ok(warning.into_iter().chain(limit).collect())
}

impl Volumes {
    /// Creates or grows the data of a declared volume, so that its record never promises what its server lacks. Returns the
    /// volume's first record if it has none yet.
    pub async fn prepare_declared(&self, asked: &NewVolume, dry_run: bool) -> Result<Option<Volume>> {
        let (state, name) = (self.cluster.state(), &asked.name);
        if let Some(before) = state.volumes.get(name).map(AsRef::as_ref) {
            // The transaction reports settings that are not valid.
            let changed = with_settings(&state, before.clone(), asked).ok().filter(|next| !dry_run && next != before);
            if let Some(next) = changed {
                self.confirm_holder(before).await?;
                if next.storage.size != before.storage.size {
                    self.order(&state, "grow", &next).await?;
                }
            }
            return Ok(None);
        }
        if admission::views_named(&state, name).is_empty() {
            let volume = admission::new_declared(&state, asked, clock::now())?;
            if !dry_run {
                self.order(&state, "create", &volume).await?;
            }
            return Ok(Some(volume));
        }
        // A mount has created the volume, or an earlier attempt that was interrupted before its commit.
        let mut found = admission::find_or_new_record(&state, name, clock::now())?;
        let has_quota = plan::quota::of(&state, ProjectId::of(name)).storage.is_some();
        if let Some(holder) = found.holder.clone().filter(|_| asked.storage.driver != Driver::Dir || has_quota) {
            found.storage = self.inspect(&holder, name).await?.storage;
        }
        Ok(Some(found))
    }

    /// Like [`Self::prepare_declared`], for the volume of a Kubernetes claim.
    pub async fn prepare_claimed(&self, asked: &NewVolume) -> Result<Option<Volume>> {
        let state = self.cluster.state();
        if asked.storage.source.is_none() || state.volumes.contains_key(&asked.name) {
            return self.prepare_declared(asked, false).await;
        }
        let volume = admission::new_claimed(&state, asked, clock::now())?;
        self.order(&state, "create", &volume).await.map(|()| Some(volume))
    }

    /// Sends an order to the server that has a volume's data, if there is one.
    async fn order(&self, state: &ClusterState, verb: &str, volume: &Volume) -> Result<()> {
        match admission::data_server(state, volume)? {
            Some(server) => self.call_agent(&server, verb, &create_order(volume)).await,
            None => Ok(()),
        }
    }
}
