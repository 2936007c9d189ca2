//! Decides which objects an actor may see.

use admit::{Actor, access::Verb};
use api::{
    Result,
    object::{ObjectKind, ObjectMeta, ObjectRef},
    project::ProjectScope,
    resource::Kind,
};
use cluster::{CachedState, operation_record::StoredOperation};

/// Whether the objects of a kind belong to projects, and so have a prefix in their stored names.
pub fn is_per_project(kind: ObjectKind) -> bool {
    use ObjectKind::{App, Container, Image, Job, Other, Site, Stack, Volume};
    match kind {
        Other(kind) => !Kind::CLUSTER_WIDE.contains(&kind),
        _ => matches!(kind, Job | Container | Image | Volume | App | Stack | Site),
    }
}

/// Whether an object is among those that the request is about. The cluster's own objects are listed with the default project,
/// for callers that may inspect the cluster.
pub fn is_in_scope(actor: &Actor, kind: ObjectKind, name: &str) -> bool {
    let is_permitted = match kind {
        ObjectKind::Project | ObjectKind::User => actor.sees_all_projects(),
        _ => is_per_project(kind) || actor.may(Verb::Inspect).is_ok(),
    };
    is_permitted && actor.scope.contains(name)
}

/// Whether the caller may know of an operation. One whose target is in no project, such as a prune, belongs to the project in
/// which it was started.
pub(crate) fn may_see_operation(actor: &Actor, operation: &StoredOperation) -> bool {
    let target = &operation.view.target;
    let is_in_scope = match operation.actor.scope {
        _ if is_per_project(target.kind) => actor.scope.contains(&target.name),
        ProjectScope::All => actor.may(Verb::Inspect).is_ok(),
        own => actor.scope == own || actor.scope == ProjectScope::All,
    };
    is_in_scope && (may_see(actor, target) || actor.deploys_stack && operation.actor.caller == actor.caller)
}

/// Returns the verb that the list of this kind of object requires.
pub(super) const fn list_verb(kind: ObjectKind) -> Verb {
    match kind {
        ObjectKind::Other(Kind::Secret | Kind::Config | Kind::Backup | Kind::Manifest) => Verb::Secrets,
        ObjectKind::Project | ObjectKind::User => Verb::Audit,
        ObjectKind::Token => Verb::Tokens,
        _ => Verb::List,
    }
}

/// Whether an actor may know that an object exists. A deploy token may list nothing, but sees what it deploys.
pub(crate) fn may_see(actor: &Actor, object: &ObjectRef) -> bool {
    actor.may(list_verb(object.kind)).is_ok() || actor.deploys(object)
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
        self.kinds.contains(&metadata.kind)
            && match operation {
                Some(operation) => may_see_operation(&self.actor, operation),
                None => is_in_scope(&self.actor, metadata.kind, &metadata.name),
            }
    }

    /// Returns the accepted objects, ordered by kind and name.
    pub(super) fn select<'a>(&self, cached: &'a CachedState) -> Vec<&'a ObjectMeta> {
        let prefix = self.actor.scope.project().prefix();
        let start =
            |kind: &ObjectKind| if *kind == ObjectKind::Operation { format!("{kind}/") } else { format!("{kind}/{prefix}") };
        let mut selected = Vec::new();
        for start in std::collections::BTreeSet::from_iter(self.kinds.iter().map(start)) {
            let own = cached.state.metadata.range::<_, String>(start.clone()..).take_while(|(path, _)| path.starts_with(&start));
            selected.extend(own.map(|(_, stored)| &**stored).filter(|stored| self.accepts(cached, stored)));
        }
        selected
    }
}
