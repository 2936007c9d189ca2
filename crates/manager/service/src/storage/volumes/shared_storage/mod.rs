//! Creates and changes shares and pools. The servers are checked before anything is stored, so a missing package or a wrong path
//! leaves nothing behind.

mod restoration;

use super::{records::volume_key, share_mounts, volume_ref};
use crate::infrastructure::agents::{self, Agents};
use admit::{Actor, container::check_server_alive, references::no_resource};
use api::{
    ClusterState, Error, Name, Result, Timestamp,
    cluster::event::EventReason,
    object::ObjectRef,
    resource::{Kind, Record, Spec, pool::Promotion, share::Export},
    trash::{DefinitionKey, entry_id},
    view::ChangeSummary,
    volume::{
        Driver, Storage, Volume,
        shared_storage::{CHECK_PATH, Check, Membership, PresentSource, SURVEY_PATH, Source, Survey},
    },
};
use cluster::{Cluster, Transaction};
use futures_util::future::{join_all, try_join_all};
use plan::storage::shared::{Removal, Surveys};
use std::{collections::BTreeMap, sync::Arc, time::Duration};
use tokio::sync::Mutex;

/// How long a server may take for a survey. It is longer than the agent's timeout for a test write.
const SURVEY_TIMEOUT: Duration = Duration::from_secs(20);
/// How long surveys are repeated while a pool takes in a change. A MooseFS master needs 10 s to give up a silent chunk server.
const SETTLE_TIMEOUT: Duration = Duration::from_secs(15);
/// The pause between those surveys.
const SURVEY_INTERVAL: Duration = Duration::from_millis(500);

/// The shares and pools of the cluster. Cheap to clone.
#[derive(Clone)]
pub struct SharedStorage {
    cluster: Cluster,
    agents: Agents,
    /// Ports are chosen and directories are claimed before the commit, so two changes must not overlap.
    changing: Arc<Mutex<()>>,
}

impl SharedStorage {
    pub fn new(cluster: &Cluster, agents: &Agents) -> Self {
        Self { cluster: cluster.clone(), agents: agents.clone(), changing: Arc::default() }
    }

    /// Stores the record of a share or pool. The closure `next` builds that record from the current cluster state.
    pub async fn put(
        &self,
        actor: &Actor,
        dry_run: bool,
        next: impl Fn(&ClusterState) -> Result<Record> + Sync,
    ) -> Result<ChangeSummary> {
        let _turn = self.changing.lock().await;
        self.cluster.wait_for_reports().await;
        let state = self.cluster.state_with_liveness().await;
        let mut record = plan::storage::shared::admit(&state, next(&state)?)?;
        let found = self.check_servers(&state, &record, false).await?;
        if let Some(removal) = Removal::of(&state, &record) {
            Box::pin(self.check_removal(&state, &removal)).await?;
        }
        if !dry_run {
            self.check_servers(&state, &record, true).await?;
        }
        let mut warnings = Vec::new();
        if let (Spec::Share(share), Some(export), 1) = (&mut record.spec, found.into_iter().next(), record.generation) {
            share.export = export;
            warnings = share_mounts::warnings(&self.agents, &state, &record.name, share).await;
        }
        let changed = self.cluster.transact(actor, dry_run, |txn| {
            let (name, now) = (&record.name, txn.state());
            if plan::storage::shared::find(&now, name) != plan::storage::shared::find(&state, name) {
                return Err(Error::conflict(format!("{name} was changed meanwhile"))
                    .with_reason(api::Reason::Outdated)
                    .hint("check its current state, and repeat the command"));
            }
            plan::storage::shared::admit(&now, next(&now)?)?;
            if let Some(removal) = Removal::of(&now, &record) {
                txn.note(format!("remove {} from pool {name}, and leave its files there", removal.part()));
            }
            for warning in &warnings {
                txn.warn(warning.as_str());
            }
            stage_record(txn, &record)
        });
        changed.await
    }

