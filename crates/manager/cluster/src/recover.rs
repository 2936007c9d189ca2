//! Prepares the store from a cluster backup, or from the copy of a surviving manager, for use by a new manager.

pub use crate::replication::shared_keys::import_keys;
use crate::{
    cache::CachedState,
    codec::{encode, store_error},
    leader,
    plans::pieces,
    reserved_names,
};
use admit::Actor;
use api::{
    ClusterState, Error, Kind, Name, Result, Span, Timestamp,
    backup::{PROOF_LABEL, contents::ManagerState},
    cluster::{
        generations::{Term, append_term},
        managers::{MemberRole, Membership},
        server::ServerSpec,
        store_key,
    },
    collections::CollectMap as _,
    image::ImageRecord,
    report::strays::LostIds,
    resource::{Manifest, Record, Spec},
    spec::ContainerSpec,
    stack::directories::{self, DirectoryList},
};
use bytes::Bytes;
use imbl::OrdMap;
pub use plan::backup::{
    advice, choice,
    consolidate::{ServerContents, volume_name},
};
use serde::Serialize;
use std::{
    collections::{BTreeMap, BTreeSet},
    fmt::Display,
    path::Path,
    sync::Arc,
};
use store::{Commit, Entry, Store, embedded::Embedded};
use wire::{encryption::SealKey, identity::Authority};

/// The store key prefixes that are not restored. They refer to things that no backup contains (the event log, pushed image
/// indexes, container transfers and the work of operations), or to join tokens, which may have been used since the backup.
/// Alerts describe the old cluster.
const DROPPED_PREFIXES: [&str; 6] = [
    store_key::ALERTS,
    store_key::WEBHOOKS,
    store_key::REGISTRY_MANIFESTS,
    store_key::TRANSFERS,
    store_key::OPERATIONS,
    store_key::TOKENS,
];
/// How many instance ids a recovered cluster skips, because surviving servers may have instances that were created after the
/// backup.
pub const SKIPPED_IDS: u64 = 1 << 20;
/// The most server numbers that a recovered cluster skips. A number selects a slice of each network, so there are few to spare.
const SKIPPED_SERVERS: u16 = 8;

/// Decodes the records and the encryption keys of a saved store.
pub fn decode(state: &ManagerState) -> Result<(ClusterState, Vec<SealKey>)> {
    let mut cached = CachedState::default();
    let read = cached.apply_changes(state.store.iter().map(|(key, value)| (key.as_str(), Some((value.as_bytes(), 0)))));
    read.map_err(|error| Error::from_chain(Kind::Failed, "the saved state cannot be read", &error))?;
    Ok((cached.state, state.keys.split_whitespace().map(SealKey::from_hex).collect::<Result<_>>()?))
}

/// The contents of a saved store, ready to be adapted and written for a new manager.
pub struct RecoveredStore {
    entries: BTreeMap<String, Bytes>,
    /// The saved cluster state, without the containers and jobs derived from resources. [`Self::write`] stores any changes made
    /// to it.
    pub state: ClusterState,
    /// The cluster's CA.
    pub authority: Authority,
}

impl RecoveredStore {
    /// Decodes a saved store. Fails unless every record can be read, and the CA and the encryption keys for secrets are present.
    pub fn read(state: &ManagerState) -> Result<Self> {
        let (cluster, keys) = decode(state)?;
        reserved_names::check(state.store.iter().map(|(key, value)| (key.as_str(), value.as_bytes())))?;
        if !cluster.keyring.keys.iter().all(|id| keys.iter().any(|key| key.id() == *id)) {
            return Err(Error::failed("the saved state lacks a key of its secrets"));
        }
        let kept = state.store.iter().filter(|(key, _)| !DROPPED_PREFIXES.iter().any(|prefix| key.starts_with(prefix)));
        let entries = kept.map(|(key, value)| (key.clone(), value.clone().into())).collect_map();
        Ok(Self { entries, state: cluster, authority: Authority::from_pem(&state.authority, &state.authority_key)? })
    }

