//! Why something is as it is, in words: for `roost why`.

use crate::template::is_completed;
use crate::{
    container, job,
    job::{Ground, Groups, Job},
    look::{Look, Sight},
    names::address,
    order,
    propose::{Drafts, fleet},
    schedule::{ADD_SERVER, NoPlace, summary},
    template::{effective_revision, template_of},
    workload::expand,
};
use api::{
    Error, Name, Result, Snapshot, Target, Timestamp,
    plan::{JobPlan, Placement, RolloutState, Wanted},
    report::{InstanceReport, Phase},
    server::Liveness,
    spec::{After, ContainerSpec, JobSpec},
    view::Why,
};
use std::net::Ipv4Addr;

/// Explains a container, a job, one instance of a job (there or missing), or a server. Fails with `NotFound` when there is no
/// such thing.
pub fn why(snapshot: &Snapshot, target: &Target, now: Timestamp) -> Result<Why> {
    let look = Look::new(snapshot, now);
    if let Some(server) = target.server.as_ref().filter(|server| look.index(server).is_none()) {
        return Err(no_server(snapshot, server));
    }
    let name = &target.name;
    let answer = match (snapshot.jobs.get(name), snapshot.containers.get(name), look.index(name), target.slot) {
        (Some(spec), _, _, Some(slot)) => instance(&look, spec, slot),
        (Some(spec), _, _, None) => Ok(whole_job(&look, spec)),
        (None, Some(spec), _, None) => here(&look, spec, target),
        (None, None, Some(index), None) => Ok(server(&look, index)),
        (None, Some(_), _, Some(_)) => {
            Err(Error::not_found(format!("{name} is a container, not a job: it has no instance {target}")))
        }
        _ => Err(unknown(snapshot, name)),
    };
    answer.map(|why| crate::noun::db_clients::explain::with_refusals(snapshot, target, why))
}

/// What helps a container, or an instance of a job, that finds no place.
pub fn remedy(snapshot: &Snapshot, target: &Target, now: Timestamp) -> Option<String> {
    let look = Look::new(snapshot, now);
    match (snapshot.jobs.get(&target.name), snapshot.containers.get(&target.name), target.slot) {
        (Some(spec), _, Some(slot)) => no_place(&look, Job { spec, plan: &plan_of(snapshot, &spec.name) }, slot).fix,
        (_, Some(spec), None) => container::reasons(&look, &fleet(&look, &Drafts::default(), 0), spec).fix,
        _ => None,
    }
}

fn no_server(snapshot: &Snapshot, server: &Name) -> Error {
    Error::not_found(format!("no server {server}")).suggest(server.as_str(), snapshot.servers.keys().map(Name::as_str))
}

fn unknown(snapshot: &Snapshot, name: &Name) -> Error {
    if snapshot.job_plans.contains_key(name) || snapshot.container_plans.contains_key(name) {
        return Error::not_found(format!("{name} was removed; its last instances are going"));
    }
    Error::not_found(format!("no container, job or server {name}")).hint("see: roost ls")
}

fn plan_of(snapshot: &Snapshot, job: &Name) -> JobPlan {
    snapshot.job_plans.get(job).map(|plan| plan.as_ref().clone()).unwrap_or_default()
}

/// One instance of a job.
fn instance(look: &Look<'_>, spec: &JobSpec, slot: u32) -> Result<Why> {
    let display = format!("{}/{slot}", spec.name);
    let plan = plan_of(look.snapshot, &spec.name);
    let own: Vec<&Placement> = plan.placements.iter().filter(|placement| placement.slot == slot).collect();
    let newest = |wanted: &dyn Fn(Wanted) -> bool| own.iter().filter(|one| wanted(one.wanted)).max_by_key(|one| one.id).copied();
    if slot > spec.count {
        return beyond(look, spec, slot, newest(&|_| true));
    }
    let done = is_completed(&plan, slot, effective_revision(spec, Some(&plan)));
    if done && !own.iter().any(|one| one.wanted == Wanted::Run) {
        return Ok(Why {
            answer: format!("{display} has done its work, and its instance is gone"),
            facts: Vec::new(),
            fix: None,
        });
    }
    let waits = plan.waiting.iter().any(|waiting| waiting.slot == slot);
    Ok(match newest(&|wanted| wanted == Wanted::Run).filter(|_| !waits) {
        Some(one) => {
            let mut why = placed(look, &display, one);
            why.facts.extend(own.iter().filter(|other| other.id != one.id).map(|other| beside(look, other)));
            why.facts.extend(leaving_facts(look, spec, &plan, one));
            why.facts.extend(rollout_fact(spec, &plan));
            why
        }
        None => waiting(look, Job { spec, plan: &plan }, slot),
    })
}

