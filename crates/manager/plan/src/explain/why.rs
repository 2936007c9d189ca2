//! Generates the explanations that `roost why` prints for containers, jobs, instances and servers.

use crate::{
    diagnosis::{self, Finding},
    network::dns_names::address,
    planner::{
        capacity::{Pending, build_fleet},
        cluster_view::{ClusterView, ObservedState},
    },
    schedule::{ADD_SERVER, PlacementFailure, summary},
    workload::{
        container,
        job::{self, Groups, Job, PlacementInputs},
        start_order,
        template::{effective_revision, is_completed, template_of},
        workloads,
    },
};
use api::{
    ClusterState, Error, Name, Result, Target, Timestamp,
    cluster::server::Liveness,
    plan::{JobPlan, Placement, RolloutState, Wanted},
    report::{InstanceReport, Phase, describe_exit_code},
    spec::{ContainerSpec, JobSpec, StartDependency},
    view::{Explanation, InstanceState, ProblemKind},
};
use std::net::Ipv4Addr;

/// Explains the state of a container, a job, one slot of a job (with or without an instance), or a server. Fails with `NotFound`
/// if the target does not exist.
pub fn why(state: &ClusterState, target: &Target, now: Timestamp) -> Result<Explanation> {
    let view = ClusterView::new(state, now);
    if let Some(server) = target.server.as_ref().filter(|server| view.index(server).is_none()) {
        return Err(no_server(state, server));
    }
    let name = &target.name;
    let answer = match (state.jobs.get(name), state.containers.get(name), view.index(name), target.slot) {
        (Some(spec), _, _, Some(slot)) => explain_slot(&view, spec, slot),
        (Some(spec), _, _, None) => Ok(explain_job(&view, spec)),
        (None, Some(spec), _, None) => explain_container_target(&view, spec, target),
        (None, None, Some(index), None) => Ok(explain_server(&view, index)),
        (None, Some(_), _, Some(_)) => {
            Err(Error::not_found(format!("{name} is a container, not a job: it has no instance {target}")))
        }
        _ => Err(not_found(state, name)),
    };
    let why = crate::resource::db::clients::explain::with_refusals(state, target, answer?);
    Ok(crate::storage::conflicts::with_conflicts(state, target, why))
}

/// Returns advice on how to get a container or a job's instance placed when it fits on no server.
pub fn remedy(state: &ClusterState, target: &Target, now: Timestamp) -> Option<String> {
    let view = ClusterView::new(state, now);
    match (state.jobs.get(&target.name), state.containers.get(&target.name), target.slot) {
        (Some(spec), _, Some(slot)) => placement_failure(&view, Job { spec, plan: &plan_of(state, &spec.name) }, slot).fix,
        (_, Some(spec), None) => container::explain_unplaced(&view, &build_fleet(&view, &Pending::default(), 0), spec).fix,
        _ => None,
    }
}

fn no_server(state: &ClusterState, server: &Name) -> Error {
    Error::not_found(format!("no server {server}")).suggest(server.as_str(), state.servers.keys().map(Name::as_str))
}

fn not_found(state: &ClusterState, name: &Name) -> Error {
    if state.job_plans.contains_key(name) || state.container_plans.contains_key(name) {
        return Error::not_found(format!("{name} was removed; its last instances are stopping"));
    }
    Error::not_found(format!("no container, job or server {name}")).hint("see: roost ls")
}

fn plan_of(state: &ClusterState, job: &Name) -> JobPlan {
    state.job_plans.get(job).map(|plan| plan.as_ref().clone()).unwrap_or_default()
}

/// Explains the state of one slot (a job's numbered replica).
fn explain_slot(view: &ClusterView<'_>, spec: &JobSpec, slot: u32) -> Result<Explanation> {
    let display = format!("{}/{slot}", spec.name);
    let plan = plan_of(view.state, &spec.name);
    let own: Vec<&Placement> = plan.placements.in_slot(slot).iter().collect();
    let newest = |wanted: &dyn Fn(Wanted) -> bool| own.iter().filter(|one| wanted(one.wanted)).max_by_key(|one| one.id).copied();
    if slot > spec.count {
        return explain_surplus_slot(view, spec, slot, newest(&|_| true));
    }
    let done = is_completed(&plan, slot, effective_revision(spec, Some(&plan)));
    if done && !own.iter().any(|one| one.wanted == Wanted::Run) {
        return Ok(Explanation::new(format!("{display} has completed, and its instance was removed"), Vec::new(), None));
    }
    let waits = plan.waiting.iter().any(|waiting| waiting.slot == slot);
    Ok(match newest(&|wanted| wanted == Wanted::Run).filter(|_| !waits) {
        Some(one) => {
            let found = diagnosis::of_instance(view.state, &plan, one, view.now);
            let mut why = explain_placed(view, &display, one, found);
            why.facts.extend(own.iter().filter(|other| other.id != one.id).map(|other| describe_other_instance(view, other)));
            why.facts.extend(leaving_facts(view, spec, &plan, one));
            why.facts.extend(rollout_fact(spec, &plan));
            if plan.failures.iter().any(|failures| failures.slot == slot) { with_last_failure(why, &plan) } else { why }
        }
        None => explain_waiting_slot(view, Job { spec, plan: &plan }, slot),
    })
}

