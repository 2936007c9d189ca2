//! Finds the servers that have the data of a job's slots, even after the job was deleted and created again.

use super::{
    location::{ambiguity_error, existing_volumes, servers_with_all_volumes, split_error},
    workers::{is_unconfirmed, is_worker, unconfirmed_error},
};
use crate::{
    storage::{
        inventory::paths::{anonymous_paths, has_data, has_volume, host_paths, image_of, sources, unrecorded_volumes},
        volume::{affinities, handover},
    },
    workload::template::{effective_revision, template_of},
};
use api::{
    ClusterState, Name, Result, Timestamp,
    cluster::server::Liveness,
    plan::{DeletedJob, Home, JobPlan, Owner, Wanted},
    spec::{JobSpec, PodTemplate},
    volume::anonymous::Slot,
};
use std::collections::{BTreeMap, BTreeSet};

/// The maximum number of deleted jobs whose data locations are remembered. A job that is recreated after it was forgotten still
/// finds its volumes, but they may go to different slots.
const RECORDS_MAX: usize = 1_000;

/// Maps a slot number to the server that has its data.
type Homes = BTreeMap<u32, Name>;

/// Returns the servers on which the slots of a new job must run because their data is there. `base` is the container from which
/// the job is created.
///
/// Data on a server that `--on` excludes is ignored here. Admission refuses a job that would leave a volume behind for that reason.
pub fn initial_homes(state: &ClusterState, spec: &JobSpec, base: Option<&Name>) -> Result<Vec<Home>> {
    let (template, count) = (spec.template.as_ref(), spec.count.max(1));
    // The slots of a global job are tied to their servers anyway.
    if !has_data(state, template) || spec.placement.global {
        return Ok(Vec::new());
    }
    let recorded = affinities(state, template);
    let is_allowed =
        |server: &Name| allows_server(spec, server) && recorded.iter().all(|affinity| affinity.servers.contains(server));
    let mut homes = previous_homes(state, spec, &is_allowed);
    for (slot, (volume, mut servers)) in slot_volumes(state, spec) {
        servers.retain(&is_allowed);
        match servers.as_slice() {
            _ if homes.contains_key(&slot) => {}
            [server] if may_follow(state, spec, server) => drop(homes.insert(slot, server.clone())),
            [server] => return Err(unconfirmed_error(server, volume, "--on")),
            [_, _, ..] if slot <= count => return Err(ambiguity_error(&servers, volume, "--on")),
            _ => {}
        }
    }
    if let Some(server) = base.and_then(|base| base_server(state, template, base)).filter(|server| is_allowed(server)) {
        homes.entry(1).or_insert_with(|| server.clone());
    }
    let existing = existing_volumes(state, template);
    let mut unclaimed = servers_with_all_volumes(state, template);
    unclaimed.retain(|server| is_allowed(server) && homes.range(..=count).all(|(_, home)| home != server));
    let free: Vec<u32> = (1..=count).filter(|slot| !homes.contains_key(slot)).take(unclaimed.len()).collect();
    if let Some(affinity) = existing.first().filter(|_| !free.is_empty() && free.len() < unclaimed.len()) {
        return Err(ambiguity_error(&unclaimed, affinity.volume, "--on"));
    }
    for (slot, server) in free.into_iter().zip(unclaimed) {
        existing.iter().try_for_each(|one| check_confirmed(state, spec, &server, one.volume))?;
        homes.insert(slot, server);
    }
    let is_left_behind = existing.iter().any(|affinity| homes.range(..=count).all(|(_, home)| !affinity.servers.contains(home)));
    if is_left_behind && spec.placement.servers.is_empty() {
        return Err(split_error(state, template));
    }
    Ok(homes.into_iter().map(|(slot, server)| Home { slot, server, since: spec.created }).collect())
}

/// Returns the server that has data of a job in this placement group, unless that server is down or draining. The group's other
/// jobs then run elsewhere until it returns.
pub fn group_data_server(state: &ClusterState, group: &Name) -> Option<Name> {
    let is_usable =
        |server: &Name| state.liveness(server) != Liveness::Lost && state.servers.get(server).is_some_and(|spec| !spec.draining);
    let mut members = state.jobs.values().filter(|spec| spec.placement.group.as_ref() == Some(group));
    members.find_map(|spec| {
        let homes = match state.job_plans.get(&spec.name) {
            Some(plan) => plan.homes.clone(),
            None => initial_homes(state, spec, None).unwrap_or_default(),
        };
        let holder = || spec.template.volumes().find_map(|name| state.volumes.get(name)?.holder.clone());
        homes.into_iter().next().map(|home| home.server).or_else(holder).filter(is_usable)
    })
}