/// A slot that the job does not ask for: on its way out, or not there.
fn beyond(look: &Look<'_>, spec: &JobSpec, slot: u32, last: Option<&Placement>) -> Result<Why> {
    let (name, count) = (&spec.name, spec.count);
    let display = format!("{name}/{slot}");
    let fix = format!("roost job scale {name} {slot}");
    let Some(last) = last else {
        let error = Error::not_found(format!("{display} does not exist: job {name} asks for {count}"));
        return Err(error.hint(format!("have more: {fix}")));
    };
    let answer = format!("{display} is leaving: job {name} asks for {count}");
    Ok(Why { answer, facts: vec![beside(look, last)], fix: Some(fix) })
}

/// An instance that waits: for its pause after a failure, for its turn, or for a place.
fn waiting(look: &Look<'_>, job @ Job { spec, plan }: Job<'_>, slot: u32) -> Why {
    let display = &*format!("{}/{slot}", spec.name);
    let mut facts: Vec<String> =
        plan.placements.iter().filter(|placement| placement.slot == slot).map(|placement| beside(look, placement)).collect();
    facts.extend(rollout_fact(spec, plan));
    let failures = plan.failures.iter().find(|failures| failures.slot == slot);
    if let Some(failures) = failures.filter(|failures| look.now < job::retry_at(failures)) {
        let next = job::retry_at(failures).since(look.now);
        let answer = format!("{display} is waiting: it failed {}, next try in {next}", times(failures.count));
        facts.extend(last_failure(plan));
        return Why { answer, facts, fix: Some(format!("roost logs {display}")) };
    }
    let template = template_of(spec, effective_revision(spec, Some(plan))).unwrap_or(&spec.template);
    if let Some(after) = order::awaited(look, template) {
        return waits_for(look, display, after, facts);
    }
    let NoPlace { reasons, fix } = no_place(look, job, slot);
    if let Some(home) = plan.homes.iter().find(|home| home.slot == slot).filter(|home| !look.is_up(&home.server)) {
        let server = &home.server;
        let fix = match crate::volume::local(look.snapshot, template).find(|name| look.snapshot.volumes.contains_key(*name)) {
            Some(volume) => format!("bring {server} back, or see: roost volume show {volume}"),
            None => format!("bring {server} back, or give that data up: roost job start-empty {display}"),
        };
        let answer = format!("{display} is waiting for {server}, which has its data: {}", summary(&reasons));
        return Why { answer, facts: [reasons, facts].concat(), fix: Some(fix) };
    }
    if reasons.is_empty() || reasons.len() == look.servers.len() && reasons.iter().all(String::is_empty) {
        return Why { answer: format!("{display} is about to be placed"), facts, fix: None };
    }
    crowded(look, spec, display, &reasons).unwrap_or_else(|| {
        let answer = format!("{display} is waiting: {}", summary(&reasons));
        Why { answer, facts: [reasons, facts].concat(), fix }
    })
}

fn waits_for(look: &Look<'_>, display: &str, after: &After, facts: Vec<String>) -> Why {
    let answer = format!("{display} is waiting: {}", order::reason(look, after));
    Why { answer, facts, fix: Some(format!("see: roost why {}", after.name)) }
}

