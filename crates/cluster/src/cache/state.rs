//! The manager's in-memory cache of the store, which holds the cluster state and the revision of each key. Only this module
//! modifies them.

use crate::tokens::record::{BearerRecord, RegistryToken};
use api::{
    ClusterState, Name,
    assignment::NameTable,
    cluster::{
        server::{Liveness, ServerSpec},
        store_key,
    },
    image::registry::{ManifestRecord, RegistrySettings},
    report::{HeldPort, Report},
    resource::{Kind, Records, frontend::https::Issued},
};
use imbl::OrdMap;
use serde::de::DeserializeOwned;
use std::sync::{Arc, OnceLock};
use tokio::sync::watch;

/// The error for a stored value that cannot be deserialised.
#[derive(Debug, thiserror::Error)]
#[error("the value of key {key} is not in the format that this version writes")]
pub struct DecodeError {
    key: String,
    source: serde_json::Error,
}

/// The cached contents of the store: the cluster state, the records that only the manager needs, and the key revisions that guard
/// commits. Cheap to clone.
#[derive(Clone, Default)]
pub struct CachedState {
    /// The cluster state, which is the planner's input.
    pub state: ClusterState,
    /// The revision of each key's last change. Commit guards are built from these.
    pub revisions: OrdMap<String, u64>,
    /// The number that the next server to join will get.
    pub next_server: u16,
    /// The serialised records of join tokens, by store key.
    pub tokens: OrdMap<String, Arc<[u8]>>,
    /// A counter of the changes to this process's cache. A later state has a greater number.
    pub sequence: u64,
    /// The manifests pushed to the registry, keyed by `repository@digest`.
    pub manifests: OrdMap<String, Arc<ManifestRecord>>,
    /// Registry tokens by hash.
    pub registry_tokens: OrdMap<String, Arc<RegistryToken>>,
    /// API tokens by hash.
    pub api_tokens: OrdMap<String, Arc<BearerRecord>>,
    /// The registry's settings, which determine the access allowed without a token.
    pub registry: RegistrySettings,
    /// The most recently finished transfers, by id.
    pub ended_transfers: OrdMap<String, Arc<api::cluster::transfer::TransferView>>,
    /// The status of each backup, by name.
    pub backups: OrdMap<String, Arc<api::backup::Status>>,
    /// The snapshot schedules, by container name.
    pub schedules: OrdMap<Name, Arc<api::volume::request::ContainerSchedule>>,
    names: Arc<OnceLock<Arc<NameTable>>>,
    expanded: ExpansionInputs,
}

/// The inputs from which resources were last expanded into containers and jobs. Expansion runs again only when they change.
#[derive(Clone, Default)]
struct ExpansionInputs {
    records: Records,
    servers: OrdMap<Name, Arc<ServerSpec>>,
    issued: OrdMap<String, Arc<Issued>>,
    followed: Arc<plan::ExpansionInputs>,
}

impl ExpansionInputs {
    fn from_state(state: &ClusterState) -> Self {
        let ClusterState { records, servers, issued, .. } = state;
        Self {
            records: records.clone(),
            servers: servers.clone(),
            issued: issued.clone(),
            followed: plan::expansion_inputs(state).into(),
        }
    }

    fn is_same(&self, other: &Self) -> bool {
        let is_stored_same =
            self.records.is_same(&other.records) && self.servers.ptr_eq(&other.servers) && self.issued.ptr_eq(&other.issued);
        is_stored_same && self.followed == other.followed
    }
}

impl CachedState {
    /// Returns the DNS name table for this state. It is computed on first use and then cached.
    pub fn names(&self) -> Arc<NameTable> {
        Arc::clone(self.names.get_or_init(|| Arc::new(plan::name_table(&self.state))))
    }

    fn mark_changed(&mut self) {
        let now = ExpansionInputs::from_state(&self.state);
        if !now.is_same(&self.expanded) {
            plan::expand(&mut self.state);
            self.expanded = now;
        }
        self.names = Arc::default();
        self.sequence += 1;
    }

    /// Returns a commit guard that fails if the key has changed since this state.
    pub fn guard_unchanged(&self, key: &str) -> store::Guard {
        store::Guard::Unchanged { key: key.to_owned(), revision: self.revisions.get(key).copied().unwrap_or(0) }
    }

    /// Whether a write has no effect, because it deletes a key that does not exist.
    pub fn is_noop(&self, write: &store::Write) -> bool {
        matches!(write, store::Write::Delete { key } if !self.revisions.contains_key(key))
    }