/// Refuses to follow a worker's unconfirmed report of a volume, unless the job names that server or is there already.
fn check_confirmed(state: &ClusterState, spec: &JobSpec, server: &Name, volume: &str) -> Result<()> {
    let is_there = || crate::storage::volume::servers_of(state, Owner::Job(&spec.name)).contains(server);
    if is_unconfirmed(state, server, volume) && !spec.placement.servers.contains(server) && !is_there() {
        return Err(unconfirmed_error(server, volume, "--on"));
    }
    Ok(())
}

/// Refuses a changed job whose added volumes only workers report, without confirmation. `before` is its earlier template.
pub fn check_added_volumes(state: &ClusterState, spec: &JobSpec, before: &PodTemplate) -> Result<()> {
    let added: Vec<&str> = spec.template.volumes().filter(|volume| before.volumes().all(|old| old != *volume)).collect();
    // Only a single instance follows a named volume, and only while it has no data elsewhere.
    let has_home = state.job_plans.get(&spec.name).is_some_and(|plan| plan.homes.iter().any(|home| home.slot == 1));
    if added.is_empty() || has_home || spec.placement.global {
        return Ok(());
    }
    let mut servers = servers_with_all_volumes(state, &spec.template);
    servers.retain(|server| allows_server(spec, server));
    if servers.iter().any(|server| may_follow(state, spec, server)) {
        return Ok(());
    }
    servers.iter().try_for_each(|server| added.iter().try_for_each(|volume| check_confirmed(state, spec, server, volume)))
}

/// Whether [`check_confirmed`] passes for every volume of a job that a server reports.
fn may_follow(state: &ClusterState, spec: &JobSpec, server: &Name) -> bool {
    let Some(report) = state.reports.get(server).filter(|_| is_worker(state, server)) else { return true };
    let anonymous = report.usage.volumes.range(format!("{}.", spec.name)..format!("{}/", spec.name)).map(String::as_str);
    let mut anonymous = anonymous.filter(|volume| Slot::from_volume_name(volume).is_some());
    let passes = |volume: &str| check_confirmed(state, spec, server, volume).is_ok();
    anonymous.all(passes) && spec.template.volumes().all(passes)
}

fn allows_server(spec: &JobSpec, server: &Name) -> bool {
    spec.placement.servers.is_empty() || spec.placement.servers.contains(server)
}

/// Returns the deleted job whose data a new job uses: the one with the same name, or else the most recently deleted one that
/// shares a volume with the new job.
fn predecessor<'a>(state: &'a ClusterState, spec: &JobSpec) -> Option<&'a DeletedJob> {
    let (all, volumes) = (sources(state, &spec.template), unrecorded_volumes(state, &spec.template));
    let shares = |record: &DeletedJob, own: &BTreeSet<&str>| own.iter().any(|source| record.sources.contains(*source));
    let same_name = state.deleted_jobs.get(&spec.name).filter(|record| shares(record, &all));
    let other = || state.deleted_jobs.values().filter(|record| shares(record, &volumes)).max_by_key(|record| record.deleted);
    same_name.or_else(other).map(AsRef::as_ref)
}

/// Maps slots to the servers that still have their data from the deleted job that `spec` succeeds. A server that has not reported
/// is assumed to have the data.
pub(super) fn previous_homes(state: &ClusterState, spec: &JobSpec, is_allowed: &dyn Fn(&Name) -> bool) -> Homes {
    let Some(record) = predecessor(state, spec) else { return Homes::new() };
    let (volumes, anonymous) = (unrecorded_volumes(state, &spec.template), slot_volumes(state, spec));
    let has_directory = host_paths(&spec.template).iter().any(|path| record.sources.contains(*path));
    let (mut homes, mut crowd) = (Homes::new(), BTreeMap::<&Name, u32>::new());
    for Home { slot, server, .. } in record.homes.iter().filter(|home| state.servers.contains_key(&home.server)) {
        let has_data = has_directory
            || !state.reports.contains_key(server)
            || volumes.iter().any(|volume| has_volume(state, server, volume))
            || anonymous.get(slot).is_some_and(|(_, servers)| servers.contains(server));
        let there = crowd.entry(server).or_default();
        if has_data && is_allowed(server) && spec.placement.per_server.is_none_or(|most| *there < most) {
            *there += 1;
            homes.insert(*slot, server.clone());
        }
    }
    homes
}