/// The sentence for a job that `per_server` holds back.
fn crowded(look: &Look<'_>, spec: &JobSpec, display: &str, reasons: &[String]) -> Option<Why> {
    let up = look.servers.iter().filter(|server| server.liveness == Liveness::Alive && !server.spec.draining).count();
    let (name, count) = (&spec.name, spec.count);
    let most = spec.placement.per_server.filter(|most| u64::from(*most) * (up as u64) < u64::from(count))?;
    let servers = if up == 1 { "1 server is up".to_owned() } else { format!("{up} servers are up") };
    let answer =
        format!("{display} is waiting: job {name} asks for {count}, at most {most} per server (-r {most}), and {servers}");
    let enough = count.div_ceil(u32::try_from(up).unwrap_or(u32::MAX).max(1));
    let fix = format!("roost job scale {name} {count} --per-server {enough}, or {ADD_SERVER}");
    Some(Why { answer, facts: reasons.to_vec(), fix: Some(fix) })
}

fn times(count: u32) -> String {
    if count == 1 { "once".to_owned() } else { format!("{count} times in a row") }
}

/// The address that leads to an instance.
fn reached(look: &Look<'_>, one: &Placement) -> Option<Ipv4Addr> {
    let mut all = expand(look.snapshot).flat_map(|own| own.placements().iter().map(move |placement| (own, placement)));
    let (workload, _) = all.find(|(_, placement)| placement.id == one.id)?;
    address(look.snapshot, workload.template_of(one)?, one)
}

/// An instance that is placed and shall run.
fn placed(look: &Look<'_>, display: &str, one: &Placement) -> Why {
    let (server, address) = (&one.server, reached(look, one).unwrap_or(one.address));
    let report = look.report(one);
    let state = match (look.sight(one), report) {
        (Sight::NoServer, _) => format!("was on {server}, which is no longer in the cluster"),
        (Sight::Lost, _) => format!("is on {server}, which is lost: nobody knows how it is"),
        (Sight::Serving, _) => format!("runs on {server} at {address}, healthy"),
        (Sight::Unhealthy, _) => format!("runs on {server} at {address}, unhealthy"),
        (Sight::Ended | Sight::Completed, Some(report)) => format!("{} on {server}", ended(report)),
        (_, Some(report)) => format!("{} on {server} at {address}", phase_words(report)),
        (_, None) => format!("is placed on {server} at {address}, and its agent has not begun it yet"),
    };
    let mut facts = vec![format!("placed {} ago: {}", look.now.since(one.placed), one.reason)];
    facts.extend(report.and_then(|report| report.message.clone()));
    facts.extend(report.into_iter().flat_map(|report| report.last_lines.iter().cloned()));
    facts.extend(server_fact(look, server));
    Why { answer: format!("{display} {state}"), facts, fix: None }
}

fn ended(report: &InstanceReport) -> String {
    let how = if report.phase == Phase::Failed { "failed" } else { "has ended" };
    report.exit_code.map_or_else(|| how.to_owned(), |code| format!("{how} with exit code {code}"))
}

fn phase_words(report: &InstanceReport) -> &'static str {
    match report.phase {
        Phase::Pending => "waits for its turn",
        Phase::Pulling => "is fetching its image",
        Phase::Starting => "is starting",
        Phase::Running => "runs, and its first checks are not through,",
        Phase::Frozen => "is frozen",
        Phase::BackOff => "ended and will be started again after a pause",
        Phase::Stopping => "is being stopped",
        Phase::Exited => "has ended",
        Phase::Failed => "failed",
    }
}

fn server_fact(look: &Look<'_>, server: &Name) -> Option<String> {
    let seen = look.server(server)?;
    match seen.liveness {
        Liveness::Lost => Some(format!("{server} is lost")),
        Liveness::AgentAway => Some(format!("{server}: its agent is silent, its machine answers; nothing is moved for a while")),
        Liveness::Unknown => Some(format!("{server} has not been heard of since the control plane started")),
        Liveness::Alive => seen.spec.draining.then(|| format!("{server} is draining")),
    }
}

/// Another instance of the same slot.
fn beside(look: &Look<'_>, other: &Placement) -> String {
    let what = match (other.wanted, look.sight(other)) {
        (Wanted::Run, Sight::Lost) => "stays planned until there is another place for it",
        (Wanted::Run, _) => "runs until its replacement serves",
        (Wanted::Drain, _) => "is out of names and routes and waits for its last connections",
        (Wanted::Stop, _) => "is being stopped and removed",
    };
    format!("instance {} on {} at {} (revision {}) {what}", other.id, other.server, other.address, other.revision)
}