    /// Makes another server the master of a pool.
    pub async fn promote(&self, actor: &Actor, name: &Name, asked: &Promotion, dry_run: bool) -> Result<ChangeSummary> {
        self.cluster.wait_for_reports().await;
        let changed = self.cluster.transact(actor, dry_run, |txn| {
            let state = txn.state();
            let Some(before @ Record { spec: Spec::Pool(pool), .. }) = plan::storage::shared::find(&state, name) else {
                return Err(no_resource(&state, Kind::Pool, name));
            };
            let pool = plan::storage::shared::promote(&state, name, pool, asked)?;
            let master = pool.master_part().map(ToString::to_string).unwrap_or_default();
            txn.note(format!("make {master} the master of pool {name}"));
            txn.event(ObjectRef::new(Kind::Pool, name), EventReason::FailedOver, "has a new master");
            let changed = txn.now().max(Timestamp(before.changed.0 + 1));
            txn.put(&Record { spec: pool.into(), generation: before.generation + 1, changed, ..before.without_history() })
        });
        changed.await
    }

    /// Refuses to remove a part unless the servers show now that the other parts have its data.
    async fn check_removal(&self, state: &ClusterState, removal: &Removal<'_>) -> Result<()> {
        let begun = base::env::timer();
        loop {
            let mut asked = Vec::new();
            for server in removal.servers() {
                asked.push(self.survey(state, server, removal.name));
            }
            let surveys: Surveys = join_all(asked).await.into_iter().flatten().collect();
            let outcome = removal.check(&surveys);
            if outcome.is_ok() || !removal.is_settling(&surveys) || begun.elapsed() > SETTLE_TIMEOUT {
                return outcome;
            }
            tokio::time::sleep(SURVEY_INTERVAL).await;
        }
    }

    /// Returns a server's survey of a pool. The parts of a server that gives none count as down.
    async fn survey(&self, state: &ClusterState, server: &Name, pool: &Name) -> Option<(Name, Survey)> {
        check_server_alive(state, server).ok()?;
        let client = self.agents.client(state.servers.get(server)?).ok()?;
        let answer: Result<Survey> = tokio::time::timeout(SURVEY_TIMEOUT, client.post(SURVEY_PATH, pool)).await.ok()?;
        let survey = answer.inspect_err(|error| tracing::warn!(%server, %pool, %error, "cannot survey a pool")).ok()?;
        Some((server.clone(), survey))
    }

    /// Asks the servers to check each new directory and each new client. With `claim`, they also claim the directories.
    async fn check_servers(&self, state: &ClusterState, record: &Record, claim: bool) -> Result<Vec<Export>> {
        let Some(source) = record.spec.storage_source() else { return Ok(Vec::new()) };
        let stored = plan::storage::shared::find(state, &record.name);
        let before = stored.and_then(|before| before.spec.storage_source());
        let (known, mut asked) = (before.as_ref().map(Source::directories).unwrap_or_default(), Vec::new());
        for place in source.directories() {
            let check = Check::Directory {
                driver: source.driver(),
                source: record.name.clone(),
                path: place.path.to_owned(),
                port: place.port,
                claim,
                pool: stored.and_then(|stored| membership(stored, place.server)),
            };
            if !known.contains(&place) {
                asked.push(self.check_server(state, place.server, Some(check)));
            }
        }
        if let Source::Share(share) = &source {
            for (server, access) in &share.clients {
                if !matches!(&before, Some(Source::Share(old)) if old.clients.get(server) == Some(access)) {
                    asked.push(self.check_server(state, server, share.is_mounted_on(server).then_some(Check::Client)));
                }
            }
        }
        try_join_all(asked).await
    }

    async fn check_server(&self, state: &ClusterState, server: &Name, check: Option<Check>) -> Result<Export> {
        check_server_alive(state, server)?;
        let spec = &state.servers[server];
        plan::storage::shared::check_directly_reachable(spec)?;
        let Some(check) = check else { return Ok(Export::default()) };
        let answer = self.agents.client(spec)?.post(CHECK_PATH, &check).await;
        answer.map_err(|error| {
            agents::with_server_name(server, Error { message: format!("server {server}: {}", error.message), ..error })
        })
    }
}