/// Explains a slot whose number is above the job's instance count. Its instance is either being removed or does not exist.
fn explain_surplus_slot(view: &ClusterView<'_>, spec: &JobSpec, slot: u32, last: Option<&Placement>) -> Result<Explanation> {
    let (name, count) = (&spec.name, spec.count);
    let display = format!("{name}/{slot}");
    let fix = format!("roost job scale {name} {slot}");
    let Some(last) = last else {
        let error = Error::not_found(format!("{display} does not exist: job {name} asks for {count}"));
        return Err(error.hint(format!("to add instances: {fix}")));
    };
    let answer = format!("{display} is leaving: job {name} asks for {count}");
    Ok(Explanation::new(answer, vec![describe_other_instance(view, last)], Some(fix)))
}

/// Explains a slot that is waiting: for its back-off after a failure, for a dependency, or for a server to run on.
fn explain_waiting_slot(view: &ClusterView<'_>, job @ Job { spec, plan }: Job<'_>, slot: u32) -> Explanation {
    let display = &*format!("{}/{slot}", spec.name);
    let mut facts: Vec<String> =
        plan.placements.in_slot(slot).iter().map(|placement| describe_other_instance(view, placement)).collect();
    facts.extend(rollout_fact(spec, plan));
    let failures = plan.failures.iter().find(|failures| failures.slot == slot);
    if let Some(failures) = failures.filter(|failures| view.now < job::retry_at(spec, failures)) {
        let next = job::retry_at(spec, failures).since(view.now);
        let answer = format!("{display} is waiting: it failed {}, next try in {next}", times(failures.count));
        return with_last_failure(Explanation::new(answer, facts, Some(format!("roost logs {display}"))), plan);
    }
    let template = template_of(spec, effective_revision(spec, Some(plan))).unwrap_or(&spec.template);
    if let Some(after) = start_order::unmet_dependency(view, template) {
        return explain_dependency(view, display, after, facts);
    }
    let PlacementFailure { reasons, fix } = placement_failure(view, job, slot);
    let reasons = reasons.lines();
    if let Some(home) = plan.homes.iter().find(|home| home.slot == slot).filter(|home| !view.is_up(&home.server)) {
        let server = &home.server;
        let fix = match crate::storage::volume::local(view.state, template).find(|name| view.state.volumes.contains_key(*name)) {
            Some(volume) => format!("bring {server} back, or see: roost volume show {volume}"),
            None => format!("bring {server} back, or give that data up: roost job start-empty {display}"),
        };
        let answer = format!("{display} is waiting for {server}, which has its data: {}", summary(&reasons));
        return Explanation::new(answer, [reasons, facts].concat(), Some(fix));
    }
    if reasons.is_empty() || reasons.len() == view.servers.len() && reasons.iter().all(String::is_empty) {
        return Explanation::new(format!("{display} is about to be placed"), facts, None);
    }
    explain_server_limit(view, spec, display, &reasons).unwrap_or_else(|| {
        let answer = format!("{display} is waiting: {}", summary(&reasons));
        Explanation::new(answer, [reasons, facts].concat(), fix)
    })
}

fn explain_dependency(view: &ClusterView<'_>, display: &str, after: &StartDependency, facts: Vec<String>) -> Explanation {
    let answer = format!("{display} is waiting: {}", start_order::waiting_reason(view, after));
    Explanation::new(answer, facts, Some(format!("see: roost why {}", after.name)))
}

