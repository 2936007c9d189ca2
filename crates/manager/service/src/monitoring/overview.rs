//! Summarises a project for the console. One pass counts the instances, and only what is listed gets a view or an explanation.

use crate::{monitoring::explain::Explainer, state::view};
use admit::Actor;
use api::{
    ClusterState, Name, Target,
    cluster::server::Liveness,
    plan::{Owner, Placement},
    project::ProjectScope,
    report::Report,
    view::{
        InstanceDiagnosis, InstanceState, ProblemKind,
        overview::{InstanceSummary, Overview, OverviewQuery, PAGE_ROWS, ServerOverview, WorkloadProblem},
    },
};
use plan::diagnosis::{self, Finding, listed};
use std::collections::{BTreeMap, HashMap};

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
    first: [Vec<(Owner<'a>, &'a Placement, InstanceDiagnosis)>; 3],
}

struct Survey<'a> {
    servers: HashMap<&'a Name, Tally<'a>>,
    listed_per_server: usize,
    /// The number of instances that should be running.
    expected: usize,
}

impl<'a> Survey<'a> {
    fn new(state: &'a ClusterState, is_brief: bool) -> Self {
        let tally = |name: &'a Name| {
            let report = state.reports.get(name).map(|report| &**report);
            (name, Tally { liveness: state.liveness(name), report, counts: [0; 3], first: Default::default() })
        };
        let count = state.servers.len().max(1);
        let listed_per_server = if is_brief || count > PAGE_ROWS { 0 } else { MAX_LISTED / count };
        Self { servers: state.servers.keys().map(tally).collect(), listed_per_server, expected: 0 }
    }

    fn count(&mut self, owner: Owner<'a>, placement: &'a Placement, Finding { diagnosis, is_expected, .. }: Finding<'_>) {
        let Some(tally) = self.servers.get_mut(&placement.server) else { return };
        self.expected += usize::from(is_expected);
        let group = if diagnosis.problem == Some(ProblemKind::Failing) { 0 } else { 1 + usize::from(diagnosis.is_healthy()) };
        tally.counts[group] += 1;
        if tally.first[group].len() < self.listed_per_server {
            tally.first[group].push((owner, placement, diagnosis));
        }
    }

    /// Counts the caller's instances, and returns the workloads that have problems, most serious first.
    fn count_all(&mut self, state: &'a ClusterState, actor: &Actor) -> Vec<(ProblemKind, &'a Name)> {
        let (mut problems, now) = (Vec::new(), cluster::clock::now());
        for (name, plan) in actor.scope.entries(&state.job_plans) {
            self.expected += plan.waiting.iter().filter(|slot| slot.paused).count();
            if !state.jobs.contains_key(name) {
                diagnosis::of_instances(state, plan, now).for_each(|(one, found)| self.count(Owner::Job(name), one, found));
            }
        }
        for (name, spec) in actor.scope.entries(&state.jobs) {
            let (owner, fails) = (Owner::Job(name), listed::job_fails(state, spec, now));
            let found = diagnosis::of_job_visiting(state, spec, now, &mut |one, mut found| {
                if fails {
                    found.diagnosis = listed::instance(state, owner, one, found.diagnosis);
                }
                self.count(owner, one, found);
            });
            let problem = found.problem.or(fails.then_some(ProblemKind::Failing));
            problems.extend(problem.filter(|_| spec.run.is_none()).map(|problem| (problem, name)));
        }
        for (name, plan) in actor.scope.entries(&state.container_plans) {
            let found = state.containers.get(name).map(|spec| diagnosis::of_container(state, spec, now));
            let mut found = found.unwrap_or(Finding::in_state(InstanceState::Removing));
            if let Some(one) = &plan.placement {
                found.diagnosis = listed::instance(state, Owner::Container(name), one, found.diagnosis);
                self.count(Owner::Container(name), one, found);
            }
            problems.extend(found.diagnosis.problem.map(|problem| (problem, name)));
        }
        problems.sort();
        problems
    }
}