/// Returns what a former part on this server must have recorded to return to a pool.
fn membership(record: &Record, server: &Name) -> Option<Membership> {
    let Spec::Pool(pool) = &record.spec else { return None };
    Some(Membership { server: server.clone(), created: record.created, master: pool.master.map(|master| master.part) })
}

/// Stages the shares and pools that a server knows in a newer version than a store that has lost changes. Otherwise the
/// servers would go back to the older one, which hides the files on newer parts and serves those on replaced ones.
pub(crate) fn stage_newer_sources(txn: &mut Transaction, server: &Name, present: &BTreeMap<Name, PresentSource>) -> Result<()> {
    for record in plan::storage::shared::newer_sources(&txn.state(), server, present) {
        let (object, before) = (ObjectRef::new(record.spec.kind(), &record.name), txn.state());
        txn.event(object, EventReason::Restored, format!("has the newer version that {server} knows from lost changes"));
        txn.put(&record)?;
        // The lost changes have restored the pool. Its entry has an older version, which must not be restored a second time.
        if let Some((id, _)) = plan::storage::shared::entry_of(&before, &record.name, record.created) {
            restoration::stage_entry_contents(txn, id)?;
        }
        if record.spec.kind() == Kind::Share && !before.volumes.contains_key(record.name.as_str()) {
            stage_whole_share(txn, &record)?;
        }
    }
    Ok(())
}

/// Stages a share or pool. A new share comes with a volume that covers its whole directory.
fn stage_record(txn: &mut Transaction, record: &Record) -> Result<()> {
    let (kind, name, state) = (record.spec.kind(), &record.name, txn.state());
    let before = plan::storage::shared::find(&state, name);
    if before.is_some_and(|before| before.spec == record.spec) {
        txn.note(format!("{} {name} needs no change", kind.as_str()));
        return Ok(());
    }
    let verb = if before.is_some() { "change" } else { "make" };
    txn.note(format!("{verb} {} {name}", kind.as_str()));
    txn.put(record)?;
    if kind != Kind::Share || before.is_some() {
        return Ok(());
    }
    stage_whole_share(txn, record)
}

fn stage_whole_share(txn: &mut Transaction, record: &Record) -> Result<()> {
    let (kind, name) = (record.spec.kind(), &record.name);
    let storage = Storage { driver: Driver::Nfs, source: Some(name.clone()), ..Storage::default() };
    txn.put(&Volume { name: name.to_string(), created: record.created, storage, epoch: 1, ..Volume::default() })?;
    txn.set_owner(&volume_ref(name.as_str()), &ObjectRef::new(kind, name))
}

/// Stages the deletion of the records of the volumes in a share or pool. Their data stays on its disks, and the
/// trash keeps what a pool needs to use that again.
pub fn stage_delete_volume_records(txn: &mut Transaction, kind: Kind, name: &Name, force: bool) -> Result<()> {
    let state = txn.state();
    for volume in plan::storage::shared::volumes(&state, name) {
        if !force && !volume.storage.is_whole_share(&volume.name) {
            return Err(Error::conflict(format!("{} {name} has the volume {}", kind.as_str(), volume.name))
                .hint("delete its volumes first, or add --force to forget them"));
        }
        txn.delete(volume_key(&volume.name))?;
    }
    if let Some(pool) = state.records.get(Kind::Pool, name).filter(|_| txn.actor().uses_trash(&state)) {
        let definition = plan::storage::trash::pool_definition(&state, pool, txn.now());
        txn.note(format!("keep pool {name} in the trash"));
        return txn.put_at(DefinitionKey::Entry(&entry_id(base::env::seed())).key(), &definition);
    }
    let entries = plan::storage::trash::shared_entries(&state);
    for (id, _, volume) in entries.into_iter().filter(|(_, _, volume)| volume.storage.source.as_ref() == Some(name)) {
        txn.warn(format!(
            "the deleted volume {} leaves the trash, and stays in {name} as the directory .trash-{id}",
            volume.name
        ));
    }
    Ok(())
}