/// Explains a slot that is waiting because the job's per-server limit is too low for the number of available servers.
fn explain_server_limit(view: &ClusterView<'_>, spec: &JobSpec, display: &str, reasons: &[String]) -> Option<Explanation> {
    let up = view.servers.iter().filter(|server| server.liveness == Liveness::Alive && server.spec.is_schedulable()).count();
    let (name, count) = (&spec.name, spec.count);
    let most = spec.placement.per_server.filter(|most| u64::from(*most) * (up as u64) < u64::from(count))?;
    let servers = if up == 1 { "1 server is up".to_owned() } else { format!("{up} servers are up") };
    let answer =
        format!("{display} is waiting: job {name} asks for {count}, at most {most} per server (-r {most}), and {servers}");
    let enough = count.div_ceil(u32::try_from(up).unwrap_or(u32::MAX).max(1));
    let fix = format!("roost job scale {name} {count} --per-server {enough}, or {ADD_SERVER}");
    Some(Explanation::new(answer, reasons.to_vec(), Some(fix)))
}

fn times(count: u32) -> String {
    if count == 1 { "once".to_owned() } else { format!("{count} times in a row") }
}

/// Returns the address at which an instance is reached.
fn instance_address(view: &ClusterView<'_>, one: &Placement) -> Option<Ipv4Addr> {
    let mut all = workloads(view.state).flat_map(|own| own.placements().iter().map(move |placement| (own, placement)));
    let (workload, _) = all.find(|(_, placement)| placement.id == one.id)?;
    address(view.state, workload.template_of(one)?, one)
}

/// Explains an instance that is placed and meant to run.
fn explain_placed(view: &ClusterView<'_>, display: &str, one: &Placement, found: Finding<'_>) -> Explanation {
    let (server, address) = (&one.server, instance_address(view, one).unwrap_or(one.address));
    let report = view.report(one);
    let place = format!("on {server} at {address}");
    let state = match (found.diagnosis.state, report) {
        _ if view.server(server).is_none() => format!("was on {server}, which is no longer in the cluster"),
        (InstanceState::Unknown, _) => format!("is on {server}, which is lost: its state is unknown"),
        (InstanceState::Running, _) => format!("runs {place}, healthy"),
        (state @ (InstanceState::Unhealthy | InstanceState::NotReady), _) => format!("runs {place}, {state}"),
        (InstanceState::Recovering, _) => format!("is failing: it was started again {place}, and has not recovered yet"),
        (InstanceState::Exited | InstanceState::Failed, Some(report)) => format!("{} on {server}", describe_exit(report)),
        (InstanceState::Stopped, _) => format!("is stopped on {server}"),
        (InstanceState::BackOff, _) => format!("is failing: it ended {place}, and will be started again after a pause"),
        (InstanceState::Placed, _) => format!("is placed {place}, and its agent has not started it yet"),
        (InstanceState::Pending, _) => format!("waits to be started {place}"),
        (InstanceState::Pulling, _) => format!("is fetching its image {place}"),
        (state, _) => format!("is {state} {place}"),
    };
    let mut facts = vec![format!("placed {} ago: {}", view.now.since(one.placed), one.reason)];
    facts.extend(report.filter(|_| !reports_hold(view, one)).and_then(|report| report.message.clone()));
    facts.extend(report.and_then(|report| describe_crash(view, report)).map(|crash| format!("it {crash}")));
    facts.extend(server_fact(view, server));
    let last_lines = report.map(|report| report.last_lines.clone()).unwrap_or_default();
    Explanation { answer: format!("{display} {state}"), facts, last_lines, fix: None, problem: None }
}

/// Whether an instance's message is about a data conflict that holds it. The explanation lists such conflicts separately.
fn reports_hold(view: &ClusterView<'_>, one: &Placement) -> bool {
    view.report(one).is_some_and(|report| report.phase == Phase::Pending && report.message.is_some())
        && crate::storage::conflicts::holding(view.state, &[one]).is_some()
}

fn describe_exit(report: &InstanceReport) -> String {
    let how = if report.phase == Phase::Failed { "failed" } else { "has ended" };
    report.exit_code.map_or_else(|| how.to_owned(), |code| format!("{how} with {}", describe_exit_code(code)))
}

/// Describes the latest crash of an instance that was or will be restarted in place. For one that stays down, [`describe_exit`]
/// gives the exit code.
fn describe_crash(view: &ClusterView<'_>, report: &InstanceReport) -> Option<String> {
    let crash = report.last_crash.as_ref().filter(|_| !matches!(report.phase, Phase::Exited | Phase::Failed))?;
    let cause = crash.message.as_ref().filter(|_| crash.message != report.message);
    let cause = cause.map(|cause| format!(": {cause}")).unwrap_or_default();
    Some(format!("last crashed {} ago with {}{cause}", view.now.since(crash.at), describe_exit_code(crash.exit_code)))
}

