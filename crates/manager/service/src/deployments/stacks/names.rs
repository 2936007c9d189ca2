//! Reserves the names of a stack's objects for the Compose project and the keys that they stand for.

use super::{Stacks, export};
use crate::state::objects::visibility::may_see;
use admit::{Actor, Verb};
use api::{
    ClusterState, Error, Name, Result,
    object::{ObjectKind, ObjectRef},
    project::{ProjectScope, local_name},
    resource::Kind,
    stack::names::{KEY_PREFIX, PROJECT_LABEL, SERVICE_LABEL, StackNames, StackNamesView},
    view::{ChangeSummary, VolumeView},
    volume::anonymous::Slot,
};
use cluster::{CachedState, Transaction};
use std::collections::{BTreeMap, BTreeSet};

/// The maximum size of the names in one record, in bytes.
const RECORD_MAX: usize = 512 << 10;

fn local_path(object: &ObjectRef) -> String {
    ObjectRef::new(object.kind, local_name(&object.name)).path()
}

/// Returns a stack's record, with the services that its jobs run now.
pub(super) fn own_names(cached: &CachedState, stack: &Name, members: &[ObjectRef]) -> StackNames {
    let mut own = cached.stack_names.get(stack).map(|own| StackNames::clone(own)).unwrap_or_default();
    for object in members.iter().filter(|object| object.kind == ObjectKind::Job) {
        let service = cached.state.jobs.get(object.name.as_str()).and_then(|job| job.template.labels.get(SERVICE_LABEL));
        own.keys.extend(service.map(|service| (local_path(object), service.clone())));
    }
    own
}

/// Returns the reservations of the other stacks, except for the objects that this one owns.
fn reserved(cached: &CachedState, stack: &Name, members: &[ObjectRef]) -> BTreeMap<String, String> {
    let mut all = BTreeMap::new();
    for (_, names) in cached.stack_names.iter().filter(|(other, _)| *other != stack && other.project() == stack.project()) {
        all.extend(names.keys.clone());
    }
    for object in members {
        all.remove(&local_path(object));
    }
    all
}

/// Returns the volumes and networks that the jobs among these objects use.
fn used_by(state: &ClusterState, members: &[ObjectRef]) -> BTreeSet<ObjectRef> {
    let mut used = BTreeSet::new();
    let jobs = members.iter().filter(|object| object.kind == ObjectKind::Job);
    for job in jobs.filter_map(|object| state.jobs.get(object.name.as_str())) {
        used.extend(job.template.volumes().map(|name| ObjectRef::new(ObjectKind::Volume, name)));
        used.extend(job.template.attachments.iter().map(|one| ObjectRef::new(Kind::Network, &one.network)));
    }
    used
}

/// Whether an object's name starts with that of the stack. A stack's token sees and reserves only such names.
fn has_prefix(path: &str, stack: &Name) -> bool {
    let name = path.split_once('/').map_or(path, |(_, name)| name).to_ascii_lowercase().replace(['_', '.'], "-");
    name.strip_prefix(stack.local()).is_some_and(|rest| rest.starts_with('-'))
}

/// Adds names to a stack's record. Fails if one of them stands for something else.
pub(super) fn stage_reservation(txn: &mut Transaction, stack: &Name, new: &StackNames) -> Result<()> {
    let (cached, mut keys) = (txn.cached(), new.keys.clone());
    keys.retain(|path, _| txn.actor().stack().is_none() || has_prefix(path, stack));
    let members = export::members(&cached.state, stack);
    let (mut own, others) = (own_names(&cached, stack, &members), reserved(&cached, stack, &members));
    let is_taken = keys.iter().any(|(path, key)| own.keys.get(path).or(others.get(path)).is_some_and(|old| old != key));
    if is_taken || !own.source.is_empty() && own.source != new.source {
        let error = Error::conflict(format!("another project or service has taken a name of stack {stack} meanwhile"));
        return Err(error.hint("repeat the command"));
    }
    own.source.clone_from(&new.source);
    own.keys.extend(keys);
    let size = own.source.len() + own.keys.iter().map(|(path, key)| path.len() + key.len()).sum::<usize>();
    if own.source.is_empty() || size > RECORD_MAX {
        return Err(Error::usage(format!("the names of a stack need a source, and take at most {} KiB", RECORD_MAX >> 10)));
    }
    if cached.stack_names.get(stack).is_some_and(|known| **known == own) {
        return Ok(());
    }
    txn.note(format!("reserve the names of stack {stack}"));
    txn.put_at(format!("{KEY_PREFIX}{stack}"), &own)
}

/// Releases the names of a stack that is being deleted, unless it leaves objects or data that a later deployment would find.
pub(super) fn stage_release(txn: &mut Transaction, stack: &Name) -> Result<()> {
    let cached = txn.cached();
    let Some(own) = cached.stack_names.get(stack) else { return Ok(()) };
    let is_own = |volume: &VolumeView| {
        let label = volume.record.as_ref().and_then(|record| record.labels.get(PROJECT_LABEL));
        let job = Slot::from_volume_name(&volume.name).map(|slot| local_path(&ObjectRef::new(ObjectKind::Job, slot.job)));
        label.is_some_and(|label| label == stack.local()) || job.is_some_and(|job| own.keys.contains_key(&job))
    };
    let leaves_data = cached.stack_directories.contains_key(stack)
        || !export::members(&cached.state, stack).is_empty()
        || admit::volume::views_in(&cached.state, ProjectScope::One(stack.project())).iter().any(is_own);
    if leaves_data { Ok(()) } else { txn.delete(format!("{KEY_PREFIX}{stack}")) }
}

impl Stacks {
    /// Returns the names that a stack has, and those that it cannot have. The stack need not exist.
    pub fn names(&self, actor: &Actor, name: &Name) -> StackNamesView {
        let cached = self.cluster.cached();
        let (state, may_deploy) = (&cached.state, actor.may(Verb::Deploy).is_ok());
        let members = export::members(state, name);
        let volumes = members.iter().filter(|object| object.kind == ObjectKind::Volume);
        let mut view = StackNamesView {
            own: own_names(&cached, name, &members),
            may_reserve: may_deploy,
            volumes: volumes.map(|object| local_name(&object.name).to_owned()).collect(),
            ..StackNamesView::default()
        };
        if !may_deploy {
            view.own.keys.retain(|path, _| path.starts_with("job/"));
            return view;
        }
        let mut foreign = export::owned(state, name.project(), |owner| {
            owner.is_some_and(|owner| owner.kind == ObjectKind::Stack && owner.name != name.as_str())
        });
        view.reserved = reserved(&cached, name, &members);
        if actor.stack().is_none() {
            foreign.retain(|object| object.kind != ObjectKind::Other(Kind::Config) && may_see(actor, object));
        } else {
            let used = used_by(state, &members);
            foreign.retain(|object| used.contains(object));
            view.reserved.retain(|path, _| has_prefix(path, name));
        }
        view.foreign = foreign.iter().map(local_path).collect();
        view
    }

    /// Reserves names before a stack's change, for a client that first has to record or copy directories.
    pub async fn reserve_names(&self, actor: &Actor, name: &Name, new: &StackNames) -> Result<ChangeSummary> {
        actor.may(Verb::Deploy)?;
        self.cluster.transact(actor, false, |txn| stage_reservation(txn, name, new)).await
    }
}