/// Maps each slot of a job to the name of one of its anonymous volumes, and to the servers that report any of those volumes.
pub(super) fn slot_volumes<'a>(state: &'a ClusterState, spec: &JobSpec) -> BTreeMap<u32, (&'a str, Vec<Name>)> {
    let mut found = BTreeMap::<u32, (&str, Vec<Name>)>::new();
    if anonymous_paths(state, &spec.template).is_empty() {
        return found;
    }
    for (server, report) in state.reports.iter().filter(|(server, _)| state.servers.contains_key(*server)) {
        for volume in report.usage.volumes.range(format!("{}.", spec.name)..format!("{}/", spec.name)) {
            let Some(slot) = Slot::from_volume_name(volume) else { continue };
            let (_, servers) = found.entry(slot.number).or_insert((volume.as_str(), Vec::new()));
            if !servers.contains(server) {
                servers.push(server.clone());
            }
        }
    }
    found
}

/// The container that a template's image was committed from.
pub(crate) fn base_container<'a>(state: &'a ClusterState, template: &PodTemplate) -> Option<&'a Name> {
    let base =
        state.pinned_image(&template.containers.first()?.image).filter(|record| record.is_internal())?.source_container()?;
    state.containers.get(base).map(|spec| &spec.name)
}

/// Returns the server of `base`, the container from which a job is created, if the job and the container mount the same data.
fn base_server<'a>(state: &'a ClusterState, template: &PodTemplate, base: &Name) -> Option<&'a Name> {
    let theirs = &state.containers.get(base)?.template;
    let is_shared = !unrecorded_volumes(state, theirs).is_disjoint(&unrecorded_volumes(state, template))
        || !host_paths(theirs).is_disjoint(&host_paths(template));
    crate::storage::volume::servers_of(state, Owner::Container(base)).first().copied().filter(|_| is_shared)
}

/// Returns the servers on which a slot of a job may run, because its data is there. An empty list allows any server.
pub(crate) fn servers_of_slot(state: &ClusterState, spec: &JobSpec, plan: &JobPlan, slot: u32) -> Vec<Name> {
    if let Ok(at) = plan.homes.binary_search_by_key(&slot, |home| home.slot) {
        return vec![plan.homes[at].server.clone()];
    }
    let revision = effective_revision(spec, Some(plan));
    let Some(template) = template_of(spec, revision).filter(|template| has_data(state, template)) else { return Vec::new() };
    if spec.emptied.iter().any(|emptied| emptied.slot == slot) {
        return Vec::new();
    }
    // Older releases did not record an image's volumes in the template. If that image is no longer tagged, there is no way to
    // tell whether the instance has data, so assume that it does.
    let is_unknown =
        |old: &PodTemplate| old.containers.iter().any(|one| one.image.digest.is_some() && image_of(state, one).is_none());
    let earlier = plan.placements.in_slot(slot).iter().take_while(|_| spec.revision > 1).filter(|one| one.revision != revision);
    if let Some(old) = earlier.into_iter().find(|one| template_of(spec, one.revision).is_some_and(|old| is_unknown(old))) {
        return vec![old.server.clone()];
    }
    if let Some(server) = handover::donor_server(state, spec, plan, slot).filter(|_| revision == spec.revision) {
        return vec![server.clone()];
    }
    let is_running = || !plan.placements.in_slot(slot).is_empty();
    if spec.claimed.apply(template, slot).is_some_and(|own| anonymous_paths(state, &own).is_empty()) {
        return Vec::new();
    }
    let mut servers = match slot_volumes(state, spec).remove(&slot).filter(|_| !is_running()) {
        Some((_, servers)) => servers.into_iter().filter(|server| may_follow(state, spec, server)).collect(),
        None if spec.count == 1 => servers_with_all_volumes(state, template),
        None => Vec::new(),
    };
    let recorded = affinities(state, template);
    servers.retain(|server| allows_server(spec, server) && recorded.iter().all(|affinity| affinity.servers.contains(server)));
    // The planner cannot ask the user, so it follows the only report of a named volume instead of starting with an empty one.
    if servers.iter().any(|server| may_follow(state, spec, server)) {
        servers.retain(|server| may_follow(state, spec, server));
    }
    servers
}