fn server_fact(view: &ClusterView<'_>, server: &Name) -> Option<String> {
    let seen = view.server(server)?;
    match seen.liveness {
        Liveness::Lost => Some(format!("{server} is lost")),
        Liveness::AgentAway => Some(format!("{server}: its agent is silent, its machine answers; nothing is moved for a while")),
        Liveness::Unknown => Some(format!("{server} has not reported since the control plane started")),
        Liveness::Alive if view.state.disk_problem(server).is_some() => Some(format!("{server} cannot write to its disk")),
        Liveness::Alive => seen.spec.draining.then(|| format!("{server} is draining")),
    }
}

/// Describes another instance of the slot that is being explained, such as one that is draining.
fn describe_other_instance(view: &ClusterView<'_>, other: &Placement) -> String {
    let what = match (other.wanted, view.observe(other)) {
        (Wanted::Run, ObservedState::Lost) => "stays planned until there is another place for it",
        (Wanted::Run, _) => "runs until its replacement is ready",
        (Wanted::Drain, _) => "is out of names and routes and waits for its last connections",
        (Wanted::Stop, _) => "is being stopped and removed",
    };
    format!("instance {} on {} at {} (revision {}) {what}", other.id, other.server, other.address, other.revision)
}

/// Explains why no server can run another instance of a slot.
fn placement_failure(view: &ClusterView<'_>, job: Job<'_>, slot: u32) -> PlacementFailure {
    let ground = PlacementInputs { view, fleet: &build_fleet(view, &Pending::default(), 0), groups: &Groups::from_view(view) };
    job::explain_unplaced(ground, job, slot)
}

/// Explains why an instance that should leave its server is still there.
fn leaving_facts(view: &ClusterView<'_>, spec: &JobSpec, plan: &JobPlan, one: &Placement) -> Vec<String> {
    let groups = Groups::from_view(view);
    let Some(cause) = job::eviction_reason(view, &groups, spec, one) else { return Vec::new() };
    let reasons = placement_failure(view, Job { spec, plan }, one.slot);
    vec![format!("it has to leave ({cause}) and stays until there is another place: {}", summary(&reasons.reasons))]
}

fn rollout_fact(spec: &JobSpec, plan: &JobPlan) -> Option<String> {
    let rollout = plan.rollout.as_ref().filter(|rollout| rollout.to == spec.revision)?;
    let because = rollout.message.as_deref().map(|message| format!(": {}", split_failure(message).0)).unwrap_or_default();
    match rollout.state {
        RolloutState::Done => None,
        RolloutState::Running if rollout.message.is_some() => {
            Some(format!("the upgrade to revision {} has failed so far, and is not rolled back{because}", rollout.to))
        }
        RolloutState::Running => Some(format!("an upgrade from revision {} to {} is under way", rollout.from, rollout.to)),
        RolloutState::RollingBack => {
            Some(format!("revision {} failed, {} is being brought back{because}", rollout.to, rollout.from))
        }
        RolloutState::RolledBack => Some(format!("revision {} failed, {} runs again{because}", rollout.to, rollout.from)),
    }
}

