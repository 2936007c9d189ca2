//! Converts between a service's spec and a job's definition.
//!
//! This is the only conversion: Docker's clients send a spec, and the flags of `roost service` edit one. A change applies only
//! what differs from the spec that the client has read. The job thereby keeps what Docker cannot express.

use super::{
    Origin, References, ServiceSpec, container, files, given, invalid_choice, networks, placement,
    spec::{Labels, Mode, Replicated, ReplicatedJob, RestartPolicy, TaskSpec, UpdateConfig, nanos, span},
    values::restart_policy,
};
use crate::identifier::SERVICE_LABEL;
use api::{
    Error, Name, Result, Span,
    spec::{
        ContainerTemplate, ImageRef, JobDefinition, JobSpec, PodTemplate, Portion, Restart, Strategy, TaskRules, UpdateRules,
        default_grace, default_healthy,
    },
};

/// Swarm's default for the time in which a new task must not fail.
const MONITOR_TIME: Span = Span::seconds(5);

fn plain() -> Result<JobDefinition> {
    let main = ContainerTemplate::new(Name::parse("container", "main")?, ImageRef::default());
    Ok(JobDefinition::new(PodTemplate::new(ContainerTemplate { restart: Restart::Always, ..main })))
}

/// Returns the job for the spec that `edit` fills in from flags, and warnings.
pub fn create_from_flags(edit: &dyn Fn(&mut ServiceSpec) -> Result<()>) -> Result<(JobDefinition, Vec<String>)> {
    update_from_flags(plain()?, "", edit)
}

/// Lets `edit` change the spec of the job `name` from flags. Returns the job with those changes, and warnings.
pub fn update_from_flags(
    mut job: JobDefinition,
    name: &str,
    edit: &dyn Fn(&mut ServiceSpec) -> Result<()>,
) -> Result<(JobDefinition, Vec<String>)> {
    let old = ServiceSpec { name: name.to_owned(), ..describe_for(&job, Origin::Flags) };
    let mut new = old.clone();
    edit(&mut new)?;
    let warnings = change(&mut job, &old, &mut new, Origin::Flags)?;
    Ok((job, warnings))
}

/// Returns the definition that a new service of a Docker client starts from.
pub fn blank(service: &str) -> Result<JobDefinition> {
    let mut job = plain()?;
    job.template.labels.insert(SERVICE_LABEL.to_owned(), service.to_owned());
    (job.placement.strategy, job.update.monitor) = (Strategy::Spread, Some(MONITOR_TIME));
    Ok(job)
}

/// Returns the spec of a job, without its name and labels.
pub fn describe(job: &JobDefinition, references: &References) -> ServiceSpec {
    describe_for(job, Origin::Api(references))
}

