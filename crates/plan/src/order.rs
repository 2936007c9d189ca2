//! Order: instances are placed when what has to come first is there.

use crate::{
    look::{Look, Sight},
    template::{effective_revision, is_completed},
};
use api::{
    Name, Snapshot,
    plan::{JobPlan, Placement, Wanted},
    report::{InstanceReport, Phase},
    spec::{After, Condition, JobSpec, PodTemplate},
};
use std::collections::BTreeSet;

/// The first that a template waits for and that is not there yet.
pub(crate) fn awaited<'t>(look: &Look<'_>, template: &'t PodTemplate) -> Option<&'t After> {
    template.after.iter().find(|after| !is_met(look, after))
}

/// Why it waits.
pub(crate) fn reason(look: &Look<'_>, after: &After) -> String {
    let name = &after.name;
    let known = look.snapshot.containers.contains_key(name) || look.snapshot.jobs.contains_key(name);
    if let Some(report) = over(look.snapshot, after) {
        let how = report.exit_code.map_or_else(|| "failed".to_owned(), |code| format!("has ended with exit code {code}"));
        return format!("it comes after {name}, which {how}");
    }
    if known { after.reason("it") } else { format!("it comes after {name}, which is not there") }
}

/// Whether something that a template waits for will not come by itself.
pub fn is_stuck(snapshot: &Snapshot, template: &PodTemplate) -> bool {
    template.after.iter().any(|after| over(snapshot, after).is_some())
}

/// How a container ended that is waited for and is not started again. A job replaces what ends.
fn over<'s>(snapshot: &'s Snapshot, after: &After) -> Option<&'s InstanceReport> {
    let spec = snapshot.containers.get(&after.name)?;
    let placement = snapshot.container_plans.get(&after.name)?.placement.as_ref().filter(|one| one.belongs_to(spec.created))?;
    let report = snapshot.report_of(placement).filter(|report| matches!(report.phase, Phase::Exited | Phase::Failed))?;
    let is_met = match after.is {
        Condition::Started => report.has_run(),
        Condition::Healthy => false,
        Condition::Completed => report.exit_code == Some(0),
    };
    (!is_met).then_some(report)
}

/// The circle that would close if `name` came after what this template says: `web, db, web`.
pub fn circle(snapshot: &Snapshot, name: &Name, template: &PodTemplate) -> Option<String> {
    let of = |name: &Name| {
        let job = snapshot.jobs.get(name).map(|spec| &spec.template);
        job.or_else(|| snapshot.containers.get(name).map(|spec| &spec.template))
    };
    // Each with the way that led to it.
    let mut open: Vec<Vec<&Name>> = template.after.iter().map(|after| vec![&after.name]).collect();
    let mut seen = BTreeSet::new();
    while let Some(way) = open.pop() {
        let last = *way.last()?;
        if last == name {
            let names = std::iter::once(name).chain(way);
            return Some(names.map(Name::as_str).collect::<Vec<_>>().join(", "));
        }
        let next = if seen.insert(last) { of(last) } else { None };
        let next = next.into_iter().flat_map(|template| &template.after);
        open.extend(next.map(|after| way.iter().copied().chain([&after.name]).collect()));
    }
    None
}

/// Containers and jobs that come after this one.
pub fn followers(snapshot: &Snapshot, name: &Name) -> Vec<Name> {
    let follows = |template: &PodTemplate| template.after.iter().any(|after| after.name == *name);
    let lone = snapshot.containers.iter().filter(|(_, spec)| follows(&spec.template)).map(|(name, _)| name);
    let jobs = snapshot.jobs.iter().filter(|(_, spec)| follows(&spec.template)).map(|(name, _)| name);
    lone.chain(jobs).cloned().collect()
}

fn is_met(look: &Look<'_>, after: &After) -> bool {
    let (snapshot, name) = (look.snapshot, &after.name);
    if let Some(spec) = snapshot.containers.get(name) {
        let placement = snapshot.container_plans.get(name).and_then(|plan| plan.placement.as_ref());
        return placement.is_some_and(|one| one.belongs_to(spec.created) && is_there(look, one, after.is));
    }
    snapshot.jobs.get(name).is_some_and(|spec| all_are_there(look, spec, after.is))
}

fn all_are_there(look: &Look<'_>, spec: &JobSpec, is: Condition) -> bool {
    let none = JobPlan::default();
    let plan = look.snapshot.job_plans.get(&spec.name).map_or(&none, |plan| plan.as_ref());
    let revision = effective_revision(spec, Some(plan));
    (1..=spec.count).all(|slot| {
        let own = plan.placements.iter().filter(|one| one.slot == slot && one.belongs_to(spec.created));
        is_completed(plan, slot, revision) || own.into_iter().any(|one| is_there(look, one, is))
    })
}

fn is_there(look: &Look<'_>, placement: &Placement, is: Condition) -> bool {
    let report = look.report(placement);
    placement.wanted == Wanted::Run
        && match is {
            Condition::Started => report.is_some_and(InstanceReport::has_run),
            Condition::Healthy => look.sight(placement) == Sight::Serving,
            Condition::Completed => report.is_some_and(|report| report.phase == Phase::Exited && report.exit_code == Some(0)),
        }
}