    /// Prepares the saved cluster state for `manager`: drops temporary containers and the images that `parts` lacks, adds the
    /// containers saved in `parts`, and pauses backups, fleets and providers of floating IPs. With `gather`, the manager becomes
    /// the only server. Returns notes for the user.
    pub fn adapt(&mut self, manager: &ServerSpec, parts: &ServerContents, gather: bool) -> Result<Vec<String>> {
        let (before, state) = (self.state.clone(), &mut self.state);
        state.servers.insert(manager.name.clone(), Arc::new(manager.clone()));
        let saved = before.images.values().filter(|image| parts.values().any(|part| part.images.contains(&image.digest)));
        state.images =
            saved.map(|image| (image.name.clone(), ImageRecord { index: None, ..ImageRecord::clone(image) })).collect();
        let lasts = |spec: &ContainerSpec| !spec.remove_on_exit && !spec.template.labels.contains_key(PROOF_LABEL);
        state.containers = before.containers.into_iter().filter(|(_, spec)| lasts(spec)).collect();
        let specs = parts.values().flat_map(|part| &part.workloads).filter_map(|workload| workload.spec.clone());
        state.containers.extend(specs.map(|spec| (spec.name.clone(), spec)));
        let mut notes = if gather { plan::backup::consolidate::consolidate(state, manager, parts)? } else { Vec::new() };
        if !gather {
            plan::storage::volume::pin_saved(state, &manager.name, parts);
        }
        make_only_manager(state, &manager.name);
        if gather {
            notes.extend(self.gather_directories(&manager.name)?);
        }
        notes.extend(self.pause_backups());
        notes.extend(self.pause_fleets());
        notes.extend(self.pause_floating_ips());
        notes.extend(self.keep_dependents());
        Ok(notes)
    }

    /// Makes `home` the recorded server of every stack's bind-mounted directories. Returns notes that ask the user to copy them.
    fn gather_directories(&mut self, home: &Name) -> Result<BTreeSet<String>> {
        let mut notes = BTreeSet::new();
        for (key, value) in &mut self.entries {
            let Some(stack) = key.strip_prefix(directories::KEY_PREFIX) else { continue };
            let mut list: DirectoryList = crate::codec::decode(key, value)?;
            for host in list.directories.iter_mut().filter_map(|directory| directory.host.as_mut()) {
                let (old, path) = (std::mem::replace(&mut host.server, home.clone()), &host.path);
                let note = format!("stack {stack} used {path} on {old}, which is in no backup: copy it to the same path here");
                notes.insert(api::error::sanitise_message(note));
            }
            *value = encode(&list)?;
        }
        Ok(notes)
    }

    /// Keeps the Kubernetes objects that belong to a node or a pod, because the recovery itself removes or replaces those owners.
    fn keep_dependents(&mut self) -> Vec<String> {
        let mut notes = Vec::new();
        for record in self.state.records.clone().all() {
            let Some(manifest) = Manifest::of(record).filter(|manifest| manifest.follows_owners) else { continue };
            let mut owners = manifest.document["metadata"]["ownerReferences"].as_array().into_iter().flatten();
            if owners.any(|owner| owner["apiVersion"] == "v1" && (owner["kind"] == "Node" || owner["kind"] == "Pod")) {
                let kept = Manifest { follows_owners: false, owners_writer: None, ..manifest.clone() };
                self.state.records.insert(Arc::new(Record { spec: kept.into(), ..Record::clone(record) }));
                notes.push(format!("manifest {} is no longer deleted with its node or pod", record.name));
            }
        }
        notes
    }

    /// Pauses all backups. A trial recovery must not write to the repositories of the real cluster or expire its restore points.
    fn pause_backups(&mut self) -> Vec<String> {
        let mut notes = Vec::new();
        for mut record in self.state.records.clone().all().map(|record| Record::clone(record)) {
            if let Spec::Backup(backup) = &mut record.spec
                && !std::mem::replace(&mut backup.paused, true)
            {
                let name = &record.name;
                notes.push(format!("backup {name} is paused, to resume it: roost backup set {name} --resume"));
                self.state.records.insert(Arc::new(record));
            }
        }
        notes
    }

