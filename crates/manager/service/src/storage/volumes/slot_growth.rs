//! Enlarges a volume of a job's slot. It has no record, so the added space is reserved in memory until its server reports the size.

use super::{Volumes, changes::CONFIRM_TIMEOUT, records::create_order, summary_only, volume_ref};
use admit::{Actor, access::Protected, volume as admission};
use api::{
    Bytes, Error, Name, Result,
    cluster::event::EventReason,
    project::{ProjectId, Reservation},
    view::ChangeSummary,
    volume::{Volume, request::VolumeSettings},
};
use plan::quota;
use tokio::time::timeout;

impl Volumes {
    pub(super) async fn grow_slot_volume(
        &self,
        actor: &Actor,
        name: &str,
        asked: &VolumeSettings,
        dry_run: bool,
    ) -> Result<ChangeSummary> {
        let (mut state, project) = (self.cluster.state(), ProjectId::of(name));
        if !actor.is_admin() {
            Protected::from_actor(&state, actor, project).check_volume(name)?;
        }
        let server = admission::find(&state, name, None)?.server.ok_or_else(|| Error::not_found(format!("no volume {name}")))?;
        let storage = self.inspect(&server, name).await?.storage;
        let before = storage.size.unwrap_or_default();
        let next = admission::settings::apply(&state, Volume { name: name.to_owned(), storage, ..Volume::default() }, asked)?;
        let size = next.storage.size.unwrap_or(before);
        if size == before {
            return Ok(ChangeSummary { unchanged: true, ..summary_only(format!("volume {name} needs no change")) });
        }
        let reserved = Reservation { project, cpu: None, memory: None, storage: Some(Bytes(size.0 - before.0)) };
        state.reservations.insert(name.to_owned(), reserved);
        quota::check_storage(&state, project)?;
        if !dry_run {
            let (own, actor) = (self.clone(), actor.clone());
            self.run_detached(async move { own.grow_reserved(&actor, &server, &next, reserved).await }).await?;
        }
        Ok(summary_only(format!("change volume {name}")))
    }

    async fn grow_reserved(&self, actor: &Actor, server: &Name, next: &Volume, reserved: Reservation) -> Result<()> {
        let name = &next.name;
        self.cluster.cache().update(|cached| {
            if cached.state.reservations.contains_key(name) || quota::slot_volume_size(&cached.state, name) > next.storage.size {
                return Err(Error::conflict(format!("another request is enlarging volume {name}")));
            }
            cached.state.reservations.insert(name.clone(), reserved);
            Ok(())
        })?;
        let grown = self.grow_on_server(actor, server, next).await;
        self.cluster.cache().update(|cached| cached.state.reservations.remove(name));
        grown
    }

    async fn grow_on_server(&self, actor: &Actor, server: &Name, next: &Volume) -> Result<()> {
        let name = &next.name;
        // This transaction runs after those that began before the space was reserved.
        self.cluster.transact(actor, false, |txn| quota::check_storage(&txn.state(), ProjectId::of(name))).await?;
        self.call_agent::<()>(server, "grow", &create_order(next)).await?;
        let reported =
            self.cluster.wait_for(|cached| (quota::slot_volume_size(&cached.state, name) >= next.storage.size).then_some(()));
        let _ = timeout(CONFIRM_TIMEOUT, reported).await;
        self.cluster.record(actor, volume_ref(name), EventReason::Changed, "changed");
        Ok(())
    }
}