/// Why no server takes another instance of a slot.
fn no_place(look: &Look<'_>, job: Job<'_>, slot: u32) -> NoPlace {
    let ground = Ground { look, fleet: &fleet(look, &Drafts::default(), 0), groups: &Groups::of(look) };
    job::reasons(ground, job, slot)
}

/// Why an instance that should leave its server is still there.
fn leaving_facts(look: &Look<'_>, spec: &JobSpec, plan: &JobPlan, one: &Placement) -> Vec<String> {
    let groups = Groups::of(look);
    let Some(cause) = job::misplaced(look, &groups, spec, one) else { return Vec::new() };
    let reasons = no_place(look, Job { spec, plan }, one.slot);
    vec![format!("it has to leave ({cause}) and stays until there is another place: {}", summary(&reasons.reasons))]
}

fn rollout_fact(spec: &JobSpec, plan: &JobPlan) -> Option<String> {
    let rollout = plan.rollout.as_ref().filter(|rollout| rollout.to == spec.revision)?;
    let because = rollout.message.as_deref().map(|message| format!(": {message}")).unwrap_or_default();
    match rollout.state {
        RolloutState::Done => None,
        RolloutState::Running => Some(format!("an upgrade from revision {} to {} is under way", rollout.from, rollout.to)),
        RolloutState::RollingBack => {
            Some(format!("revision {} failed, {} is being brought back{because}", rollout.to, rollout.from))
        }
        RolloutState::RolledBack => Some(format!("revision {} failed, {} runs again{because}", rollout.to, rollout.from)),
    }
}

fn whole_job(look: &Look<'_>, spec: &JobSpec) -> Why {
    let plan = plan_of(look.snapshot, &spec.name);
    let healthy = crate::names::serving(look, &plan.placements).len();
    let (name, count) = (&spec.name, spec.count);
    let revision = effective_revision(spec, Some(&plan));
    let mut facts: Vec<String> = rollout_fact(spec, &plan).into_iter().collect();
    let mut told = std::collections::BTreeMap::<String, Vec<u32>>::new();
    for waiting in &plan.waiting {
        told.entry(summary(&waiting.reasons)).or_default().push(waiting.slot);
    }
    facts.extend(told.iter().map(|(reasons, slots)| format!("{} waiting: {reasons}", some(name, slots))));
    let bad = |one: &&Placement| {
        one.wanted == Wanted::Run && !matches!(look.sight(one), Sight::Serving | Sight::Lost | Sight::Completed)
    };
    let bad = plan.placements.iter().filter(bad).take(FACTS_MAX);
    facts.extend(bad.map(|one| {
        let said = look.report(one).and_then(|report| report.message.as_ref()).map(|message| format!(": {message}"));
        placed(look, &format!("{name}/{}", one.slot), one).answer + &said.unwrap_or_default()
    }));
    facts.extend(last_failure(&plan));
    let placeless = plan.waiting.iter().find(|waiting| waiting.after.is_none() && !waiting.paused);
    let fix = placeless.and_then(|waiting| no_place(look, Job { spec, plan: &plan }, waiting.slot).fix);
    Why { answer: format!("{name} has {healthy} of {count} instances healthy, on revision {revision}"), facts, fix }
}

/// How the instance that failed last has ended, and its last lines.
fn last_failure(plan: &JobPlan) -> impl Iterator<Item = String> {
    let lines = plan.last_failure.iter().flat_map(|failure| failure.lines()).enumerate();
    lines.map(|(at, line)| if at == 0 { format!("failed last: {line}") } else { format!("  {line}") })
}

/// Instances named one by one in an answer.
const FACTS_MAX: usize = 10;

fn some_instances(count: u32) -> String {
    if count == 1 { "1 instance".to_owned() } else { format!("{count} instances") }
}

fn some(name: &Name, slots: &[u32]) -> String {
    let named: Vec<String> = slots.iter().take(FACTS_MAX).map(|slot| format!("{name}/{slot}")).collect();
    let more = slots.len() - named.len();
    if more > 0 { format!("{} and {more} more", named.join(", ")) } else { named.join(", ") }
}

