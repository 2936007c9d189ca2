//! Decides which objects an actor may see.

use admit::{Actor, access::Verb};
use api::{
    Result,
    object::{ObjectKind, ObjectMeta, ObjectRef},
    resource::Kind,
};
use cluster::CachedState;

/// Returns the verb that the list of this kind of object requires.
pub(super) const fn list_verb(kind: ObjectKind) -> Verb {
    match kind {
        ObjectKind::Other(Kind::Secret | Kind::Config) => Verb::Secrets,
        ObjectKind::Other(Kind::Backup) => Verb::Administer,
        ObjectKind::Token => Verb::Tokens,
        _ => Verb::List,
    }
}

/// Whether an actor may know that an object exists. A deploy token may list nothing, but sees its own job.
pub(crate) fn may_see(actor: &Actor, object: &ObjectRef) -> bool {
    actor.may(list_verb(object.kind)).is_ok()
        || object.kind == ObjectKind::Job && actor.may_call(Verb::ShowJob, Some(object.name.as_str())).is_ok()
}

/// The objects that an actor has asked for and may see.
pub(super) struct Filter {
    actor: Actor,
    kinds: Vec<ObjectKind>,
}

impl Filter {
    /// Fails if the actor may not list one of `kinds`. Without any kind, the filter accepts all that the actor may list.
    pub(super) fn new(actor: &Actor, kinds: &[ObjectKind]) -> Result<Self> {
        actor.may(Verb::List)?;
        kinds.iter().try_for_each(|kind| actor.may(list_verb(*kind)))?;
        let is_wanted = |kind: &ObjectKind| (kinds.is_empty() || kinds.contains(kind)) && actor.may(list_verb(*kind)).is_ok();
        Ok(Self { actor: actor.clone(), kinds: ObjectKind::all().filter(is_wanted).collect() })
    }

    /// Whether an object passes the filter. An operation is as visible as its target. The target of a deleted operation is not
    /// known, so it passes: its metadata reveals only its id, and a watcher must not miss the deletion.
    pub(super) fn accepts(&self, cached: &CachedState, metadata: &ObjectMeta) -> bool {
        let operation = cached.operations.get(&metadata.name).filter(|_| metadata.kind == ObjectKind::Operation);
        self.kinds.contains(&metadata.kind) && operation.is_none_or(|operation| may_see(&self.actor, &operation.view.target))
    }
}
