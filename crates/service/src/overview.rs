//! Summarises a project for the console. One pass counts the instances, and only what is listed gets a view or an explanation.

use crate::{
    explain::Explainer,
    jobs::Listed,
    recovery::{Expectation, expectation},
    view,
};
use admit::Actor;
use api::{
    ClusterState, Name, Target, Timestamp,
    cluster::server::Liveness,
    plan::{JobPlan, Owner, Placement, RolloutState, Wanted},
    report::{InstanceReport, Report},
    spec::{JobSpec, Power},
    view::{
        Explanation, InstanceState,
        overview::{
            InstanceSummary, Overview, OverviewQuery, PAGE_ROWS, ServerOverview, WorkloadProblem, WorkloadProblemKind as Problem,
            recovering_title,
        },
    },
};
use std::collections::HashMap;

/// The most problems that are explained. An explanation may try a placement.
const MAX_PROBLEMS: usize = 6;
/// The most facts in an explanation, which can otherwise have one for each server.
const MAX_FACTS: usize = 4;
const MAX_LOG_LINES: usize = 5;
/// The most instances that are named. The servers get equal shares.
const MAX_LISTED: usize = 400;

/// The project's instances on one server.
struct Tally<'a> {
    liveness: Liveness,
    report: Option<&'a Report>,
    /// The numbers of failing, other and healthy instances.
    counts: [usize; 3],
    /// The first instances of each of those groups.
    first: [Vec<(Owner<'a>, &'a Placement, InstanceState)>; 3],
}

struct Survey<'a> {
    servers: HashMap<&'a Name, Tally<'a>>,
    listed_per_server: usize,
    /// The number of instances that should be running.
    expected: usize,
    now: Timestamp,
}

impl<'a> Survey<'a> {
    fn new(state: &'a ClusterState, is_brief: bool) -> Self {
        let tally = |name: &'a Name| {
            let report = state.reports.get(name).map(|report| &**report);
            (name, Tally { liveness: state.liveness(name), report, counts: [0; 3], first: Default::default() })
        };
        let count = state.servers.len().max(1);
        let listed_per_server = if is_brief || count > PAGE_ROWS { 0 } else { MAX_LISTED / count };
        Self { servers: state.servers.keys().map(tally).collect(), listed_per_server, expected: 0, now: cluster::clock::now() }
    }

    /// Counts an instance, and returns its problem.
    fn count(&mut self, owner: Owner<'a>, placement: &'a Placement, expectation: Expectation) -> Option<Problem> {
        let tally = self.servers.get_mut(&placement.server)?;
        let report = tally.report.and_then(|report| report.instances.get(&placement.id));
        let is_wanted = expectation.wants(placement, report);
        self.expected += usize::from(is_wanted);
        let (group, state, problem) = match view::instance_state(tally.liveness, placement.wanted, report) {
            state @ (InstanceState::Unhealthy | InstanceState::BackOff | InstanceState::Failed) if is_wanted => {
                (0, state, Some(Problem::Failing))
            }
            // A standalone container stays on its server, so making room elsewhere would not help.
            state @ InstanceState::Unknown if is_wanted && matches!(owner, Owner::Container(_)) => {
                (1, state, Some(Problem::Blocked))
            }
            InstanceState::Unknown if is_wanted => (1, InstanceState::Unknown, Some(Problem::Unplaced)),
            InstanceState::Exited if is_wanted => (0, InstanceState::Failed, Some(Problem::Failing)),
            _ if expectation.is_recovering(placement, report, self.now) => (0, InstanceState::BackOff, Some(Problem::Failing)),
            _ if placement.wanted == Wanted::Stop && expectation == Expectation::Recover => (0, InstanceState::Failed, None),
            InstanceState::Running if !is_wanted => (1, InstanceState::Stopping, None),
            InstanceState::Running if report.is_some_and(InstanceReport::is_ready) => (2, InstanceState::Running, None),
            InstanceState::Running => (1, InstanceState::Starting, None),
            state => (1, state, None),
        };
        tally.counts[group] += 1;
        if tally.first[group].len() < self.listed_per_server {
            tally.first[group].push((owner, placement, state));
        }
        problem
    }

    /// Counts the caller's instances, and returns the workloads that have problems, most serious first.
    fn count_all(&mut self, state: &'a ClusterState, actor: &Actor) -> Vec<(Problem, &'a Name)> {
        let mut problems = Vec::new();
        for (name, plan) in actor.scope.entries(&state.job_plans) {
            let worst =
                plan.placements.iter().filter_map(|one| self.count(Owner::Job(name), one, expectation(plan, one.slot))).min();
            self.expected += plan.waiting.iter().filter(|slot| slot.paused).count();
            if let Some(spec) = state.jobs.get(name).filter(|spec| spec.run.is_none() && !spec.stopped) {
                problems.extend(worst.into_iter().chain(plan_problem(spec, plan)).min().map(|problem| (problem, name)));
            }
        }
        for (name, plan) in actor.scope.entries(&state.container_plans) {
            let is_on = state.containers.get(name).is_some_and(|spec| spec.power == Power::On);
            let problem = match &plan.placement {
                Some(one) => self.count(Owner::Container(name), one, if is_on { Expectation::Run } else { Expectation::Idle }),
                None => (!plan.waiting.is_empty()).then_some(Problem::Unplaced),
            };
            let problem = problem.filter(|_| state.containers.get(name).is_some_and(|spec| spec.power != Power::Off));
            problems.extend(problem.map(|problem| (problem, name)));
        }
        problems
    }
}