/// Returns those of `slots` that must run on one server because it reports their own volumes, each with that server.
pub(crate) fn reported_homes(state: &ClusterState, spec: &JobSpec, plan: &JobPlan, slots: &[u32]) -> Homes {
    if slots.is_empty() || spec.placement.global {
        return Homes::new();
    }
    let reported = slot_volumes(state, spec);
    let home = |slot: &u32| match (reported.get(slot)?.1.as_slice(), servers_of_slot(state, spec, plan, *slot).as_slice()) {
        ([holder], [server]) if holder == server => Some((*slot, server.clone())),
        _ => None,
    };
    slots.iter().filter_map(home).collect()
}

/// Returns the record that remembers the data of a job that is being deleted, or `None` if the job has no data.
pub fn deleted_job_record(state: &ClusterState, spec: &JobSpec, now: Timestamp) -> Option<DeletedJob> {
    let plan = state.job_plans.get(&spec.name)?;
    let mut homes = plan.homes.clone();
    // The planner records a slot's home shortly after its first instance has started, which may be too late for this deletion.
    for one in plan.placements.iter().filter(|one| one.wanted == Wanted::Run && one.placed >= spec.created) {
        let has_run = state.report_of(one).is_some_and(|report| report.has_run());
        let is_emptied = spec.emptied.iter().any(|emptied| emptied.slot == one.slot && one.placed < emptied.at);
        if let Err(at) = homes.binary_search_by_key(&one.slot, |home| home.slot)
            && has_run
            && !is_emptied
            && template_of(spec, one.revision).is_some_and(|template| has_data(state, template))
        {
            homes.insert(at, Home { slot: one.slot, server: one.server.clone(), since: one.placed });
        }
    }
    if homes.is_empty() {
        return None;
    }
    let sources = sources(state, &spec.template).into_iter().map(str::to_owned).collect();
    Some(DeletedJob { deleted: now, homes, sources })
}

/// Returns the oldest records of deleted jobs, which must be removed to stay within the limit when a record for `job` is added.
pub fn expired_records<'a>(state: &'a ClusterState, job: &Name) -> Vec<&'a Name> {
    let mut others: Vec<_> = state.deleted_jobs.iter().filter(|(name, _)| *name != job).collect();
    others.sort_by_key(|(_, record)| std::cmp::Reverse(record.deleted));
    others.into_iter().skip(RECORDS_MAX - 1).map(|(name, _)| name).collect()
}

/// Returns a slot, such as `db/2`, that would start without its data if this server were removed.
pub fn slot_with_data_on(state: &ClusterState, server: &Name) -> Option<String> {
    let plans = state.job_plans.iter().filter(|(job, _)| state.jobs.get(*job).is_none_or(|spec| spec.run.is_none()));
    let mut homes = plans.flat_map(|(job, plan)| plan.homes.iter().map(move |home| (job, home)));
    homes.find(|(_, home)| home.server == *server).map(|(job, home)| format!("{job}/{}", home.slot))
}

/// Fails if a slot's own volume may be on a server that has not reported its volumes.
pub fn check_slot_reachable(state: &ClusterState, volume: &str) -> Result<()> {
    let Some(slot) = Slot::from_volume_name(volume) else { return Ok(()) };
    let homes = state.job_plans.get(slot.job).map(|plan| &plan.homes).or_else(|| Some(&state.deleted_jobs.get(slot.job)?.homes));
    let mut servers = homes.into_iter().flatten().filter(|home| home.slot == slot.number).map(|home| &home.server);
    match servers.find(|server| state.servers.contains_key(*server) && !state.reports.contains_key(*server)) {
        Some(server) => Err(api::Error::unreachable(format!("server {server} does not answer, and volume {volume} is on it"))),
        None => Ok(()),
    }
}
