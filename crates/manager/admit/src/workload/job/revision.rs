//! Admission of requests that give a job a new revision: upgrades, rollbacks and restarts.

use super::{check_not_run, check_ports, check_settings};
use crate::{image, references};
use api::{
    ClusterState, Error, Name, Result, Span, Timestamp,
    image::normalise,
    spec::{
        ImageRef, JobDefinition, JobRevision, JobSettings, JobSpec, PodTemplate, ProjectedFile, PublishedPort, Vip, validate,
    },
    view::{JobEdit, UpgradeRequest},
};
use plan::storage::locality::carry_volumes;
use std::sync::Arc;

/// Returns the revision whose template and settings the job has in force.
pub(super) fn in_force(state: &ClusterState, spec: &JobSpec) -> u32 {
    plan::effective_revision(spec, state.job_plans.get(&spec.name).map(AsRef::as_ref))
}

/// Validates an upgrade or rollback and returns the job's spec with the new template and settings as its next revision.
pub fn upgrade(state: &ClusterState, spec: &JobSpec, request: &UpgradeRequest, now: Timestamp) -> Result<JobSpec> {
    check_not_run(spec)?;
    let current = plan::effective_definition(state, spec);
    let (template, mut settings) = match request.rollback {
        Some(revision) => {
            let past = earlier_revision(spec, revision, in_force(state, spec))?;
            let mut template = PodTemplate::clone(&past.template);
            carry_volumes(state, &spec.name, Some(&current.template), &mut template);
            (template, past.settings.clone().unwrap_or_else(|| current.settings()))
        }
        None => {
            let edited = request.edit.as_deref().map_or(Ok(&current), |edit| check_edit(&spec.name, &current, edit))?;
            (upgraded_template(state, spec, &edited.template, request)?, edited.settings())
        }
    };
    plan::check_platform(state, &template, &settings.placement.servers)?;
    settings.vip = assign_vip(state, spec, settings.vip, &template)?;
    settings.update.interval = request.interval.unwrap_or(settings.update.interval);
    settings.update.parallel = request.parallel.or(settings.update.parallel);
    // By default, a rollback skips the period in which new instances are monitored: the earlier revision has already worked, and
    // the rollback is urgent.
    settings.update.monitor = request.monitor.or(request.rollback.map(|_| Span(0)));
    let follow = plan::workload::follow_tag::after_upgrade(state, spec, &template, request.rollback.is_some());
    let next = NextRevision { number: spec.next_revision(), template, settings };
    let fresh = JobSpec { follow, unguarded: request.rollback.is_some(), ..revised(state, spec, next, now) };
    check_changed(state, &current, &fresh)?;
    plan::storage::locality::check_upgrade(state, &fresh, &current)?;
    if request.rollback.is_none() && fresh.placement.avoid != current.placement.avoid {
        references::check_avoided_exist(state, &fresh)?;
    }
    Ok(fresh)
}

/// Returns the job with a new revision that equals the one in force, so that every instance is replaced or a task runs again. A
/// stopped job is started by it.
pub fn restart(state: &ClusterState, spec: &JobSpec, now: Timestamp) -> Result<JobSpec> {
    check_not_run(spec)?;
    let (name, current) = (&spec.name, plan::effective_definition(state, spec));
    if current.schedule.is_some() {
        let error = Error::usage(format!("job {name} runs on a schedule, and has no instances to restart"));
        return Err(error.hint(format!("to run it now: roost job run {name}")));
    }
    let follow = plan::workload::follow_tag::after_upgrade(state, spec, &current.template, false);
    let next = NextRevision { number: spec.next_revision(), template: current.template.clone(), settings: current.settings() };
    let fresh = revised(state, spec, next, now);
    Ok(JobSpec { follow, stopped: false, unmonitored: true, ..fresh })
}

/// The revision that a job gets next.
pub(super) struct NextRevision {
    pub number: u32,
    pub template: PodTemplate,
    pub settings: JobSettings,
}

/// Returns the job with `next` as its newest revision.
pub(super) fn revised(state: &ClusterState, spec: &JobSpec, next: NextRevision, now: Timestamp) -> JobSpec {
    let active = in_force(state, spec);
    let has_failed = active != spec.revision || plan::task_status(state, spec).is_some_and(|status| status.failure.is_some());
    let mut fresh = spec.clone();
    fresh.revise(next.number, Arc::new(next.template), has_failed, now);
    fresh.set_settings(next.settings);
    plan::trim_history(&mut fresh, state.job_plans.get(&spec.name).map(AsRef::as_ref), active);
    fresh
}

/// Validates a job whose definition was `before`.
pub(super) fn check_changed(state: &ClusterState, before: &JobDefinition, fresh: &JobSpec) -> Result<()> {
    validate::check(validate::job(fresh))?;
    plan::autoscale::check_job(state, fresh)?;
    check_settings(state, Some(before), fresh)?;
    plan::storage::locality::check_added_volumes(state, fresh, &before.template)?;
    plan::storage::locality::check_changed_job(state, fresh, &before.template)?;
    plan::storage::locality::check_added_slot_volumes(state, fresh)?;
    check_ports(state, fresh)
}

