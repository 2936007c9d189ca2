//! Confines a pipeline's token to its stack. The rules apply to what a transaction writes, whatever the files have declared.

use super::{
    Actor, stack_policies,
    stack_uses::{self, Use},
};
use api::{
    ClusterState, Error, Name, Result,
    cluster::access::Role,
    object::{ObjectKind, ObjectRef},
    primitives::name::database_volume,
    project::{ProjectId, ProjectScope},
    resource::{Kind, Spec},
    volume::anonymous::Slot,
};
use std::sync::Arc;

/// The resources that a stack's token may change, because [`stack_uses`] knows everything that they can refer to.
const KINDS: [Kind; 6] = [Kind::Autoscaler, Kind::Config, Kind::Db, Kind::Lb, Kind::Network, Kind::Secret];

/// What a transaction does.
pub struct StackChange<'a> {
    pub before: &'a ClusterState,
    pub after: &'a ClusterState,
    /// The objects that differ.
    pub objects: Vec<ObjectRef>,
    /// Whether no step has run yet. Later, servers have the data that the change itself has created.
    pub is_plan: bool,
}

impl Actor {
    /// Returns the stack of a stack's token.
    pub fn stack(&self) -> Option<&Name> {
        if let (Role::Deploy(name), true) = (&self.role, self.deploys_stack) { Some(name) } else { None }
    }

    /// Returns the actor for a component of the manager that deploys a stack with the rights of that stack's token.
    pub fn for_stack(component: &'static str, state: &ClusterState, stack: &Name) -> Self {
        let mut actor = Self::system(component);
        (actor.role, actor.deploys_stack, actor.scope) = (Role::Deploy(stack.clone()), true, ProjectScope::One(stack.project()));
        actor.stack_uses = Some(Arc::new(stack_uses::Boundary::new(state, &actor, stack).current()));
        actor
    }

    /// Returns the actor for a component of the manager that has a deployer's rights in one project.
    pub fn for_project(component: &'static str, project: ProjectId) -> Self {
        let mut actor = Self::system(component);
        (actor.role, actor.scope) = (Role::Project(api::user::ProjectRole::Deployer), ProjectScope::One(project));
        actor
    }

    /// Whether the caller can choose more of a workload than its image, command and variables.
    pub(super) const fn chooses_settings(&self) -> bool {
        self.user.is_some() || self.deploys_stack
    }

    /// Whether a pipeline's token deploys this object. The routes of a stack list only its members.
    pub fn deploys(&self, object: &ObjectRef) -> bool {
        let kind = if self.deploys_stack { ObjectKind::Stack } else { ObjectKind::Job };
        self.stack_uses.is_some() || object.kind == kind && matches!(&self.role, Role::Deploy(own) if own.as_str() == object.name)
    }

    /// Gives a stack's token the right to deploy, if the request shows, plans, applies, pushes to, undoes or confirms its stack.
    /// Returns whether it does, whether it shows one of its jobs, or whether it lists or builds images, which
    /// [`Self::image_filter`] and [`Self::may_build`] limit.
    pub fn enter_stack(&mut self, state: &ClusterState, method: &str, path: &str) -> bool {
        let Some(stack) = self.stack() else { return false };
        if matches!((method, path.strip_prefix(api::path::IMAGES)), ("GET", Some("")) | ("POST", Some(":build"))) {
            return true;
        }
        if let ("GET", Some((api::path::JOBS, job))) = (method, path.rsplit_once('/')) {
            let job = ObjectRef::new(ObjectKind::Job, stack.project().prefix() + job);
            let owner = state.metadata.get(&job.path()).and_then(|metadata| metadata.owner.as_ref()?.uid);
            return state
                .metadata
                .get(&ObjectRef::new(ObjectKind::Stack, stack).path())
                .is_some_and(|own| Some(own.uid) == owner);
        }
        let rest = path.strip_prefix(&format!("{}/{}", api::stack::PATH, stack.local()));
        if !matches!(
            (method, rest),
            ("GET" | "PUT", Some(""))
                | ("POST", Some("/undo" | "/confirm" | "/down" | "/placement"))
                | ("GET" | "POST", Some("/directories" | "/names" | "/push"))
        ) {
            return false;
        }
        self.stack_uses = Some(Arc::new(stack_uses::Boundary::new(state, self, stack).current()));
        true
    }