fn explain_job(view: &ClusterView<'_>, spec: &JobSpec) -> Explanation {
    let plan = plan_of(view.state, &spec.name);
    let mut unhealthy = Vec::new();
    let found = diagnosis::of_job_visiting(view.state, spec, view.now, &mut |one, found| {
        unhealthy.extend((found.is_expected && !found.diagnosis.is_healthy()).then_some((one, found)));
    });
    unhealthy.sort_by_key(|(_, found)| (found.diagnosis.problem.is_none(), found.diagnosis.problem));
    unhealthy.truncate(MAX_LISTED_INSTANCES);
    let (name, count, healthy) = (&spec.name, spec.count, found.healthy);
    let revision = effective_revision(spec, Some(&plan));
    let mut facts: Vec<String> = rollout_fact(spec, &plan).into_iter().collect();
    let mut slots_by_reason = std::collections::BTreeMap::<String, Vec<u32>>::new();
    for waiting in &plan.waiting {
        slots_by_reason.entry(summary(&waiting.reasons)).or_default().push(waiting.slot);
    }
    facts.extend(slots_by_reason.iter().map(|(reasons, slots)| format!("{} waiting: {reasons}", list_slots(name, slots))));
    facts.extend(unhealthy.iter().filter(|(one, _)| !reports_hold(view, one)).map(|&(one, found)| {
        let said = view.report(one).and_then(|report| report.message.as_ref()).map(|message| format!(": {message}"));
        explain_placed(view, &format!("{name}/{}", one.slot), one, found).answer + &said.unwrap_or_default()
    }));
    let crash = |one: &Placement| Some(format!("{name}/{} {}", one.slot, describe_crash(view, view.report(one)?)?));
    facts.extend(plan.placements.iter().filter_map(crash).take(MAX_LISTED_INSTANCES));
    let placeless = plan.waiting.iter().find(|waiting| waiting.after.is_none() && !waiting.paused);
    let fix = placeless.and_then(|waiting| placement_failure(view, Job { spec, plan: &plan }, waiting.slot).fix);
    let answer = match found.problem {
        Some(ProblemKind::Failing) => format!("{name} is failing: {healthy} of {count} instances work, on revision {revision}"),
        _ => format!("{name} has {healthy} of {count} instances healthy, on revision {revision}"),
    };
    let mut outputs = unhealthy.iter().filter_map(|(_, found)| Some(found.report?.last_lines.clone()));
    let last_lines = outputs.find(|lines| !lines.is_empty()).unwrap_or_default();
    let mut why = with_last_failure(Explanation { answer, facts, last_lines, fix, problem: None }, &plan);
    let rollout = plan.rollout.iter().find(|rollout| rollout.to == spec.revision && why.last_lines.is_empty());
    if let Some(failure) = rollout.and_then(|rollout| rollout.message.as_deref()) {
        why.last_lines = split_failure(failure).1;
    }
    why
}

/// Adds the job's most recent instance failure. Its log lines are used unless those of a current instance are shown.
fn with_last_failure(mut why: Explanation, plan: &JobPlan) -> Explanation {
    let Some((message, lines)) = plan.last_failure.as_deref().map(split_failure) else { return why };
    why.facts.push(format!("last failure: {message}"));
    if why.last_lines.is_empty() { Explanation { last_lines: lines, ..why } } else { why }
}

/// Splits a stored failure into its message and the instance's last log lines.
pub(super) fn split_failure(failure: &str) -> (&str, Vec<String>) {
    let mut lines = failure.lines();
    (lines.next().unwrap_or_default(), lines.map(str::to_owned).collect())
}

/// The maximum number of instances that one explanation lists individually.
const MAX_LISTED_INSTANCES: usize = 10;

fn format_instance_count(count: u32) -> String {
    if count == 1 { "1 instance".to_owned() } else { format!("{count} instances") }
}

fn list_slots(name: &Name, slots: &[u32]) -> String {
    let named: Vec<String> = slots.iter().take(MAX_LISTED_INSTANCES).map(|slot| format!("{name}/{slot}")).collect();
    let more = slots.len() - named.len();
    if more > 0 { format!("{} and {more} more", named.join(", ")) } else { named.join(", ") }
}

fn explain_container_target(view: &ClusterView<'_>, spec: &ContainerSpec, target: &Target) -> Result<Explanation> {
    let plan = view.state.container_plans.get(&spec.name);
    let one = plan.and_then(|plan| plan.placement.as_ref());
    if let (Some(asked), Some(one)) = (&target.server, one.filter(|one| Some(&one.server) != target.server.as_ref())) {
        return Err(Error::not_found(format!("{} is on {}, not on {asked}", spec.name, one.server)));
    }
    Ok(explain_container(view, spec, one))
}