/// Returns the jobs whose latest finished run failed, with that run and its failure.
fn failed_runs<'a>(state: &'a ClusterState, actor: &Actor) -> HashMap<&'a Name, (&'a Name, &'a str)> {
    let mut latest = HashMap::new();
    for (name, spec) in actor.scope.entries(&state.jobs) {
        let Some(run) = spec.run.as_ref().filter(|run| state.jobs.get(&run.job).is_some_and(|job| !job.stopped)) else {
            continue;
        };
        if let Some(task) = state.job_plans.get(name).and_then(|plan| plan.task.as_ref()).filter(|task| task.ended.is_some()) {
            let this = (run.at, name, task.failure.as_deref());
            let known = latest.entry(&run.job).or_insert(this);
            *known = this.max(*known);
        }
    }
    latest.into_iter().filter_map(|(job, (_, run, failure))| Some((job, (run, failure?)))).collect()
}

fn explain_run(job: &Name, run: &Name, failure: &str) -> Explanation {
    let facts =
        failure.lines().enumerate().map(|(at, line)| if at == 0 { format!("{run}: {line}") } else { format!("  {line}") });
    Explanation { answer: format!("The latest run of {job} failed"), facts: facts.collect(), fix: None }
}

/// Keeps the first facts and the last log lines, which are indented. `output` is the log of a failing instance.
fn abridge(facts: Vec<String>, output: &[String]) -> Vec<String> {
    let (mut log, mut facts): (Vec<_>, Vec<_>) =
        facts.into_iter().filter(|fact| !output.contains(fact)).partition(|fact| fact.starts_with("  "));
    if log.is_empty() {
        log.extend(output.iter().map(|line| format!("  {line}")));
    }
    facts.truncate(MAX_FACTS);
    facts.extend_from_slice(&log[log.len().saturating_sub(MAX_LOG_LINES)..]);
    facts
}

fn plan_problem(spec: &JobSpec, plan: &JobPlan) -> Option<Problem> {
    let rollout = plan.rollout.as_ref().filter(|rollout| rollout.to == spec.revision).map(|rollout| rollout.state);
    if plan.waiting.iter().any(|slot| slot.paused) || plan.task.as_ref().is_some_and(|task| task.failure.is_some()) {
        Some(Problem::Failing)
    } else if plan.waiting.iter().any(|slot| slot.is_unplaced()) {
        Some(Problem::Unplaced)
    } else if matches!(rollout, Some(RolloutState::RollingBack | RolloutState::RolledBack)) {
        Some(Problem::RolledBack)
    } else {
        (plan.hold.is_some() || !plan.waiting.is_empty()).then_some(Problem::Blocked)
    }
}

fn is_recovering(state: &ClusterState, name: &Name) -> bool {
    view::job_with(state, name, Listed::Slots(0, 0)).is_some_and(|job| job.recovering)
        || view::standalone(state, name).is_some_and(|container| container.recovering)
}