    /// Checks that a stack's token changes only its stack, and uses nothing outside it that the stack did not use before.
    pub fn may_change_stack(&self, change: &StackChange<'_>) -> Result<()> {
        let Some(stack) = self.stack() else { return Ok(()) };
        let [old, new] = [change.before, change.after].map(|state| stack_uses::Boundary::new(state, self, stack));
        let refuse = |what: String| {
            Err(Error::not_allowed(format!("the token of stack {} may not {what}", stack.local()))
                .hint("a deployer of the project can apply this change, and the token can keep it afterwards"))
        };
        for object in &change.objects {
            let (shown, existed) = (stack_uses::shown(object), change.before.metadata_of(object).is_some());
            match object.kind {
                // Images are written only by pulls, and by builds and pushes that have been authorised.
                ObjectKind::Operation | ObjectKind::Image => continue,
                ObjectKind::Stack | ObjectKind::Job | ObjectKind::Container | ObjectKind::Volume => {}
                // Adding a site takes a host name, and removing one loses the settings that protect it.
                ObjectKind::Site if existed && change.after.metadata_of(object).is_some() => {}
                ObjectKind::Site => return refuse(format!("add or remove {shown}")),
                ObjectKind::Other(Kind::Webserver) if changes_only_sites(change, object, stack) => continue,
                ObjectKind::Other(kind) if KINDS.contains(&kind) => {}
                _ => return refuse(format!("change {shown}, because such an object can affect others")),
            }
            if existed && !old.contains(object) || change.after.metadata_of(object).is_some() && !new.contains(object) {
                return refuse(format!("change {shown}, which is outside the stack"));
            }
            if !existed && change.is_plan && (old.is_claimed(object) || has_data(change.before, object)) {
                return refuse(format!("create {shown}, because existing data or another object has that name or refers to it"));
            }
            let is_granted = |name: &String| self.stack_uses.as_ref().is_some_and(|granted| granted.contains(name));
            let is_running = |one: &Use| matches!(one, Use::Digest(_, digest) if is_granted(digest));
            let uses = stack_uses::of(change.after, object).into_iter().filter(|one| !is_running(one));
            if let Some(name) = uses.filter_map(|one| new.outside(&one, change.before)).find(|name| !is_granted(name)) {
                return refuse(format!("give {shown} the {name}, which is outside the stack"));
            }
        }
        // Only the plan has the whole change. Its steps and their rollback pass through other states.
        stack_policies::find_escape(&old, &new).filter(|_| change.is_plan).map_or(Ok(()), refuse)
    }
}

/// Whether a web server differs only in the sites of a stack, which are checked as objects of their own.
fn changes_only_sites(change: &StackChange<'_>, webserver: &ObjectRef, stack: &Name) -> bool {
    let [old, new] = [change.before, change.after].map(|state| {
        let Spec::Webserver(mut spec) = state.records.get(Kind::Webserver, &webserver.parsed_name()?)?.spec.clone() else {
            return None;
        };
        spec.sites.retain(|_, site| site.owner.as_ref().is_none_or(|owner| owner.stack != *stack));
        let metadata = state.metadata_of(webserver)?;
        Some((spec, metadata.owner, metadata.labels, metadata.annotations))
    });
    old.is_some() && old == new
}

/// Whether a new object would get the data of an earlier one, or of a volume that a mount has created.
fn has_data(state: &ClusterState, object: &ObjectRef) -> bool {
    let scope = ProjectScope::One(ProjectId::of(&object.name));
    crate::volume::views_in(state, scope).iter().any(|volume| match object.kind {
        ObjectKind::Volume => volume.name == object.name,
        ObjectKind::Job | ObjectKind::Container => {
            Slot::from_volume_name(&volume.name).is_some_and(|slot| slot.job == object.name)
        }
        ObjectKind::Other(Kind::Db) => object.parsed_name().is_some_and(|name| database_volume(&name) == volume.name),
        _ => false,
    })
}
