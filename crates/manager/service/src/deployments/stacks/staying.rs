//! Chooses what the rollback of a failed change leaves on its new version.
//!
//! A program that has started on its data may have converted it, and the old version would then fail or damage it. Such a workload
//! therefore stays if it is healthy, together with what it needs to start again.

use super::{
    Stacks, container,
    documents::MANIFEST,
    export,
    health::{self, Awaited},
    removal,
};
use crate::kubernetes::manifests::declared;
use api::{
    ClusterState, Name,
    object::{ObjectKind, ObjectRef},
    resource::Kind,
    spec::{JobSpec, PodTemplate},
    stack::StackObject,
};
use cluster::CachedState;

/// Returns the job that an object is, or that its manifest describes.
fn job_of<'a>(state: &'a ClusterState, object: &ObjectRef) -> Option<&'a JobSpec> {
    let own = state.jobs.get(object.name.as_str()).filter(|_| object.kind == ObjectKind::Job);
    own.map(|job| &**job).or_else(|| declared::job_of(state, object))
}

/// Returns the name and the template of the job or container that an object stands for.
fn workload<'a>(state: &'a ClusterState, object: &ObjectRef) -> Option<(&'a Name, &'a PodTemplate)> {
    let container = state.containers.get(object.name.as_str()).filter(|_| object.kind == ObjectKind::Container);
    job_of(state, object).map(|job| (&job.name, &*job.template)).or_else(|| container.map(|spec| (&spec.name, &*spec.template)))
}

fn writes_data(state: &ClusterState, template: &PodTemplate) -> bool {
    let mut writable = template.clone();
    writable.containers.iter_mut().for_each(|one| one.mounts.retain(|mount| !mount.read_only));
    plan::storage::locality::has_volumes(state, &writable)
}

/// Returns what to wait for if the change has started a new version of this object on its data.
fn started_on_data(cached: &CachedState, object: &ObjectRef, awaited: &[Awaited]) -> Option<Awaited> {
    let state = &cached.state;
    let (name, template) = workload(state, object)?;
    let kind = if object.kind == ObjectKind::Container { ObjectKind::Container } else { ObjectKind::Job };
    let one = awaited.iter().find(|one| one.object.kind == kind && one.object.name == name.as_str() && !one.is_new)?;
    let has_started = match job_of(state, object) {
        Some(job) => {
            let is_placed = one.has_new_revision && state.placed_revisions(name).contains(&job.revision);
            is_placed && !job.is_task() && writes_data(state, template)
        }
        None => {
            let has_data = writes_data(state, template) || container::holds_data(state, state.containers.get(name)?);
            has_data && (template.after.is_empty() || health::member(cached, object.clone()).ready)
        }
    };
    has_started.then(|| one.clone())
}

/// Returns the workloads that stay, and the members that they need: the new workloads that they start after, and the configs and
/// secrets that only they use. `before` are the stack's objects before the change.
pub(super) fn with_needs(state: &ClusterState, stack: &Name, before: &[StackObject], stayed: &[ObjectRef]) -> Vec<ObjectRef> {
    if stayed.is_empty() {
        return Vec::new();
    }
    let is_new = |object: &ObjectRef| before.iter().all(|old| old.reference() != *object);
    let (mut all, mut rest) = (stayed.to_vec(), export::members(state, stack));
    loop {
        let workloads: Vec<_> = all.iter().filter_map(|object| workload(state, object)).collect();
        let is_staying = |name: &Name| workloads.iter().any(|(own, _)| *own == name);
        let is_needed = |object: &ObjectRef| match object.kind {
            ObjectKind::Other(kind @ (Kind::Config | Kind::Secret)) => {
                let users = object.parsed_name().map(|name| plan::resource_users(state, kind, &name)).unwrap_or_default();
                !users.is_empty() && users.iter().all(is_staying)
            }
            // The bundles of ConfigMaps and Secrets have no recorded users.
            MANIFEST => is_new(object) && !removal::goes_at_once(object) && stayed.iter().any(|one| one.kind == MANIFEST),
            _ => {
                let mut awaited = workloads.iter().flat_map(|(_, template)| &template.after);
                is_new(object) && awaited.any(|after| after.name.as_str() == object.name)
            }
        };
        let (needed, others): (Vec<_>, Vec<_>) = rest.into_iter().partition(is_needed);
        if needed.is_empty() {
            return all;
        }
        all.extend(needed);
        rest = others;
    }
}

/// Returns the lines that say what a rollback has restored, and what it has left.
pub(super) fn describe(stack: &Name, previous: u32, stayed: &[ObjectRef]) -> Vec<String> {
    let names: Vec<String> = stayed.iter().map(ToString::to_string).collect();
    let first = match previous {
        _ if !names.is_empty() => format!("rolled back: all of stack {stack} except {}", names.join(", ")),
        0 => format!("rolled back: stack {stack} is empty again, except for any data"),
        _ => format!("rolled back: stack {stack} is at revision {previous} again"),
    };
    let reason =
        |name: &String| format!("{name} stays on its new version, because it is healthy and may have converted its data");
    std::iter::once(first).chain(names.iter().map(reason)).collect()
}

impl Stacks {
    /// Returns the workloads among `before` that are healthy with a new version and have data. It waits for those that are still
    /// starting, because the failure of another workload says nothing about them.
    pub(super) async fn healthy_with_data(&self, before: &[StackObject], awaited: &[Awaited]) -> Vec<ObjectRef> {
        let (mut open, mut healthy) = (Vec::from_iter(before.iter().map(StackObject::reference)), Vec::new());
        // Another workload may start during a wait, so each round looks at all that are left.
        loop {
            let cached = self.cluster.cached();
            let next = open.iter().enumerate().find_map(|(at, object)| Some((at, started_on_data(&cached, object, awaited)?)));
            let Some((at, one)) = next else { return healthy };
            let object = open.remove(at);
            if matches!(self.wait_for_starts(vec![one], drop).await, Ok(None)) {
                healthy.push(object);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_message_claims_the_earlier_revision_only_if_nothing_stays() {
        let (shop, db) = (Name::parse("stack", "shop").unwrap(), ObjectRef::new(ObjectKind::Job, "db"));
        assert_eq!(describe(&shop, 1, &[]), ["rolled back: stack shop is at revision 1 again"]);
        let lines = describe(&shop, 1, &[db]);
        assert_eq!(lines[0], "rolled back: all of stack shop except job db");
        assert!(lines[1].starts_with("job db stays on its new version"));
    }
}