    /// Applies one change from the store. `value` is the key's new value and revision, or `None` if the key was deleted.
    pub fn apply_change(&mut self, key: &str, value: Option<(&[u8], u64)>) -> Result<(), DecodeError> {
        match value {
            Some((_, revision)) => self.revisions.insert(key.to_owned(), revision),
            None => self.revisions.remove(key),
        };
        self.apply_value(key, value.map(|(bytes, _)| bytes))
    }

    fn apply_value(&mut self, key: &str, value: Option<&[u8]>) -> Result<(), DecodeError> {
        let s = &mut self.state;
        if let Some(name) = key.strip_prefix(store_key::JOB_PLANS) {
            return set_by_name(&mut s.job_plans, key, name, value);
        } else if let Some(name) = key.strip_prefix(store_key::CONTAINER_PLANS) {
            return set_by_name(&mut s.container_plans, key, name, value);
        } else if let Some(name) = key.strip_prefix(store_key::JOBS) {
            return set_by_name(&mut s.jobs, key, name, value);
        } else if let Some(name) = key.strip_prefix(store_key::DELETED_JOBS) {
            return set_by_name(&mut s.deleted_jobs, key, name, value);
        } else if let Some(name) = key.strip_prefix(store_key::CONTAINERS) {
            return set_by_name(&mut s.containers, key, name, value);
        } else if let Some(name) = key.strip_prefix(store_key::SERVERS) {
            return set_by_name(&mut s.servers, key, name, value);
        } else if let Some(name) = key.strip_prefix(store_key::IMAGES) {
            set_by_string(&mut s.images, key, name, value)?;
        } else if let Some(name) = key.strip_prefix(store_key::APPS) {
            return set_by_name(&mut s.apps, key, name, value);
        } else if let Some(name) = key.strip_prefix(store_key::SCHEDULES) {
            return set_by_name(&mut self.schedules, key, name, value);
        } else if let Some(name) = key.strip_prefix(store_key::VOLUMES) {
            set_by_string(&mut s.volumes, key, name, value)?;
        } else if let Some(id) = key.strip_prefix(store_key::TRANSFERS) {
            set_by_string(&mut s.transfers, key, id, value)?;
        } else if let Some(id) = key.strip_prefix(store_key::ENDED_TRANSFERS) {
            set_by_string(&mut self.ended_transfers, key, id, value)?;
        } else if let Some(place) = key.strip_prefix(store_key::RESOURCES) {
            set_record(&mut s.records, key, place, value)?;
        } else if let Some(host) = key.strip_prefix(store_key::ISSUED) {
            set_by_string(&mut s.issued, key, host, value)?;
        } else if key.starts_with(store_key::TOKENS) {
            match value {
                Some(bytes) => self.tokens.insert(key.to_owned(), bytes.into()),
                None => self.tokens.remove(key),
            };
        } else if let Some(name) = key.strip_prefix(store_key::REGISTRY_MANIFESTS) {
            set_by_string(&mut self.manifests, key, name, value)?;
        } else if let Some(hash) = key.strip_prefix(store_key::REGISTRY_TOKENS) {
            set_by_string(&mut self.registry_tokens, key, hash, value)?;
        } else if let Some(hash) = key.strip_prefix(store_key::API_TOKENS) {
            set_by_string(&mut self.api_tokens, key, hash, value)?;
        } else if let Some(name) = key.strip_prefix(api::backup::KEY_PREFIX) {
            set_by_string(&mut self.backups, key, name, value)?;
        } else if key == store_key::REGISTRY_SETTINGS {
            self.registry = value.map(|bytes| decode(key, bytes)).transpose()?.unwrap_or_default();
        } else if key == store_key::KEYRING {
            s.keyring = value.map(|bytes| decode(key, bytes)).transpose()?.unwrap_or_default();
        } else if key == store_key::NEXT_SERVER {
            self.next_server = value.map(|bytes| decode(key, bytes)).transpose()?.unwrap_or(1);
        } else if key == store_key::CLUSTER {
            s.cluster = value.map(|bytes| decode(key, bytes)).transpose()?.map(Arc::new);
        } else if key == store_key::NEXT_INSTANCE {
            s.next_instance = value.map(|bytes| decode(key, bytes)).transpose()?.unwrap_or(0);
        }
        Ok(())
    }
}

fn set_by_name<T: DeserializeOwned>(
    map: &mut OrdMap<Name, Arc<T>>,
    key: &str,
    name: &str,
    value: Option<&[u8]>,
) -> Result<(), DecodeError> {
    let name: Name = decode(key, serde_json::Value::from(name).to_string().as_bytes())?;
    match value {
        Some(bytes) => map.insert(name, Arc::new(decode(key, bytes)?)),
        None => map.remove(&name),
    };
    Ok(())
}