fn explain_container(view: &ClusterView<'_>, spec: &ContainerSpec, one: Option<&Placement>) -> Explanation {
    let name = &spec.name;
    if let Some(after) = start_order::unmet_dependency(view, &spec.template).filter(|_| one.is_none()) {
        return explain_dependency(view, name.as_str(), after, Vec::new());
    }
    let Some(one) = one.filter(|one| one.wanted == Wanted::Run) else {
        let PlacementFailure { reasons, fix } = match one {
            Some(old) => {
                let reason = format!("its predecessor of the same name is still being removed on {}", old.server);
                PlacementFailure { reasons: vec![reason].into(), fix: None }
            }
            None => container::explain_unplaced(view, &build_fleet(view, &Pending::default(), 0), spec),
        };
        if reasons.is_empty() {
            return Explanation::new(format!("{name} is about to be placed"), Vec::new(), None);
        }
        return Explanation::new(format!("{name} is waiting: {}", summary(&reasons)), reasons.lines(), fix);
    };
    let mut why = explain_placed(view, name.as_str(), one, diagnosis::of_container(view.state, spec, view.now));
    let moved = view.server(&one.server).is_some_and(|server| server.spec.draining || server.liveness == Liveness::Lost);
    if moved {
        why.facts.extend(
            crate::storage::volume::local(view.state, &spec.template)
                .map(|volume| format!("volume {volume} is on {}", one.server)),
        );
    }
    if let Some(replica) = crate::db_failover::successor(view.state, name).filter(|_| moved) {
        why.facts.push(format!("its replica on {replica} is synchronous, and takes over by itself"));
        return Explanation { fix: Some("see: roost events".to_owned()), ..why };
    }
    let has_copies = |name| view.state.volumes.get(name).is_some_and(|volume| volume.replication.is_some());
    if moved && !spec.template.volumes().any(has_copies) {
        why.facts.push(format!("{name} is a standalone container: it keeps its place and its files, and is not moved by itself"));
        let lost = view.server(&one.server).is_some_and(|server| server.liveness == Liveness::Lost);
        why.fix = Some(match lost {
            true if crate::resource::db::has_replica(view.state, name) => {
                format!("start {} again, or make sure that it is off and use the replica: roost db promote {name}", one.server)
            }
            true => format!("start {} again: {name} comes back with it, and with its files", one.server),
            false => format!("stop it and turn it into a job, which can move: roost stop {name} && roost job add {name} 1"),
        });
        why.fix = crate::resource::proxy::instances::removal_hint(view.state, name).or(why.fix);
    }
    why
}

/// Describes a server's liveness, as the predicate of a sentence about the server.
pub(crate) const fn describe_liveness(liveness: Liveness) -> &'static str {
    match liveness {
        Liveness::Alive => "is up",
        Liveness::Lost => "is lost: it does not respond; jobs move elsewhere, but its containers, databases and volumes do not",
        Liveness::AgentAway => "has a silent agent on a machine that answers: it keeps what it has and gets nothing new",
        Liveness::Unknown => "has not reported since the control plane started: nothing is decided about it yet",
    }
}

fn explain_server(view: &ClusterView<'_>, index: usize) -> Explanation {
    let seen = &view.servers[index];
    let name = &seen.spec.name;
    let fleet = build_fleet(view, &Pending::default(), 0);
    let host = &fleet.hosts[index];
    let lone = crate::network::routes::placed_containers(view.state).filter(|(_, one)| one.server == *name).count();
    let disk = view.state.disk_problem(name).filter(|_| !seen.spec.draining);
    let state = match (seen.liveness, seen.spec.draining) {
        _ if disk.is_some() => "cannot write to its disk: its instances stay, and it gets no new ones".to_owned(),
        (Liveness::Alive, false) if seen.spec.cordoned => {
            "is cordoned: its instances stay, and only global jobs get new ones".to_owned()
        }
        (Liveness::Alive, true) => format!("is draining: {} still there", format_instance_count(host.instances)),
        (Liveness::Alive, false) if crate::diagnosis::overload::of_server(view.state, name).is_some() => {
            "is overloaded: its instances stay, and Roost waits longer for its answers".to_owned()
        }
        (liveness, _) => describe_liveness(liveness).to_owned(),
    };
    let facts = &seen.spec.facts;
    let mut lines = vec![
        format!("{} placed", format_instance_count(host.instances)),
        format!("{} of {} reserved", api::Bytes(host.reserved.memory), facts.memory),
        format!("{} of {} cores reserved", api::Cpu(host.reserved.cpu), facts.cpu),
    ];
    lines.extend(crate::workload::gpus::describe(view.state, seen.spec));
    if lone > 0 && seen.spec.draining {
        lines.push(format!("{lone} of them are standalone containers, which a drain does not move"));
    }
    lines.extend(seen.report.into_iter().flat_map(|report| report.problems.iter().cloned()));
    lines.extend(crate::network::paths::problems(view.state, name).iter().map(ToString::to_string));
    let uncordon = seen.spec.cordoned.then(|| format!("roost server uncordon {name}"));
    let fix = uncordon.or_else(|| seen.spec.draining.then(|| format!("roost server undrain {name}")));
    Explanation::new(format!("{name} {state}"), lines, disk.and_then(|disk| disk.remedy.clone()).or(fix))
}
