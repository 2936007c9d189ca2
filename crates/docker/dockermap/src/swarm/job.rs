//! Converts between a service's spec and a job's definition.
//!
//! A change applies only what differs from the spec that the client has read. The job thereby keeps what Docker cannot express.

use super::{
    References, ServiceSpec, container, files, given, invalid_choice, networks, placement,
    spec::{Labels, Mode, Replicated, ReplicatedJob, RestartPolicy, TaskSpec, UpdateConfig, nanos, span},
    values::restart_policy,
};
use crate::identifier::SERVICE_LABEL;
use api::{
    Error, Name, Result, Span,
    spec::{
        ContainerTemplate, ImageRef, JobDefinition, JobSpec, PodTemplate, Portion, Restart, Strategy, TaskRules, UpdateRules,
        default_grace,
    },
};

/// Swarm's default for the time in which a new task must not fail.
const MONITOR_TIME: Span = Span::seconds(5);

/// Returns the definition that a new service starts from.
pub fn blank(service: &str) -> Result<JobDefinition> {
    let main = ContainerTemplate::new(Name::parse("container", "main")?, ImageRef::default());
    let mut job = JobDefinition::new(PodTemplate::new(ContainerTemplate { restart: Restart::Always, ..main }));
    job.template.labels.insert(SERVICE_LABEL.to_owned(), service.to_owned());
    (job.placement.strategy, job.update.monitor) = (Strategy::Spread, Some(MONITOR_TIME));
    Ok(job)
}

/// Returns the spec of a job, without its name and labels.
pub fn describe(job: &JobDefinition, references: &References) -> ServiceSpec {
    let template = &job.template;
    let Some(main) = template.containers.first() else { return ServiceSpec::default() };
    let mut task = TaskSpec {
        restart: describe_restart(job, main),
        placement: placement::describe(&job.placement),
        networks: networks::describe(template, &references.networks),
        force_update: Some(0),
        runtime: "container".to_owned(),
        ..container::describe(main)
    };
    task.container.labels.clone_from(&template.labels);
    task.container.labels.remove(SERVICE_LABEL);
    task.container.stop_grace = (template.stop_grace != default_grace()).then(|| nanos(template.stop_grace));
    networks::describe_naming(&template.naming, &mut task.container);
    files::describe_references(main, &references.files, &mut task.container);
    let mut spec = ServiceSpec { task, mode: describe_mode(job), update: Some(describe_update(job)), ..ServiceSpec::default() };
    spec.endpoint.mode.push_str("vip");
    spec.endpoint.ports = networks::describe_ports(template);
    spec
}

/// Fills in what Swarm fills in, and replaces the names of networks with their ids.
fn normalise(spec: &mut ServiceSpec, references: &References) -> Result<()> {
    let default = |text: &mut String, value: &str| *text = given(text).map_or(value.to_owned(), |own| own.to_lowercase());
    let deprecated = std::mem::take(&mut spec.networks);
    spec.task.networks = given(&spec.task.networks).unwrap_or(deprecated);
    for network in &mut spec.task.networks {
        network.target = references.networks.find(&network.target)?.id.clone();
    }
    for port in &mut spec.endpoint.ports {
        default(&mut port.protocol, "tcp");
        default(&mut port.mode, "ingress");
    }
    default(&mut spec.endpoint.mode, "vip");
    default(&mut spec.task.runtime, "container");
    spec.task.force_update.get_or_insert(0);
    if spec.task.runtime != "container" || spec.task.container.image.is_empty() {
        return Err(Error::usage("a service needs the runtime container, and an image in TaskTemplate.ContainerSpec"));
    }
    if !matches!(spec.endpoint.mode.as_str(), "vip" | "dnsrr") {
        return Err(invalid_choice("EndpointSpec.Mode", &spec.endpoint.mode, "vip or dnsrr"));
    }
    Ok(())
}