fn here(look: &Look<'_>, spec: &ContainerSpec, target: &Target) -> Result<Why> {
    let plan = look.snapshot.container_plans.get(&spec.name);
    let one = plan.and_then(|plan| plan.placement.as_ref());
    if let (Some(asked), Some(one)) = (&target.server, one.filter(|one| Some(&one.server) != target.server.as_ref())) {
        return Err(Error::not_found(format!("{} is on {}, not on {asked}", spec.name, one.server)));
    }
    Ok(lone(look, spec, one))
}

fn lone(look: &Look<'_>, spec: &ContainerSpec, one: Option<&Placement>) -> Why {
    let name = &spec.name;
    if let Some(after) = order::awaited(look, &spec.template).filter(|_| one.is_none()) {
        return waits_for(look, name.as_str(), after, Vec::new());
    }
    let Some(one) = one.filter(|one| one.wanted == Wanted::Run) else {
        let NoPlace { reasons, fix } = match one {
            Some(old) => {
                let reason = format!("its predecessor of the same name is still being removed on {}", old.server);
                NoPlace { reasons: vec![reason], fix: None }
            }
            None => container::reasons(look, &fleet(look, &Drafts::default(), 0), spec),
        };
        if reasons.is_empty() {
            return Why { answer: format!("{name} is about to be placed"), facts: Vec::new(), fix: None };
        }
        return Why { answer: format!("{name} is waiting: {}", summary(&reasons)), fix, facts: reasons };
    };
    let mut why = placed(look, name.as_str(), one);
    let moved = look.server(&one.server).is_some_and(|server| server.spec.draining || server.liveness == Liveness::Lost);
    if moved {
        why.facts.extend(
            crate::volume::local(look.snapshot, &spec.template).map(|volume| format!("volume {volume} is on {}", one.server)),
        );
    }
    let has_copies = |name| look.snapshot.volumes.get(name).is_some_and(|volume| volume.replication.is_some());
    if moved && !spec.template.volumes().any(has_copies) {
        why.facts.push(format!("{name} is a container of its own: it keeps its place and its files, and is not moved by itself"));
        let lost = look.server(&one.server).is_some_and(|server| server.liveness == Liveness::Lost);
        why.fix = Some(match lost {
            true if crate::noun::db::has_replica(look.snapshot, name) => {
                format!("start {} again, or make sure that it is off and use the replica: roost db promote {name}", one.server)
            }
            true => format!("start {} again: {name} comes back with it, and with its files", one.server),
            false => format!("make it a job, which is, once it is stopped: roost stop {name} && roost job add {name} 1"),
        });
        why.fix = crate::noun::instances::removal_hint(look.snapshot, name).or(why.fix);
    }
    why
}

fn server(look: &Look<'_>, index: usize) -> Why {
    let seen = &look.servers[index];
    let name = &seen.spec.name;
    let fleet = fleet(look, &Drafts::default(), 0);
    let host = &fleet.hosts[index];
    let lone = crate::routes::lone(look.snapshot).filter(|(_, one)| one.server == *name).count();
    let state = match (seen.liveness, seen.spec.draining) {
        (Liveness::Alive, false) => "is up".to_owned(),
        (Liveness::Alive, true) => format!("is draining: {} still there", some_instances(host.instances)),
        (Liveness::Lost, _) => "is lost: nothing was heard of it, and its instances are replaced elsewhere".to_owned(),
        (Liveness::AgentAway, _) => {
            "has a silent agent on a machine that answers: it keeps what it has and gets nothing new".to_owned()
        }
        (Liveness::Unknown, _) => {
            "has not been heard of since the control plane started: nothing is decided about it yet".to_owned()
        }
    };
    let facts = &seen.spec.facts;
    let mut lines = vec![
        format!("{} placed", some_instances(host.instances)),
        format!("{} of {} reserved", api::Bytes(host.reserved.memory), facts.memory),
        format!("{} of {} cores reserved", api::Cpu(host.reserved.cpu), facts.cpu),
    ];
    if lone > 0 && seen.spec.draining {
        lines.push(format!("{lone} of them are containers of their own, which a drain does not move"));
    }
    lines.extend(seen.report.into_iter().flat_map(|report| report.problems.iter().cloned()));
    let fix = seen.spec.draining.then(|| format!("roost server undrain {name}"));
    Why { answer: format!("{name} {state}"), facts: lines, fix }
}