    /// Pauses all fleets. A trial recovery must not delete the machines of the real cluster, or create more.
    fn pause_fleets(&mut self) -> Vec<String> {
        let mut notes = Vec::new();
        for (name, mut fleet) in self.state.fleets.clone() {
            Arc::make_mut(&mut fleet).spec.paused = true;
            if let Some(record) = self.state.records.get(api::resource::Kind::Fleet, &name).cloned() {
                self.state.records.insert(Arc::new(Record { spec: fleet.spec.clone().into(), ..Record::clone(&record) }));
                notes.push(format!("fleet {name} is paused, to resume it: roost fleet set {name} --resume"));
            }
            self.state.fleets.insert(name, fleet);
        }
        notes
    }

    /// Pauses the floating IPs that have a provider. A trial recovery must not take the addresses of the real cluster.
    fn pause_floating_ips(&mut self) -> Vec<String> {
        let (mut notes, before) = (Vec::new(), self.state.records.clone());
        for known in before.without_manifests() {
            let mut record = Record::clone(known);
            let Some(vip) = record.spec.floating_ip_mut().filter(|vip| vip.provider.is_some()) else { continue };
            vip.paused = true;
            notes.push(format!("the floating IP {} is paused, to resume it: roost vip resume {}", vip.address, known.name));
            self.state.records.insert(Arc::new(record));
        }
        notes
    }

    fn replace<K: Ord + Display, T: Serialize>(&mut self, prefix: &str, all: &OrdMap<K, T>) -> Result<()> {
        self.entries.retain(|key, _| !key.starts_with(prefix));
        all.iter().try_for_each(|(name, value)| self.put(format!("{prefix}{name}"), value))
    }

    fn replace_job_plans(&mut self) -> Result<()> {
        self.entries.retain(|key, _| !pieces::is_plan_key(key));
        for (name, plan) in &self.state.job_plans {
            let writes = pieces::writes(name, None, Some(plan))?;
            self.entries.extend(writes.into_iter().filter_map(|(key, value)| Some((key, value?))));
        }
        Ok(())
    }

    fn put(&mut self, key: String, value: &impl Serialize) -> Result<()> {
        self.entries.insert(key, encode(value)?);
        Ok(())
    }

    /// Writes the recovered state into a new store in `file`. `age` is the age of the restore point.
    ///
    /// Watchers may hold any revision of the lost store, including those after the backup, which the backup cannot know. The new
    /// store's revisions therefore start at the current time in milliseconds. That is above those of every earlier store, even a
    /// recovered one, because no cluster sustains a thousand commits a second.
    pub async fn write(mut self, file: &Path, age: Span) -> Result<()> {
        let opened = Embedded::open_after(file, base::env::now_millis());
        let store = opened.map_err(|error| Error::from_chain(Kind::Failed, "the cluster's store cannot be made", &error))?;
        let state = self.state.clone();
        self.replace(store_key::SERVERS, &state.servers)?;
        if self.entries.contains_key(store_key::MEMBERSHIP) {
            self.put(store_key::MEMBERSHIP.to_owned(), &state.membership)?;
        }
        self.replace(store_key::IMAGES, &state.images)?;
        self.replace(store_key::CONTAINERS, &state.containers)?;
        self.replace(store_key::CONTAINER_PLANS, &state.container_plans)?;
        self.replace(store_key::JOBS, &state.jobs)?;
        self.replace_job_plans()?;
        // A backup has no binaries.
        self.entries.remove(store_key::UPGRADE);
        self.put(store_key::FORMAT.to_owned(), &api::FORMAT_VERSION)?;
        self.replace(store_key::VOLUMES, &state.volumes)?;
        self.entries.retain(|key, _| !key.starts_with(store_key::RESOURCES));
        self.replace(store_key::APPS, &state.apps)?;
        self.replace(store_key::FLEETS, &state.fleets)?;
        state.records.all().try_for_each(|record| self.put(store_key::for_resource(record.spec.kind(), &record.name), record))?;
        skip_counters(&state, &mut self.entries)?;
        if let Some(record) = self.entries.get_mut(store_key::LEADER) {
            *record = leader::skip_epochs(record, age)?;
        }
        // The change feed starts at this key's revision, and a backup in format 1 lacks the key.
        self.put(store_key::LAST_CHANGE.to_owned(), &Actor::system("recovery").to_string())?;
        commit(&store, self.entries).await
    }
}

