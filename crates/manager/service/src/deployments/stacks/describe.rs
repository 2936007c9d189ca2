//! Works out what a staged change does to one object, and whether that restarts instances.

use super::{
    diff,
    documents::MANIFEST,
    export::{self, Detail},
};
use crate::kubernetes::manifests::declared;
use api::{
    ClusterState, Result,
    object::{ObjectKind, ObjectRef},
    spec::{JobSpec, OnChange},
    stack::{Action, ObjectChange},
};

/// Describes what a transaction has done to a listed object. A change without fields means that the object is the same.
pub(super) fn describe(
    before: &ClusterState,
    after: &ClusterState,
    object: &ObjectRef,
    exact: Detail<'_>,
) -> Result<Option<ObjectChange>> {
    let Some(new) = export::object(after, object, exact)? else { return Ok(None) };
    let Some(mut old) = export::object(before, object, exact)? else {
        return Ok(Some(ObjectChange { object: object.clone(), action: Action::Create, fields: Vec::new(), restarts: false }));
    };
    // A role or a binding of an earlier release takes effect without a change of its document.
    if declared::find(before, object).zip(declared::find(after, object)).is_some_and(|(old, new)| new.grants && !old.grants) {
        old.annotations.insert(kubemap::status::INACTIVE.to_owned(), "true".to_owned());
    }
    let mut fields = diff::fields(&old, &new);
    if !fields.is_empty() && restarts(before, after, object) {
        let reasons: &[&str] = match object.kind {
            MANIFEST if fields.iter().any(|field| field.path.starts_with("spec.template")) => &["spec.template", "digests"],
            MANIFEST => &["spec", "digests"],
            ObjectKind::Other(_) => &["text", "value"],
            _ => &["template", "server"],
        };
        fields.iter_mut().for_each(|field| field.restarts = reasons.iter().any(|reason| field.path.starts_with(reason)));
    }
    let restarts = fields.iter().any(|field| field.restarts);
    Ok(Some(ObjectChange { object: object.clone(), action: Action::Change, fields, restarts }))
}

/// Whether the change of an object restarts or replaces instances.
fn restarts(before: &ClusterState, after: &ClusterState, object: &ObjectRef) -> bool {
    let name = object.name.as_str();
    let job = |state: &ClusterState| state.jobs.get(name).map(|job| job.revision);
    let container = |state: &ClusterState| state.containers.get(name).map(|spec| (spec.created, spec.restarts));
    match object.kind {
        ObjectKind::Job => job(before) != job(after) && after.jobs.get(name).is_some_and(|spec| will_run(after, spec)),
        ObjectKind::Container => container(before) != container(after),
        MANIFEST => declared::job_of(after, object).is_some_and(|spec| {
            !spec.paused && !spec.update.on_replacement && restarts(before, after, &ObjectRef::new(ObjectKind::Job, &spec.name))
        }),
        ObjectKind::Other(kind) => {
            let templates =
                after.jobs.values().map(|job| &job.template).chain(after.containers.values().map(|one| &one.template));
            let restarting = templates.flat_map(|template| &template.containers).filter(|one| one.on_change == OnChange::Restart);
            let mut sources = restarting.flat_map(|one| &one.files).filter_map(|file| file.from.resource());
            sources.any(|(other_kind, other)| other_kind == kind && other.as_str() == name)
        }
        _ => false,
    }
}

/// Whether a job's newest revision gets instances now. A task does not run again when a completed revision is restored.
fn will_run(state: &ClusterState, spec: &JobSpec) -> bool {
    let completed = state.job_plans.get(&spec.name).into_iter().flat_map(|plan| &plan.completed);
    let has_completed = spec.is_task() && completed.filter(|done| done.revision == spec.revision).count() >= spec.count as usize;
    !spec.is_idle() && !has_completed
}