fn set_record(records: &mut Records, key: &str, kind_and_name: &str, value: Option<&[u8]>) -> Result<(), DecodeError> {
    if let Some(bytes) = value {
        records.insert(Arc::new(decode(key, bytes)?));
    } else if let Some((word, name)) = kind_and_name.split_once('/')
        && let Some(kind) = Kind::ALL.iter().find(|kind| kind.as_str() == word)
    {
        records.remove(*kind, &decode(key, serde_json::Value::from(name).to_string().as_bytes())?);
    }
    Ok(())
}

fn set_by_string<T: DeserializeOwned>(
    map: &mut OrdMap<String, Arc<T>>,
    key: &str,
    name: &str,
    value: Option<&[u8]>,
) -> Result<(), DecodeError> {
    match value {
        Some(bytes) => map.insert(name.to_owned(), Arc::new(decode(key, bytes)?)),
        None => map.remove(name),
    };
    Ok(())
}

/// Deserialises a stored value. `key` is used only in the error.
pub fn decode<T: DeserializeOwned>(key: &str, bytes: &[u8]) -> Result<T, DecodeError> {
    serde_json::from_slice(bytes).map_err(|source| DecodeError { key: key.to_owned(), source })
}

/// Whether a new report differs from the known one at most in the server's resource usage. Such a report is cached without waking
/// any subscriber.
fn differs_only_in_usage(known: &Report, fresh: &Report) -> bool {
    let Report { server: _, generation, applied, instances, images, usage, problems, ports, keys, shared } = fresh;
    (known.generation, known.applied) == (*generation, *applied)
        && known.usage.volumes == usage.volumes
        && known.instances == *instances
        && known.images == *images
        && known.problems == *problems
        && known.ports == *ports
        && known.keys == *keys
        && known.shared == *shared
}

/// The shared, watchable holder of the current [`CachedState`]. All changes to the cached state go through it.
pub struct StateCache(watch::Sender<CachedState>);

impl Default for StateCache {
    fn default() -> Self {
        Self(watch::Sender::new(CachedState::default()))
    }
}

impl StateCache {
    /// Returns a copy of the current state, which later changes do not affect.
    pub fn current(&self) -> CachedState {
        self.0.borrow().clone()
    }

    /// Returns a receiver that is notified whenever the state changes.
    pub fn subscribe(&self) -> watch::Receiver<CachedState> {
        self.0.subscribe()
    }

    /// Modifies the cached state, refreshes the data derived from it, and returns the closure's result. This always wakes every
    /// subscriber, including the stream of every agent.
    pub fn update<T>(&self, change: impl FnOnce(&mut CachedState) -> T) -> T {
        let mut out = None;
        self.0.send_modify(|cached| {
            out = Some(change(cached));
            cached.mark_changed();
        });
        match out {
            Some(out) => out,
            None => unreachable!("send_modify always calls its closure"),
        }
    }

    /// Caches a server's report. Returns `None`, and wakes no subscriber, if nothing but resource usage has changed. Otherwise
    /// returns `Some` of the server's previous report, if it had one.
    pub fn set_report(&self, report: Report) -> Option<Option<Arc<Report>>> {
        let mut previous = None;
        self.0.send_if_modified(|cached| {
            if let Some(known) =
                cached.state.reports.get_mut(&report.server).filter(|known| differs_only_in_usage(known, &report))
            {
                if known.usage != report.usage {
                    Arc::make_mut(known).usage = report.usage;
                }
                return false;
            }
            previous = Some(cached.state.record_report(Arc::new(report)));
            cached.mark_changed();
            true
        });
        previous
    }

    /// Updates a server's cached report with the host ports in use, which were fetched from its agent after that report.
    pub fn set_ports(&self, server: &Name, ports: Vec<HeldPort>) {
        self.0.send_if_modified(|cached| {
            let Some(report) = cached.state.reports.get_mut(server).filter(|report| report.ports != ports) else {
                return false;
            };
            Arc::make_mut(report).ports = ports;
            cached.mark_changed();
            true
        });
    }

    /// Sets a server's liveness, and returns whether it changed.
    pub fn set_liveness(&self, server: &Name, liveness: Liveness) -> bool {
        self.0.send_if_modified(|cached| {
            let changed = cached.state.liveness.get(server) != Some(&liveness);
            if changed {
                cached.state.liveness.insert(server.clone(), liveness);
                if liveness == Liveness::Lost {
                    cached.state.strays.insert(server.clone());
                }
                cached.mark_changed();
            }
            changed
        })
    }

    /// Waits until the cache has applied the store's changes up to `revision`.
    pub async fn wait_for_revision(&self, revision: u64) {
        let mut listen = self.subscribe();
        let _ = listen.wait_for(|cached| cached.state.revision >= revision).await;
    }
}
