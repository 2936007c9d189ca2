//! Gives a claim its volume: a new one, or that of a PersistentVolume.

use super::{jobs::stage_jobs, volume_id};
use crate::kubernetes::manifests::stored::{ManifestId, set};
use api::{
    ClusterState, Error, Result, Span, Timestamp,
    cluster::event::EventReason,
    object::{ObjectKind, ObjectRef},
    project::local_name,
    resource::Manifest,
    volume::{Driver, Storage, Volume, external, request::NewVolume},
};
use cluster::Transaction;
use kubemap::{
    claims::{self, Backing, Binding, Claim, PersistentVolume, Supply},
    compile::Compiled,
    status::{self, Snapshot},
};
use kubeobject::Kind;
use serde_json::{Value, json};
use std::sync::Arc;

/// How long a claim of an unknown class waits for a StorageClass or a PersistentVolume that comes later in the same file.
const CLASS_GRACE: Span = Span::seconds(3);
/// The annotation on a PersistentVolume whose `claimRef` the cluster has set.
pub const BOUND_BY_CONTROLLER: &str = "pv.kubernetes.io/bound-by-controller";

/// A claim that has no volume yet.
pub struct Unbound {
    pub spec: Value,
    /// The supply when the claim was compiled.
    pub supply: Supply,
    /// The end of [`CLASS_GRACE`].
    pub grace_end: Timestamp,
}

/// Returns the storage of a volume in the share or pool with this name.
pub fn pool_storage(state: &ClusterState, name: &str) -> Option<Storage> {
    let record = plan::storage::shared::find(state, &name.parse().ok()?)?;
    let driver = record.spec.storage_source()?.driver();
    Some(Storage { driver, source: Some(record.name.clone()), mode: Some(0o777), ..Storage::default() })
}

/// Returns the name for a new volume of a claim. A PersistentVolume may still have that of an earlier claim with this name.
fn free_volume_name(snapshot: Snapshot<'_>, own: &str) -> String {
    if PersistentVolume::with_volume(snapshot, own).is_none() {
        return own.to_owned();
    }
    let mut names = (2..u32::MAX).map(|number| format!("{own}.{number}"));
    let is_free = |name: &String| admit::volume::views_named(snapshot.state, name).is_empty();
    names.find(|name| is_free(name) && PersistentVolume::with_volume(snapshot, name).is_none()).unwrap_or_default()
}

/// Completes the volume of a compiled claim, or removes it if Roost keeps no settings for it.
pub fn prepare_claim(state: &ClusterState, id: &ManifestId, document: &Value, compiled: &mut Compiled) -> Option<Unbound> {
    let (snapshot, mut volume) = (id.snapshot(state), compiled.volume.take()?);
    let size = volume.storage.size.unwrap_or_default();
    if let Some(claim) = Claim::find(snapshot, &id.name).filter(|claim| claim.is_bound) {
        let is_external = state.volumes.get(&claim.volume).is_some_and(|record| record.external.is_some());
        let storage = admit::volume::storage_for(state, &claim.volume, size);
        compiled.volume =
            (!is_external && !claim.has_slot_volume()).then_some(NewVolume { name: claim.volume, storage, ..volume });
        return None;
    }
    let (spec, created) = (document["spec"].clone(), id.stored(state).map_or(snapshot.now, |record| record.created));
    let supply = claims::supply(snapshot, &id.name, &spec);
    volume.name = free_volume_name(snapshot, &volume.name);
    volume.storage = admit::volume::storage_for(state, &volume.name, size);
    if let Some(storage) = if let Supply::Pool(name) = &supply { pool_storage(state, name) } else { None } {
        volume.storage = Storage { size: volume.storage.size.filter(|_| storage.driver.capabilities().quota), ..storage };
    }
    compiled.volume = Some(volume);
    Some(Unbound { spec, supply, grace_end: created.after(CLASS_GRACE) })
}

/// Makes a compiled workload mount the volumes that its claims are bound to.
pub fn substitute_volumes(snapshot: Snapshot<'_>, compiled: &mut Compiled) {
    let claims = compiled.needs.iter().filter(|(kind, _)| *kind == Kind::PersistentVolumeClaim);
    let renamed: Vec<_> =
        claims.filter_map(|(_, name)| Some((claims::own_volume(snapshot, name)?, Claim::find(snapshot, name)?.volume))).collect();
    let containers = compiled.job.iter_mut().flat_map(|job| &mut job.definition.template.containers);
    for mount in containers.flat_map(|container| &mut container.mounts) {
        if let Some((_, bound)) = renamed.iter().find(|(own, _)| *own == mount.source) {
            mount.source.clone_from(bound);
        }
    }
}

/// Binds a waiting claim to the PersistentVolume that suits it, if there is one.
pub fn stage_binding(txn: &mut Transaction, id: &ManifestId) -> Result<()> {
    let state = txn.state();
    let snapshot = id.snapshot(&state);
    let claim = Claim::find(snapshot, &id.name).filter(|claim| !claim.is_bound);
    let Some((chosen, claim)) = claim.and_then(|claim| Some((claims::choose_volume(snapshot, &claim)?, claim))) else {
        return Ok(());
    };
    let name = match chosen.backing() {
        Backing::Volume(name) => name,
        Backing::Directory(directory) => {
            let name = free_volume_name(snapshot, &claim.volume);
            if !admit::volume::views_named(&state, &name).is_empty() {
                return Err(Error::conflict(format!("volume {name} exists already")));
            }
            let storage = Storage { driver: Driver::External, source: Some(external::source_name(&name)?), ..Storage::default() };
            let external = Some(Box::new(directory));
            txn.put(&Volume { name: name.clone(), created: txn.now(), storage, epoch: 1, external, ..Volume::default() })?;
            name
        }
        Backing::Unknown => return Ok(()),
    };
    let volume = volume_id(chosen.name())?;
    let (Some((record, waiting)), Some(offered)) = (id.stored(&state).zip(id.manifest(&state)), volume.manifest(&state)) else {
        return Ok(());
    };
    id.stage(txn, Manifest { waiting: None, ..waiting.clone() })?;
    let binding = Binding { volume: local_name(&name).to_owned(), persistent_volume: Some(volume.name.clone()) };
    txn.edit_metadata(&id.object(), |metadata| binding.mark(metadata))?;
    if txn.state().volumes.contains_key(&name) {
        txn.set_owner(&ObjectRef::new(ObjectKind::Volume, &name), &id.object())?;
    }
    let mut document = Value::clone(&offered.document);
    if document["spec"]["claimRef"].is_null() {
        set(&mut document, &["metadata", "annotations", BOUND_BY_CONTROLLER], json!("yes"));
    }
    let uid = status::current(snapshot, record)["metadata"]["uid"].as_str().unwrap_or_default().parse()?;
    set(&mut document, &["spec", "claimRef"], claims::reference(snapshot.namespace, &id.name, uid));
    volume.stage(txn, Manifest { document: Arc::new(document), ..offered.clone() })?;
    txn.event(id.object(), EventReason::Changed, format!("bound to the PersistentVolume {}", volume.name));
    stage_jobs(txn, id.project())
}