/// Writes the copy of a surviving manager into the empty store `target`, with that server as the only manager.
pub async fn from_survivor(entries: Vec<Entry>, own: &Name, target: &dyn Store) -> Result<()> {
    let mut cached = CachedState::default();
    cached.apply_changes(entries.iter().map(|entry| (entry.key.as_str(), Some((&entry.value[..], 0)))))?;
    let mut state = cached.state;
    if !state.servers.contains_key(own) {
        return Err(Error::conflict(format!("the copy of the store has no server {own}")));
    }
    make_only_manager(&mut state, own);
    let dropped = [store_key::TOKENS, store_key::LEADER_HEARTBEAT, store_key::SHARED_KEYS];
    let kept = entries.into_iter().filter(|entry| !dropped.iter().any(|prefix| entry.key.starts_with(prefix)));
    let mut entries: BTreeMap<_, _> = kept.map(|entry| (entry.key, entry.value)).collect_map();
    for (name, server) in &state.servers {
        entries.insert(store_key::for_name(store_key::SERVERS, name), encode(server)?);
    }
    entries.insert(store_key::MEMBERSHIP.to_owned(), encode(&state.membership)?);
    skip_counters(&state, &mut entries)?;
    if let Some(record) = entries.get_mut(store_key::LEADER) {
        *record = leader::skip_epochs(record, Span::millis(0))?;
    }
    commit(target, entries).await
}

/// Skips the instance ids and server numbers that the lost changes may have used, and records those ids and the recovery.
fn skip_counters(state: &ClusterState, entries: &mut BTreeMap<String, Bytes>) -> Result<()> {
    let (mut lost, next_instance) = (LostIds::clone(&state.lost_ids), state.next_instance + SKIPPED_IDS);
    lost.skipped.push(state.next_instance..next_instance);
    entries.insert(store_key::LOST_IDS.to_owned(), encode(&lost)?);
    entries.insert(store_key::NEXT_INSTANCE.to_owned(), encode(&next_instance)?);
    if let Some(next) = entries.get(store_key::NEXT_SERVER).and_then(|value| serde_json::from_slice::<u16>(value).ok()) {
        entries.insert(store_key::NEXT_SERVER.to_owned(), encode(&next_server(state, next))?);
    }
    let stored = entries.get(store_key::TERMS).map(|value| crate::codec::decode(store_key::TERMS, value)).transpose()?;
    let (mut terms, recovered): (Vec<Term>, _) = (stored.unwrap_or_default(), Some(Timestamp(base::env::now_millis())));
    append_term(&mut terms, Term { id: base::env::seed(), first_instance: state.next_instance, recovered, ..Term::default() });
    entries.insert(store_key::TERMS.to_owned(), encode(&terms)?);
    Ok(())
}

/// Returns the next server number after a recovery. At least half of each network's unused slices remain.
pub fn next_server(state: &ClusterState, next: u16) -> u16 {
    let fits = |number: u16| {
        state.records.all().all(|record| match &record.spec {
            Spec::Network(network) => network.server_subnet(next).is_none() || network.server_subnet(number).is_some(),
            _ => true,
        })
    };
    next + (1..=SKIPPED_SERVERS).rev().find(|gap| next.checked_add(2 * gap).is_some_and(fits)).unwrap_or(0)
}

