//! Chooses the objects that outlast a `compose up` which does not list them, and the dependants that it restarts.

use super::Members;
use crate::deployments::stacks::item::{Item, ItemSpec};
use api::{
    ClusterState, Error, Name, Result,
    object::{ObjectKind, ObjectRef},
    resource::Kind,
    stack::{
        KeptServices, StackRequest,
        services::{objects_of, references, service_names, services_of},
    },
};
use plan::workload::power::is_active;
use std::collections::{BTreeMap, BTreeSet};

/// For each job, the jobs whose replacement restarts it.
pub type RestartRules = BTreeMap<Name, Vec<Name>>;

/// What a request lists.
#[derive(Default)]
pub struct Listed<'a> {
    pub objects: BTreeSet<&'a ObjectRef>,
    /// The services of the listed jobs.
    pub services: BTreeSet<&'a str>,
}

/// What a request asks of a Compose project besides its objects.
pub struct Resolved {
    pub restart_after: RestartRules,
    pub warnings: Vec<String>,
}

/// Takes the rules for services out of a request, and adds the objects that stay to its `keep`. The request that is left has only
/// fields that release 0.2.0 can read, which matters because the operation stores it.
pub fn resolve(state: &ClusterState, stack: &Name, items: &[Item], request: &mut StackRequest) -> Result<Resolved> {
    let mut listed = Listed::default();
    for item in items {
        listed.objects.insert(&item.object);
        if let ItemSpec::Job(_, job) = &item.spec {
            listed.services.extend(services_of(&job.template));
        }
    }
    let restart_after = std::mem::take(&mut request.restart_after);
    if let Some(job) = restart_after.keys().find(|job| !listed.objects.contains(&ObjectRef::new(ObjectKind::Job, job))) {
        return Err(Error::usage(format!("restart_after names the job {job}, which is not among the objects")));
    }
    let chosen = request.keep_services.take().map(|rules| kept(&rules, &Members::of(state, stack), &listed));
    let (objects, warnings) = chosen.unwrap_or_default();
    request.keep.extend(objects);
    Ok(Resolved { restart_after, warnings })
}

/// Returns the members that stay although a request does not list them, and a warning for each orphan among them.
pub fn kept(rules: &KeptServices, members: &Members<'_>, listed: &Listed<'_>) -> (Vec<ObjectRef>, Vec<String>) {
    let (mut used, mut warnings) = (BTreeSet::<ObjectRef>::new(), Vec::new());
    for job in members.jobs.iter().filter(|job| !listed.objects.contains(&ObjectRef::new(ObjectKind::Job, &job.name))) {
        let service = service_names(job)[0];
        let is_orphan = !rules.declared.iter().any(|own| own == service);
        // A listed service has moved to another job, as when it joins the pod of another service.
        if listed.services.contains(service) || is_orphan && rules.remove_orphans {
            continue;
        }
        if is_orphan {
            warnings.push(format!("warning: the files no longer have the service {service}; remove it with --remove-orphans"));
        }
        used.extend(references(&job.template).chain(objects_of(&job.name)));
    }
    let stays = |object: &&ObjectRef| {
        let is_managed = matches!(object.kind, ObjectKind::Site | ObjectKind::Other(Kind::Webserver | Kind::Backup));
        (used.contains(*object) || rules.partial && is_managed) && !listed.objects.contains(*object)
    };
    (members.objects.iter().filter(stays).cloned().collect(), warnings)
}

/// Returns the jobs that keep running while a change replaces one of the dependencies that they restart after.
pub fn dependants(rules: &RestartRules, before: &ClusterState, after: &ClusterState) -> Vec<Name> {
    let is_replaced =
        |name: &Name| before.jobs.get(name).zip(after.jobs.get(name)).is_some_and(|(old, new)| old.revision != new.revision);
    let was_running = |name: &Name| before.jobs.get(name).is_some_and(|job| !job.is_idle()) && is_active(before, name);
    due(rules, is_replaced, was_running)
}

/// Like [`dependants`], with the facts about each job as functions.
pub fn due(rules: &RestartRules, is_replaced: impl Fn(&Name) -> bool, was_running: impl Fn(&Name) -> bool) -> Vec<Name> {
    let affected = rules.iter().filter(|(_, dependencies)| dependencies.iter().any(&is_replaced)).map(|(job, _)| job);
    affected.filter(|job| !is_replaced(job) && was_running(job)).cloned().collect()
}
