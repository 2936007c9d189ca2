//! Finds the rules of jobs, and checks that a rule and its job fit together.

use api::{
    Bytes, ClusterState, Cpu, Error, Name, Result,
    resource::{
        Autoscaler, Kind, Record, Spec,
        autoscaler::{DEFAULT_CPU, MAX_PERCENT_OF_LIMIT},
    },
    spec::{JobSpec, Limits, PodTemplate, validate},
};

/// Returns the job's autoscaling rule, if it has one.
pub fn rule_of<'a>(state: &'a ClusterState, job: &Name) -> Option<&'a Autoscaler> {
    rule_in(state.records.get(Kind::Autoscaler, job)?)
}

/// Returns every job that has a rule, with the rule.
pub fn rules(state: &ClusterState) -> impl Iterator<Item = (&JobSpec, &Autoscaler)> {
    let records = state.records.of_kind(Kind::Autoscaler);
    records.filter_map(|record| Some((state.jobs.get(&record.name)?.as_ref(), rule_in(record)?)))
}

fn rule_in(record: &Record) -> Option<&Autoscaler> {
    if let Spec::Autoscaler(rule) = &record.spec { Some(rule) } else { None }
}

/// Validates a rule against its job. A rule that can add instances and has no target gets the default CPU target.
pub fn admit(state: &ClusterState, name: &Name, mut rule: Autoscaler) -> Result<Autoscaler> {
    let job = find_job(state, name)?;
    if let Some((kind, owner)) = state.owners.get(name) {
        return Err(Error::usage(format!("job {name} belongs to {} {owner}, and cannot be autoscaled", kind.as_str())));
    }
    if let Some(obstacle) = obstacle(job) {
        return Err(Error::usage(format!("job {name} cannot be autoscaled, because it {obstacle}")));
    }
    if rule.targets().is_empty() && rule.awake_min() < rule.max {
        rule.cpu = Some(DEFAULT_CPU);
    }
    let template = &crate::effective_definition(state, job).template;
    if rule.basis.is_none() && rule.memory.is_some() && memory_limit(template).is_none() {
        return Err(Error::usage(format!("a memory target is a share of the memory limit, and job {name} has none"))
            .hint(format!("set one first, for example: roost job upgrade {name} --memory 256M")));
    }
    if rule.basis.is_none() && rule.cpu.is_some_and(|target| target > MAX_PERCENT_OF_LIMIT) && cpu_limit(template).is_some() {
        let most = MAX_PERCENT_OF_LIMIT;
        return Err(Error::usage(format!("job {name} cannot exceed its CPU limit, so the cpu target must be at most {most}%")));
    }
    validate::check(crate::traffic::check_rule(state, name, &rule))?;
    validate::check(validate::job(&JobSpec { count: rule.max, ..job.clone() }))?;
    Ok(rule)
}

fn find_job<'a>(state: &'a ClusterState, name: &Name) -> Result<&'a JobSpec> {
    let missing = || {
        let error = Error::not_found(format!("no job {name}"));
        if state.containers.contains_key(name) {
            error.hint(format!("{name} is a container; to make a job of it: roost job add {name} 1"))
        } else {
            error.suggest(name.as_str(), state.jobs.keys().map(Name::as_str))
        }
    };
    state.jobs.get(name).map(AsRef::as_ref).ok_or_else(missing)
}

/// Refuses a change that would turn a job with a rule into one that cannot have a rule.
pub fn check_job(state: &ClusterState, job: &JobSpec) -> Result<()> {
    let name = &job.name;
    let Some(obstacle) = rule_of(state, name).and_then(|_| obstacle(job)) else { return Ok(()) };
    Err(Error::conflict(format!("job {name} has an autoscaling rule, which cannot apply to a job that {obstacle}"))
        .hint(format!("delete the rule first: roost autoscale delete {name}")))
}

/// Returns why a job's count cannot follow its load, as the end of a sentence about the job.
fn obstacle(job: &JobSpec) -> Option<&'static str> {
    if job.schedule.is_some() {
        Some("runs on a schedule")
    } else if job.is_task() {
        Some("is a task")
    } else {
        job.placement.global.then_some("is global")
    }
}

/// Returns the CPU limit of a pod, if each of its containers has one.
pub(super) fn cpu_limit(template: &PodTemplate) -> Option<Cpu> {
    total_limit(template, |limits| limits.cpu.map(|cpu| u64::from(cpu.0))).and_then(|total| total.try_into().ok()).map(Cpu)
}

/// Returns the memory limit of a pod, if each of its containers has one.
pub(super) fn memory_limit(template: &PodTemplate) -> Option<Bytes> {
    total_limit(template, |limits| limits.memory.map(|memory| memory.0)).map(Bytes)
}

fn total_limit(template: &PodTemplate, limit: impl Fn(&Limits) -> Option<u64>) -> Option<u64> {
    let mut running = template.containers.iter().filter(|container| !template.ends_early(container));
    running.try_fold(0u64, |total, container| total.checked_add(limit(&container.limits)?)).filter(|total| *total > 0)
}