/// Demotes all other members, and starts a new incarnation of the store.
fn make_only_manager(state: &mut ClusterState, own: &Name) {
    let Membership { incarnation, members, mut retiring, rotation, .. } = Membership::clone(&state.membership);
    if members.is_empty() {
        return;
    }
    retiring.extend(members.into_keys());
    retiring.retain(|name| name != own && state.servers.contains_key(name));
    for name in retiring.iter().chain([own]) {
        if let Some(server) = state.servers.get_mut(name) {
            Arc::make_mut(server).manager = name == own;
        }
    }
    let members = [(own.clone(), MemberRole::Manager)].into();
    state.membership = Arc::new(Membership { incarnation: incarnation + 1, members, retiring, failure: None, rotation });
}

async fn commit(store: &dyn Store, entries: BTreeMap<String, Bytes>) -> Result<()> {
    let (mut commit, mut bytes) = (Commit::new(), 0);
    for (key, value) in entries {
        if commit.writes.len() == store::MAX_WRITES || bytes > store::MAX_COMMIT_BYTES / 2 {
            store.commit(commit).await.map_err(store_error)?;
            (commit, bytes) = (Commit::new(), 0);
        }
        bytes += key.len() + value.len();
        commit = commit.put(key, value);
    }
    store.commit(commit).await.map(drop).map_err(store_error)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Cluster, sample};
    use api::{
        Reason,
        object::{ObjectKind, ObjectMeta, ObjectRef},
    };
    use base::supervise::Scope;
    use store::Revision;

    /// Makes this many commits, and returns their revisions.
    async fn change(cluster: &Cluster, count: u32) -> Vec<Revision> {
        let (job, mut revisions) = (ObjectRef::new(ObjectKind::Job, "web"), Vec::new());
        for round in 0..count {
            let edit = |metadata: &mut ObjectMeta| drop(metadata.annotations.insert("round".to_owned(), round.to_string()));
            revisions.push(cluster.transact(&Actor::ROOT, false, |txn| txn.edit_metadata(&job, edit)).await.unwrap().revision);
        }
        revisions
    }

    async fn back_up(store: &dyn Store) -> ManagerState {
        let (authority, (_, entries)) = (Authority::create("lab").unwrap(), store.read("").await.unwrap());
        ManagerState {
            store: entries.into_iter().map(|entry| (entry.key, String::from_utf8(entry.value.into()).unwrap())).collect(),
            keys: String::new(),
            authority: authority.certificate_pem().to_owned(),
            authority_key: authority.key_pem(),
        }
    }

    #[tokio::test]
    async fn plans_are_recovered_from_backups_before_and_after_their_migration() {
        let (lost, directory, scope) = (sample::store().await, tempfile::tempdir().unwrap(), Scope::new());
        let whole = back_up(&*lost).await;
        let plans = sample::open(lost.clone(), &scope).await.state().job_plans;
        assert_eq!(plans["web"].placements.len(), 2);
        for (name, backup) in [("whole", whole), ("pieces", back_up(&*lost).await)] {
            let file = directory.path().join(name);
            RecoveredStore::read(&backup).unwrap().write(&file, Span(0)).await.unwrap();
            assert_eq!(sample::open(Arc::new(Embedded::open(&file).unwrap()), &scope).await.state().job_plans, plans);
        }
    }

    #[tokio::test]
    async fn the_directories_of_stacks_follow_their_jobs_to_the_only_server() {
        let (mut backup, directory, scope) = (back_up(&*sample::store().await).await, tempfile::tempdir().unwrap(), Scope::new());
        let list = r#"{"directories": [{"path": "uploads", "host": {"server": "s2", "path": "/srv/uploads"}}, {"path": "db"}]}"#;
        backup.store.insert(format!("{}notes", directories::KEY_PREFIX), list.to_owned());
        for (gather, expected) in [(true, "s1"), (false, "s2")] {
            let (mut recovered, file) = (RecoveredStore::read(&backup).unwrap(), directory.path().join(expected));
            let manager = ServerSpec::clone(&recovered.state.servers["s1"]);
            let notes = recovered.adapt(&manager, &ServerContents::default(), gather).unwrap();
            assert_eq!(notes.iter().any(|note| note.starts_with("stack notes used /srv/uploads on s2")), gather, "{notes:?}");
            recovered.write(&file, Span(0)).await.unwrap();
            let cached = sample::open(Arc::new(Embedded::open(&file).unwrap()), &scope).await.cached();
            let hosts = cached.stack_directories["notes"].directories.iter().map(|one| Some(one.host.as_ref()?.server.as_str()));
            assert_eq!(hosts.collect::<Vec<_>>(), [Some(expected), None]);
        }
    }

    #[tokio::test]
    async fn a_job_does_not_start_without_a_volume_that_the_backup_has_skipped() {
        use api::{backup::contents, volume::anonymous::Slot};
        let (backup, item) =
            (back_up(&*sample::store().await).await, contents::volume(&Slot { job: "web", number: 1 }.volume("/data")));
        for is_skipped in [false, true] {
            let mut recovered = RecoveredStore::read(&backup).unwrap();
            let part =
                contents::Contents { skipped: is_skipped.then(|| item.clone()).into_iter().collect(), ..Default::default() };
            let parts: ServerContents = recovered.state.servers.keys().map(|server| (server.clone(), part.clone())).collect();
            let manager = ServerSpec::clone(&recovered.state.servers["s1"]);
            let notes = recovered.adapt(&manager, &parts, true).unwrap();
            assert_eq!(recovered.state.jobs["web"].count == 0, is_skipped, "{notes:?}");
        }
    }

    #[tokio::test]
    async fn a_recovered_fleet_is_paused() {
        use api::resource::{Fleet, fleet::FleetState};
        let (lost, directory, scope) = (sample::store().await, tempfile::tempdir().unwrap(), Scope::new());
        let (mut recovered, file) = (RecoveredStore::read(&back_up(&*lost).await).unwrap(), directory.path().join("store"));
        let (name, spec, now) = ("burst".parse::<api::Name>().unwrap(), Fleet::new("cloud", 1, 2), api::Timestamp(1));
        recovered.state.fleets.insert(name.clone(), Arc::new(FleetState::new(spec.clone(), Default::default())));
        let record = Record {
            name: name.clone(),
            generation: 1,
            created: now,
            changed: now,
            spec: spec.into(),
            image_changed: None,
            history: Vec::new(),
        };
        recovered.state.records.insert(Arc::new(record));
        let manager = ServerSpec::clone(&recovered.state.servers["s1"]);
        let notes = recovered.adapt(&manager, &ServerContents::default(), false).unwrap();
        assert_eq!(notes, ["fleet burst is paused, to resume it: roost fleet set burst --resume"]);
        recovered.write(&file, Span(0)).await.unwrap();
        let state = sample::open(Arc::new(Embedded::open(&file).unwrap()), &scope).await.state();
        let stored = &state.records.get(api::resource::Kind::Fleet, &name).unwrap().spec;
        assert!(state.fleets["burst"].spec.paused && matches!(stored, Spec::Fleet(fleet) if fleet.paused));
    }

    #[tokio::test]
    async fn every_revision_from_before_a_recovery_is_too_old() {
        let (lost, directory, scope) = (sample::store().await, tempfile::tempdir().unwrap(), Scope::new());
        let backup = back_up(&*lost).await;
        let mut earlier = change(&sample::open(lost, &scope).await, 5).await;
        // The second recovery uses the same backup, and must also avoid the revisions of the first.
        for name in ["first", "second"] {
            let file = directory.path().join(name);
            RecoveredStore::read(&backup).unwrap().write(&file, Span(0)).await.unwrap();
            let cluster = sample::open(Arc::new(Embedded::open(&file).unwrap()), &scope).await;
            let own = change(&cluster, 10).await;
            for revision in &earlier {
                let error = cluster.feed().after(*revision).unwrap_err();
                assert!(error.reason == Some(Reason::RevisionTooOld) && error.message.contains("too old"), "{error:?}");
            }
            assert_eq!(cluster.feed().after(own[0]).unwrap().0.len(), 9);
            earlier.extend(own);
            tokio::time::sleep(std::time::Duration::from_millis(50)).await;
        }
    }
}