fn summary(owner: Owner<'_>, placement: &Placement, diagnosis: InstanceDiagnosis) -> InstanceSummary {
    // Older clients cannot decode the state `recovering`.
    let state = if diagnosis.state == InstanceState::Recovering { InstanceState::BackOff } else { diagnosis.state };
    InstanceSummary { name: owner.instance_name(placement), state, diagnosis: Some(diagnosis) }
}

fn count_by_project(state: &ClusterState, problems: &[(ProblemKind, &Name)]) -> BTreeMap<String, usize> {
    let mut counts = BTreeMap::new();
    for project in problems.iter().filter_map(|(_, name)| state.projects.name_of(name.project())) {
        *counts.entry(project.to_owned()).or_default() += 1;
    }
    counts
}

/// Summarises the caller's project, or all projects if the caller has selected them.
pub fn summarise(state: &ClusterState, explainer: &Explainer, actor: &Actor, query: &OverviewQuery) -> Overview {
    let mut survey = Survey::new(state, query.brief);
    let problems = survey.count_all(state, actor);
    let explained = problems.iter().take(if query.brief { 0 } else { MAX_PROBLEMS }).filter_map(|&(kind, name)| {
        let mut why = explainer.why(actor, &Target { server: None, name: name.clone(), slot: None }).ok()?;
        why.facts.truncate(MAX_FACTS);
        why.last_lines.drain(..why.last_lines.len().saturating_sub(MAX_LOG_LINES));
        let job = state.jobs.get(name);
        let can_roll_back = job.is_some_and(|job| job.history.iter().any(|past| !past.failed));
        Some(WorkloadProblem {
            name: name.clone(),
            is_job: job.is_some(),
            can_roll_back,
            kind,
            why: why.with_logs_in_facts(actor.reader()),
        })
    });
    let mut servers: Vec<_> = survey.servers.iter().filter(|(name, _)| name.as_str().contains(&query.q)).collect();
    servers.sort_unstable_by_key(|&(name, tally)| {
        let is_sound = tally.liveness == Liveness::Alive
            && tally.report.is_none_or(|report| report.problems.is_empty())
            && plan::network::paths::problems(state, name).is_empty();
        (tally.liveness != Liveness::Lost, is_sound, tally.counts[0] == 0, *name)
    });
    let page = servers.iter().skip(query.offset).take(PAGE_ROWS).filter_map(|&(name, tally)| {
        let first = tally.first.iter().flatten().take(survey.listed_per_server);
        Some(ServerOverview {
            server: actor.redact_server(state, view::server(state, state.servers.get(*name)?)),
            instances: tally.counts.iter().sum(),
            failing: tally.counts[0],
            listed: first.map(|&(owner, one, diagnosis)| summary(owner, one, diagnosis)).collect(),
        })
    });
    Overview {
        jobs: actor.scope.entries(&state.jobs).filter(|(_, job)| job.run.is_none()).count(),
        instances: survey.expected,
        healthy: survey.servers.values().map(|tally| tally.counts[2]).sum(),
        problem_count: problems.len(),
        problems_by_project: if actor.scope == ProjectScope::All { count_by_project(state, &problems) } else { BTreeMap::new() },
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
    use api::{
        Timestamp,
        plan::JobPlan,
        project::{ProjectId, ProjectScope},
    };
    use std::sync::Arc;

    #[tokio::test]
    async fn a_retry_is_a_problem_and_an_idle_instance_is_not_expected() {
        let mut state = ClusterState::clone(&Services::sample().await.cluster.state());
        state.reports = Default::default();
        let (owner, one) = state.placements().next().unwrap();
        let failures = vec![api::plan::SlotFailures { slot: one.slot, count: 1, last: Timestamp(1) }];
        let (plan, mut survey) = (JobPlan { failures, ..JobPlan::default() }, Survey::new(&state, false));
        let task = Some(api::plan::TaskStatus { ended: Some(Timestamp(1)), ..Default::default() });
        let idle = JobPlan { task, ..JobPlan::default() };
        for (plan, problem) in [(plan, Some(ProblemKind::Failing)), (JobPlan::default(), None), (idle, None)] {
            let found = diagnosis::of_instance(&state, &plan, one, Timestamp(1));
            assert_eq!(found.diagnosis.problem, problem);
            survey.count(owner, one, found);
        }
        assert_eq!(survey.expected, 2);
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