/// Applies the differences between two specs to a job, and returns warnings. `new` becomes the spec that clients read back.
pub fn apply(job: &mut JobDefinition, old: &ServiceSpec, new: &mut ServiceSpec, references: &References) -> Result<Vec<String>> {
    normalise(new, references)?;
    // Docker's client adds a missing tag to every update, which must not replace the instances.
    if new.task.container.image.strip_suffix(":latest") == Some(&old.task.container.image) {
        new.task.container.image.clone_from(&old.task.container.image);
    }
    let is_new = old.name.is_empty();
    if is_new || new.mode != old.mode {
        set_mode(job, &new.mode, is_new)?;
    }
    if is_new || new.task.restart != old.task.restart {
        set_restart(job, &new.task.restart)?;
    }
    if new.update != old.update {
        set_update(&mut job.update, old.update.as_ref(), new.update.as_ref())?;
    }
    let (before, wanted) = (&old.task.placement, &new.task.placement);
    job.placement.per_server = given(&wanted.max_replicas);
    if wanted.constraints != before.constraints {
        placement::constrain(&mut job.placement, &wanted.constraints, &references.servers)?;
    }
    if wanted.preferences != before.preferences {
        placement::prefer(&mut job.placement, &wanted.preferences, &new.name);
        job.template.labels.insert(SERVICE_LABEL.to_owned(), new.name.clone());
    }
    apply_to_pod(&mut job.template, old, new, references)?;
    let main = job.template.containers.first_mut().ok_or_else(|| Error::usage("the job has no container"))?;
    let (before, wanted) = (&old.task.container, &new.task.container);
    if (&wanted.secrets, &wanted.configs) != (&before.secrets, &before.configs) {
        files::project(main, wanted, &references.files)?;
    }
    let mut all = container::apply(main, &old.task, &mut new.task)?;
    all.extend(warnings(job, new));
    Ok(all)
}

fn apply_to_pod(template: &mut PodTemplate, old: &ServiceSpec, new: &ServiceSpec, references: &References) -> Result<()> {
    let container = &new.task.container;
    let own = template.labels.remove_entry(SERVICE_LABEL);
    template.labels.clone_from(&container.labels);
    template.labels.extend(own);
    template.stop_grace = container.stop_grace.map_or(default_grace(), |nanos| span(nanos).unwrap_or_default());
    networks::set_naming(&mut template.naming, container)?;
    if new.endpoint.ports != old.endpoint.ports {
        networks::publish(template, &new.endpoint.ports)?;
    }
    if old.name.is_empty() || new.task.networks != old.task.networks {
        networks::set_scope(template, new)?;
    }
    if new.task.networks != old.task.networks || new.endpoint.ports.is_empty() != old.endpoint.ports.is_empty() {
        networks::join(template, &new.task.networks, &references.networks)?;
    }
    Ok(())
}

fn warnings(job: &JobDefinition, spec: &ServiceSpec) -> impl Iterator<Item = String> {
    let restart = &spec.task.restart;
    let all = [
        (
            restart.max_attempts > Some(0) && job.task.is_none() && !job.template.persistent,
            "RestartPolicy.MaxAttempts has no effect with the condition any: use on-failure",
        ),
        (
            !job.template.publish_locally && spec.endpoint.ports.iter().any(|port| port.mode == "host"),
            "PublishMode host has no effect, because another port of the service has the mode ingress",
        ),
        (!job.template.naming.servers.is_empty(), "with DNSConfig.Nameservers, the names of other services do not resolve"),
    ];
    all.into_iter().filter(|(applies, _)| *applies).map(|(_, text)| text.to_owned())
}

pub fn describe_mode(job: &JobDefinition) -> Mode {
    let (mut mode, count) = (Mode::default(), job.count.map(|count| if job.stopped { 0 } else { count }));
    match (job.placement.global, job.settings().is_task()) {
        (true, true) => mode.global_job = Some(Labels::new()),
        (true, false) => mode.global = Some(Labels::new()),
        (false, true) => {
            let concurrent = job.task.as_ref().and_then(|task| task.parallelism).or(job.count);
            mode.replicated_job = Some(ReplicatedJob { concurrent, completions: count });
        }
        (false, false) => mode.replicated = Some(Replicated { replicas: count }),
    }
    mode
}

fn set_mode(job: &mut JobDefinition, mode: &Mode, is_new: bool) -> Result<()> {
    let before = (job.placement.global, job.settings().is_task());
    let (count, is_task) = match (&mode.replicated, &mode.global, &mode.replicated_job, &mode.global_job) {
        (own, None, None, None) => (Some(own.as_ref().and_then(|own| own.replicas).unwrap_or(1)), false),
        (None, Some(_), None, None) => (None, false),
        (None, None, Some(own), None) => (Some(own.completions.or(own.concurrent).unwrap_or(1)), true),
        (None, None, None, Some(_)) => (None, true),
        _ => return Err(Error::usage("a service has only one mode")),
    };
    if !is_new && before != (count.is_none(), is_task) {
        return Err(Error::usage("service mode change is not allowed").hint("remove the service, and create it again"));
    }
    (job.count, job.placement.global, job.stopped) = (count, count.is_none(), false);
    if is_task {
        let task = job.task.get_or_insert(TaskRules { keep_instances: is_new, ..TaskRules::default() });
        task.parallelism = mode.replicated_job.as_ref().map(|own| own.concurrent.unwrap_or(1).max(1));
    }
    Ok(())
}