fn describe_for(job: &JobDefinition, origin: Origin) -> ServiceSpec {
    let template = &job.template;
    let Some(main) = template.containers.first() else { return ServiceSpec::default() };
    let mut task = TaskSpec {
        restart: describe_restart(job, main),
        placement: placement::describe(&job.placement, origin),
        force_update: Some(0),
        runtime: "container".to_owned(),
        ..container::describe(main, origin)
    };
    task.container.labels.clone_from(&template.labels);
    task.container.labels.remove(SERVICE_LABEL);
    task.container.stop_grace = (template.stop_grace != default_grace()).then(|| nanos(template.stop_grace));
    networks::describe_naming(&template.naming, &mut task.container);
    let mut update = describe_update(job);
    if let Origin::Api(references) = origin {
        task.networks = networks::describe(template, &references.networks);
        files::describe_references(main, &references.files, &mut task.container);
    } else {
        files::describe_references(main, &[], &mut task.container);
        // A flag that names the size in force still replaces the default, which depends on the count.
        update.parallelism = None;
    }
    let mut spec = ServiceSpec { task, mode: describe_mode(job), update: Some(update), ..ServiceSpec::default() };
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

/// Applies a Docker client's spec to a job, and returns warnings. `new` becomes the spec that clients read back.
pub fn apply(job: &mut JobDefinition, old: &ServiceSpec, new: &mut ServiceSpec, references: &References) -> Result<Vec<String>> {
    normalise(new, references)?;
    // Docker's client adds a missing tag to every update, which must not replace the instances.
    if new.task.container.image.strip_suffix(":latest") == Some(&old.task.container.image) {
        new.task.container.image.clone_from(&old.task.container.image);
    }
    container::refuse_templates(&old.task.container, &new.task.container)?;
    let mut all = change(job, old, new, Origin::Api(references))?;
    if old.name.is_empty() || new.task.networks != old.task.networks {
        networks::set_scope(&mut job.template, new)?;
    }
    all.extend(warnings(job, new));
    Ok(all)
}

/// Applies the differences between two specs to a job, and returns warnings. The job is new if `old` has no name.
fn change(job: &mut JobDefinition, old: &ServiceSpec, new: &mut ServiceSpec, origin: Origin) -> Result<Vec<String>> {
    let is_new = old.name.is_empty();
    if is_new || new.mode != old.mode {
        set_mode(job, &new.mode, is_new, origin)?;
    }
    if is_new || new.task.restart != old.task.restart {
        set_restart(job, &new.task.restart, is_new, origin)?;
    }
    if new.update != old.update {
        set_update(&mut job.update, old.update.as_ref(), new.update.as_ref(), origin)?;
    }
    let (before, wanted) = (&old.task.placement, &new.task.placement);
    job.placement.per_server = given(&wanted.max_replicas);
    if wanted.constraints != before.constraints {
        placement::constrain(&mut job.placement, &wanted.constraints, origin)?;
    }
    if wanted.preferences != before.preferences {
        placement::prefer(&mut job.placement, &wanted.preferences, &new.name);
        job.template.labels.insert(SERVICE_LABEL.to_owned(), new.name.clone());
    }
    apply_to_pod(&mut job.template, old, new, origin)?;
    let main = job.template.containers.first_mut().ok_or_else(|| Error::usage("the job has no container"))?;
    let (before, wanted) = (&old.task.container, &new.task.container);
    if (&wanted.secrets, &wanted.configs) != (&before.secrets, &before.configs) {
        files::project(main, wanted, origin)?;
    }
    container::apply(main, &old.task, &mut new.task, origin)
}

fn apply_to_pod(template: &mut PodTemplate, old: &ServiceSpec, new: &ServiceSpec, origin: Origin) -> Result<()> {
    let (before, container) = (&old.task.container, &new.task.container);
    let own = template.labels.remove_entry(SERVICE_LABEL);
    template.labels.clone_from(&container.labels);
    template.labels.extend(own);
    template.stop_grace = container.stop_grace.map_or(default_grace(), |nanos| span(nanos).unwrap_or_default());
    if let Some(start) = container.health.timing.start_period.filter(|_| old.name.is_empty()) {
        template.healthy_deadline = Span(start.0.saturating_add(default_healthy().0));
    }
    if (&container.hostname, &container.hosts, &container.dns) != (&before.hostname, &before.hosts, &before.dns) {
        networks::set_naming(&mut template.naming, container)?;
    }
    if new.endpoint.ports != old.endpoint.ports {
        networks::publish(template, &new.endpoint.ports, origin)?;
    }
    // The flags of an update do not name networks, so the job keeps its own.
    let changes_ingress = origin.is_api() && new.endpoint.ports.is_empty() != old.endpoint.ports.is_empty();
    if changes_ingress || new.task.networks != old.task.networks {
        networks::join(template, &new.task.networks, origin)?;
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

fn set_mode(job: &mut JobDefinition, mode: &Mode, is_new: bool, origin: Origin) -> Result<()> {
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
        let task = job.task.get_or_insert(TaskRules { keep_instances: is_new && origin.is_api(), ..TaskRules::default() });
        let replicated = mode.replicated_job.as_ref().map(|own| own.concurrent.unwrap_or(1).max(1));
        task.parallelism = if origin.is_api() { replicated } else { mode.concurrent };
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

fn set_restart(job: &mut JobDefinition, policy: &RestartPolicy, is_new: bool, origin: Origin) -> Result<()> {
    let condition = if policy.condition.is_empty() { "any" } else { policy.condition.as_str() };
    let invalid = || invalid_choice("RestartPolicy.Condition", condition, "any, on-failure or none");
    let mut restart = restart_policy(condition).ok_or_else(invalid)?;
    // In a spec of Docker's, zero attempts mean that there is no limit.
    let (attempts, pause) = (policy.max_attempts.filter(|most| *most > 0 || !origin.is_api()), policy.delay.and_then(span));
    // In flags, the condition also decides whether the job is a task.
    match (origin, restart) {
        (Origin::Flags, Restart::No) if job.task.is_none() => job.task = Some(TaskRules::default()),
        (Origin::Flags, Restart::Always) if job.schedule.is_some() => {
            return Err(Error::usage("a scheduled job runs to completion: leave out --restart-condition any"));
        }
        (Origin::Flags, Restart::Always) if !is_new => job.task = None,
        _ => {}
    }
    if let Some(task) = &mut job.task {
        task.retries = if restart == Restart::No { 0 } else { attempts.unwrap_or(TaskRules::UNLIMITED) };
        (task.retry_pause, restart) = (pause, Restart::No);
    } else if origin.is_api() {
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

fn set_update(rules: &mut UpdateRules, old: Option<&UpdateConfig>, new: Option<&UpdateConfig>, origin: Origin) -> Result<()> {
    let config = new.cloned().unwrap_or_default();
    let size = new.map(|new| new.parallelism.filter(|size| *size > 0).unwrap_or(JobSpec::COUNT_MAX));
    rules.interval = span(config.delay).unwrap_or_default();
    // The flags have no choice of order or failure action, and the time to monitor holds for one update.
    if !origin.is_api() {
        rules.parallel = config.parallelism.and(size).or(rules.parallel);
        return Ok(());
    }
    rules.monitor = span(config.monitor).or(Some(MONITOR_TIME));
    rules.no_rollback = match config.failure_action.as_str() {
        "" | "pause" | "rollback" => false,
        "continue" => true,
        other => return Err(invalid_choice("FailureAction", other, "pause, continue or rollback")),
    };
    if old.zip(new).is_some_and(|(old, new)| (old.parallelism, &old.order) == (new.parallelism, &new.order)) {
        return Ok(());
    }
    (rules.surge, rules.recreate) = (None, false);
    (rules.parallel, rules.unavailable) = match config.order.as_str() {
        "" | "start-first" => (size, None),
        "stop-first" => (None, size.map(Portion::Count)),
        other => return Err(invalid_choice("Order", other, "stop-first or start-first")),
    };
    Ok(())
}