/// Summarises the caller's project.
pub fn summarise(state: &ClusterState, explainer: &Explainer, actor: &Actor, query: &OverviewQuery) -> Overview {
    let mut survey = Survey::new(state, query.brief);
    let (mut problems, mut runs) = (survey.count_all(state, actor), failed_runs(state, actor));
    for (_, name) in &problems {
        runs.remove(name);
    }
    problems.extend(runs.keys().map(|name| (Problem::Failing, *name)));
    problems.sort();
    let explained = problems.iter().take(if query.brief { 0 } else { MAX_PROBLEMS }).filter_map(|&(kind, name)| {
        let mut why = match runs.get(name) {
            Some((run, failure)) => explain_run(name, run, failure),
            None => explainer.why(actor, &Target { server: None, name: name.clone(), slot: None }).ok()?,
        };
        if kind == Problem::Failing && is_recovering(state, name) {
            why.answer = recovering_title(name.as_str());
        }
        let lone = state.container_plans.get(name).and_then(|plan| plan.placement.as_ref());
        let report = lone.and_then(|one| state.reports.get(&one.server)?.instances.get(&one.id));
        why.facts = abridge(why.facts, report.map(|report| report.last_lines.as_slice()).unwrap_or_default());
        let job = state.jobs.get(name);
        let can_roll_back = job.is_some_and(|job| job.history.iter().any(|past| !past.failed));
        Some(WorkloadProblem { name: name.clone(), is_job: job.is_some(), can_roll_back, kind, why })
    });
    let mut servers: Vec<_> = survey.servers.iter().filter(|(name, _)| name.as_str().contains(&query.q)).collect();
    servers.sort_unstable_by_key(|&(name, tally)| {
        let is_sound = tally.liveness == Liveness::Alive && tally.report.is_none_or(|report| report.problems.is_empty());
        (tally.liveness != Liveness::Lost, is_sound, tally.counts[0] == 0, *name)
    });
    let page = servers.iter().skip(query.offset).take(PAGE_ROWS).filter_map(|&(name, tally)| {
        let first = tally.first.iter().flatten().take(survey.listed_per_server);
        Some(ServerOverview {
            server: actor.redact_server(state, view::server(state, state.servers.get(*name)?)),
            instances: tally.counts.iter().sum(),
            failing: tally.counts[0],
            listed: first.map(|&(owner, one, state)| InstanceSummary { name: owner.instance_name(one), state }).collect(),
        })
    });
    Overview {
        jobs: actor.scope.entries(&state.jobs).filter(|(_, job)| job.run.is_none()).count(),
        instances: survey.expected,
        healthy: survey.servers.values().map(|tally| tally.counts[2]).sum(),
        problem_count: problems.len(),
        problems: explained.collect(),
        server_count: servers.len(),
        lost_servers: servers.iter().filter(|(_, tally)| tally.liveness == Liveness::Lost).count(),
        servers: page.collect(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Services;
    use api::project::{ProjectId, ProjectScope};
    use std::sync::Arc;

    #[test]
    fn the_last_log_lines_outlast_many_facts() {
        let output = ["no host".to_owned()];
        let facts = ["no host", "a", "b", "c", "d", "e"].map(str::to_owned).into();
        assert_eq!(abridge(facts, &output), ["a", "b", "c", "d", "  no host"]);
    }

    #[tokio::test]
    async fn a_retry_is_a_problem_and_an_idle_instance_is_not_expected() {
        let mut state = ClusterState::clone(&Services::sample().await.cluster.state());
        state.reports = Default::default();
        let (owner, one) = state.placements().next().unwrap();
        let failures = vec![api::plan::SlotFailures { slot: 1, count: 1, last: Timestamp(1) }];
        let (plan, mut survey) = (JobPlan { failures, ..JobPlan::default() }, Survey::new(&state, false));
        assert_eq!(survey.count(owner, one, expectation(&plan, 1)), Some(Problem::Failing));
        assert_eq!(survey.count(owner, one, expectation(&plan, 2)), None);
        assert_eq!(survey.count(owner, one, Expectation::Idle), None);
        assert_eq!(survey.expected, 2);
    }

    #[tokio::test]
    async fn a_container_waits_for_its_lost_server_and_a_job_needs_another() {
        let mut state = ClusterState::clone(&Services::sample().await.cluster.state());
        let (one, name) = (state.placements().next().unwrap().1.clone(), "a".parse().unwrap());
        state.liveness.insert(one.server.clone(), Liveness::Lost);
        let mut survey = Survey::new(&state, false);
        assert_eq!(survey.count(Owner::Container(&name), &one, Expectation::Run), Some(Problem::Blocked));
        assert_eq!(survey.count(Owner::Job(&name), &one, Expectation::Run), Some(Problem::Unplaced));
    }

    #[tokio::test]
    async fn a_large_job_is_counted_but_not_listed_and_only_in_its_project() {
        let services = Services::sample().await;
        let mut state = ClusterState::clone(&services.cluster.state());
        let one = state.placements().next().unwrap().1.clone();
        let placements = (1..=10_000).map(|slot| Placement { slot, ..one.clone() }).collect();
        state.job_plans.insert("large".parse().unwrap(), Arc::new(JobPlan { placements, ..JobPlan::default() }));
        let mut actor = Actor::ROOT;
        let all = summarise(&state, &services.explainer(), &actor, &OverviewQuery::default());
        assert!(all.instances > 10_000);
        assert!((1..=MAX_LISTED).contains(&all.servers.iter().map(|server| server.listed.len()).sum::<usize>()));

        actor.scope = ProjectScope::One(ProjectId::from_random([1, 2, 3]));
        let other = summarise(&state, &services.explainer(), &actor, &OverviewQuery::default());
        assert_eq!((other.instances, other.problem_count), (0, 0));
    }
}