pub fn describe_restart(job: &JobDefinition, main: &ContainerTemplate) -> RestartPolicy {
    let (condition, max_attempts) = match (job.task.as_ref().map(|task| task.retries), main.restart) {
        (Some(0), _) | (None, Restart::No) => ("none", None),
        (Some(retries), _) => ("on-failure", (retries != TaskRules::UNLIMITED).then_some(retries)),
        (None, Restart::OnFailure) => ("on-failure", main.restarts_max),
        (None, Restart::Always) => ("any", None),
    };
    let delay = job.task.as_ref().map_or(job.template.restart_pause, |task| task.retry_pause).map(nanos);
    RestartPolicy { condition: condition.to_owned(), delay, max_attempts, window: None }
}

fn set_restart(job: &mut JobDefinition, policy: &RestartPolicy) -> Result<()> {
    let condition = if policy.condition.is_empty() { "any" } else { policy.condition.as_str() };
    let invalid = || invalid_choice("RestartPolicy.Condition", condition, "any, on-failure or none");
    let mut restart = restart_policy(condition).ok_or_else(invalid)?;
    let (attempts, pause) = (policy.max_attempts.filter(|most| *most > 0), policy.delay.and_then(span));
    if let Some(task) = &mut job.task {
        task.retries = if restart == Restart::No { 0 } else { attempts.unwrap_or(TaskRules::UNLIMITED) };
        (task.retry_pause, restart) = (pause, Restart::No);
    } else {
        job.template.restart_pause = pause;
        // Only a persistent instance stays down after a failure. The instances of `roost compose` are always persistent.
        let may_end = restart == Restart::No || (restart == Restart::OnFailure && attempts.is_some());
        if may_end || job.template.labels.contains_key(SERVICE_LABEL) {
            (job.template.persistent, job.template.restart_in_place) = (may_end, may_end);
        }
    }
    if let Some(main) = job.template.containers.first_mut() {
        (main.restart, main.restarts_max) = (restart, attempts.filter(|_| restart == Restart::OnFailure));
    }
    Ok(())
}

pub fn describe_update(job: &JobDefinition) -> UpdateConfig {
    // The count is left out, so that scaling does not change this part of the spec.
    let (rules, size) = (&job.update, job.update.batch_size(1));
    UpdateConfig {
        parallelism: Some(if rules.recreate || size >= JobSpec::COUNT_MAX { 0 } else { size }),
        delay: nanos(rules.interval),
        failure_action: if rules.no_rollback { "continue" } else { "pause" }.to_owned(),
        monitor: nanos(rules.monitor_time(&job.template)),
        max_failure_ratio: 0.0,
        order: if rules.limits(1, false).surge == 0 { "stop-first" } else { "start-first" }.to_owned(),
    }
}

fn set_update(rules: &mut UpdateRules, old: Option<&UpdateConfig>, new: Option<&UpdateConfig>) -> Result<()> {
    let config = new.cloned().unwrap_or_default();
    (rules.interval, rules.monitor) = (span(config.delay).unwrap_or_default(), span(config.monitor).or(Some(MONITOR_TIME)));
    rules.no_rollback = match config.failure_action.as_str() {
        "" | "pause" | "rollback" => false,
        "continue" => true,
        other => return Err(invalid_choice("FailureAction", other, "pause, continue or rollback")),
    };
    if old.zip(new).is_some_and(|(old, new)| (old.parallelism, &old.order) == (new.parallelism, &new.order)) {
        return Ok(());
    }
    let size = new.map(|new| new.parallelism.filter(|size| *size > 0).unwrap_or(JobSpec::COUNT_MAX));
    (rules.surge, rules.recreate) = (None, false);
    (rules.parallel, rules.unavailable) = match config.order.as_str() {
        "" | "start-first" => (size, None),
        "stop-first" => (None, size.map(Portion::Count)),
        other => return Err(invalid_choice("Order", other, "stop-first or start-first")),
    };
    Ok(())
}