/// Validates a job's virtual address and fills in its defaults. If no address is named, the job keeps the one that it has.
pub(super) fn assign_vip(state: &ClusterState, spec: &JobSpec, vip: Option<Vip>, template: &PodTemplate) -> Result<Option<Vip>> {
    let Some(mut vip) = vip else { return Ok(None) };
    vip.address = vip.address.or(spec.vip.as_ref().and_then(|own| own.address));
    if spec.vip.as_ref() == Some(&vip) {
        return Ok(Some(vip));
    }
    let mut others = state.clone();
    others.jobs.remove(&spec.name);
    plan::virtual_address(&others, vip, template).map(Some)
}

/// Gives each port that asks for any host port the one that it has in `previous`.
pub(super) fn keep_host_ports(previous: &PodTemplate, template: &mut PodTemplate) {
    for at in 0..template.publish.len() {
        let port = template.publish[at];
        let is_free = |old: &PublishedPort| {
            template.publish.iter().all(|own| own.host == 0 || own.host_ports().overlap(old.host_ports()).is_none())
        };
        if let Some(old) = previous.publish.iter().find(|old| port == PublishedPort { host: 0, ..**old } && is_free(old)) {
            template.publish[at] = *old;
        }
    }
}

/// Returns the definition that an edit asks for, unless the job has changed since the client read it.
fn check_edit<'a>(name: &Name, current: &JobDefinition, JobEdit { from, to }: &'a JobEdit) -> Result<&'a JobDefinition> {
    if (&from.template, from.settings()) != (&current.template, current.settings()) {
        return Err(Error::conflict(format!("job {name} was changed meanwhile"))
            .with_reason(api::Reason::Outdated)
            .hint("repeat the command"));
    }
    if (to.count, &to.offers, &to.follow, to.stopped) != (from.count, &from.offers, &from.follow, from.stopped) {
        return Err(Error::usage("an upgrade does not change a job's count, offers, follow or stopped: use their own routes"));
    }
    Ok(to)
}

/// Returns an earlier revision. Revision 0 means the last one that was in effect before the current one.
fn earlier_revision(spec: &JobSpec, revision: u32, in_force: u32) -> Result<&JobRevision> {
    let found = if revision == 0 {
        spec.history.iter().rev().find(|old| old.revision != in_force && !old.failed)
    } else {
        spec.history.iter().find(|old| old.revision == revision)
    };
    match found {
        Some(old) => Ok(old),
        None if revision == 0 => Err(Error::not_found(format!("job {} has no earlier revision to go back to", spec.name))),
        None => {
            let known: Vec<_> = spec.history.iter().map(|old| old.revision.to_string()).collect();
            Err(Error::not_found(format!("job {} has no revision {revision}", spec.name)).detail(if known.is_empty() {
                "the job has no earlier revisions".to_owned()
            } else {
                format!("revisions kept: {}", known.join(", "))
            }))
        }
    }
}

/// Returns `base` with the request's changes applied and its images resolved again. It keeps the anonymous volumes of `base`.
fn upgraded_template(state: &ClusterState, spec: &JobSpec, base: &PodTemplate, request: &UpgradeRequest) -> Result<PodTemplate> {
    let mut template = base.clone();
    for container in &mut template.containers {
        if normalise(&container.image.name).is_ok_and(|name| state.image_named(&name).is_some()) {
            container.image.digest = None;
        }
    }
    if let Some(first) = template.containers.first_mut() {
        if let Some(image) = &request.image {
            first.image = ImageRef { name: image.clone(), digest: None };
        }
        first.env.extend(request.env.clone());
        if let Some(command) = &request.command {
            first.command = Some(command.clone());
        }
        if let Some(limits) = &request.limits {
            first.limits = limits.clone().or(first.limits.clone());
        }
        change_files(&mut first.files, request, &spec.name)?;
    }
    image::resolve(state, &mut template)?;
    if request.edit.is_some() || request.changes_files() {
        references::check_no_rendered_files(&template)?;
    }
    references::check(state, &template)?;
    keep_host_ports(&spec.template, &mut template);
    crate::project::apply_default_limits(state, &spec.name, &mut template);
    plan::choose_ports(state, &mut template, &spec.name, plan::PortScope::Everywhere);
    carry_volumes(state, &spec.name, Some(base), &mut template);
    Ok(template)
}

fn change_files(files: &mut Vec<ProjectedFile>, request: &UpgradeRequest, job: &Name) -> Result<()> {
    let unknown = request.remove_files.iter().find(|source| files.iter().all(|file| file.from != **source));
    if let Some((kind, name)) = unknown.and_then(|source| source.resource()) {
        return Err(Error::not_found(format!("job {job} has no {} {name}", kind.as_str())));
    }
    files.retain(|file| !request.remove_files.contains(&file.from) && request.files.iter().all(|new| new.path != file.path));
    files.extend(request.files.iter().cloned());
    Ok(())
}
