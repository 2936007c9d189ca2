//! Turns the evidence about a site into its health.

use super::{
    pages::{Page, ServedSite},
    watch::{PageWatch, SiteWatch},
};
use crate::{diagnosis, planner::cluster_view::ClusterView, workload::start_order::unmet_dependency};
use api::{
    ClusterState, InstanceId, Name, Target, Timestamp,
    cluster::site_health::{Extent, SiteFault, SiteHealth},
    network::site_visits::Answer,
    object::{ObjectKind, ObjectRef},
    problem::{Problem, ProblemCode},
};
use std::{collections::BTreeMap, sync::Arc};

/// For how many rounds a good answer counts.
const EVIDENCE_ROUNDS: u64 = 4;

/// What all sites of one round are judged by.
pub(super) struct Judge<'a> {
    pub state: &'a ClusterState,
    /// What each web server's instance has answered by itself.
    pub proxies: &'a BTreeMap<InstanceId, Answer>,
    pub round: u64,
    /// The start of the round.
    pub now: Timestamp,
}

/// What is wrong with a site in one round.
struct Failure {
    problem: Problem,
    extent: Extent,
    workloads: Vec<Name>,
    /// Whether one round is enough to tell. A single error is not, but a whole timeout or several visitors are.
    is_certain: bool,
}

impl Judge<'_> {
    /// Returns a site's health, or `None` if the evidence does not tell.
    pub fn health(&self, site: &ServedSite, watch: &mut SiteWatch) -> Option<SiteHealth> {
        let status = |id: &InstanceId| self.proxies.get(id).copied().unwrap_or(Answer::Unknown);
        if site.proxies.iter().all(|proxy| status(&proxy.id) == Answer::Unsupported) {
            watch.failing_since = None;
            return Some(SiteHealth::Unchecked);
        }
        if site.proxies.iter().all(|proxy| status(&proxy.id) == Answer::Unknown) {
            return None;
        }
        let Some(failure) = self.of_web_server(site).or_else(|| self.of_pages(site, watch)).or_else(|| of_visitors(site, watch))
        else {
            watch.failing_since = None;
            return self.without_failure(site, watch);
        };
        let is_confirmed = failure.is_certain || watch.failing_since.is_some();
        let since = *watch.failing_since.get_or_insert(self.now);
        let problem = failure.problem.with_object(ObjectRef::new(ObjectKind::Site, &site.name));
        let fault = SiteFault { problem, extent: failure.extent, since, workloads: failure.workloads };
        is_confirmed.then(|| SiteHealth::Failing(Arc::new(fault)))
    }

    fn without_failure(&self, site: &ServedSite, watch: &SiteWatch) -> Option<SiteHealth> {
        let is_requested =
            |page: &Page| page.is_served && !page.may_sleep && (page.through.is_some() || !page.members.is_empty());
        if watch.pages.values().any(PageWatch::is_meaningless) {
            Some(SiteHealth::WorkingWithoutPage)
        } else if watch.pages.values().any(PageWatch::speaks_other_protocol) {
            Some(SiteHealth::Unchecked)
        } else if watch.evidence_round.is_some_and(|round| self.round - round < EVIDENCE_ROUNDS) {
            Some(if site.pages.iter().all(|page| page.is_served) { SiteHealth::Working } else { SiteHealth::Unchecked })
        } else {
            (!site.pages.iter().any(is_requested)).then_some(SiteHealth::Unchecked)
        }
    }

    fn of_web_server(&self, site: &ServedSite) -> Option<Failure> {
        let answers = site.proxies.iter().filter_map(|proxy| Some((&proxy.server, *self.proxies.get(&proxy.id)?)));
        let failed: Vec<_> = answers.filter(|(_, answer)| answer.is_failure()).collect();
        let (server, answer) = *failed.first()?;
        Some(Failure {
            problem: Problem::new(ProblemCode::WebServerFails).with_fact("server", server).with_fact("outcome", answer),
            extent: if failed.len() == site.proxies.len() { Extent::Down } else { Extent::PartlyDown },
            workloads: workloads_of(site),
            is_certain: answer == Answer::Silent,
        })
    }

    fn of_pages(&self, site: &ServedSite, watch: &SiteWatch) -> Option<Failure> {
        let (page, own, answer) = site.pages.iter().find_map(|page| {
            let own = watch.pages.get(&page.path).filter(|_| page.is_served)?;
            Some((page, own, own.fault()?))
        })?;
        let works_partly = watch.latest().answered > 0 || watch.pages.values().flat_map(PageWatch::answers).any(Answer::is_good);
        let extent = match (answer.is_error() && !own.has_answered, works_partly) {
            (true, _) => Extent::Errors,
            (false, true) => Extent::PartlyDown,
            (false, false) => Extent::Down,
        };
        let problem = Problem::new(ProblemCode::PageFails).with_fact("path", &page.path).with_fact("outcome", answer);
        Some(Failure {
            problem: problem.with_cause(self.failing_member(own)),
            extent,
            workloads: page.workloads.clone(),
            is_certain: answer == Answer::Silent || watch.failing_visitors().is_some(),
        })
    }

    /// Returns the problem of a page's first member that fails. Its cause is that of a workload which the member's job needs.
    fn failing_member(&self, page: &PageWatch) -> Option<Problem> {
        let (address, member) = page.members.iter().find(|(_, member)| member.answer.is_some_and(Answer::is_failure))?;
        let problem = Problem::new(ProblemCode::BackendFails).with_fact("outcome", member.answer?);
        let Some(instance) = &member.instance else { return Some(problem.with_fact("backend", address)) };
        let (name, view) = (format!("{}/{}", instance.job, instance.slot), ClusterView::new(self.state, self.now));
        let needed = self.state.jobs.get(&instance.job).and_then(|job| unmet_dependency(&view, &job.template));
        let target = needed.map(|after| Target { server: None, name: after.name.clone(), slot: None });
        let cause = target.and_then(|target| diagnosis::problem_of(self.state, &target, self.now));
        let problem = problem.with_fact("backend", format!("{name} on {}", instance.server));
        Some(problem.with_object(ObjectRef::new(ObjectKind::Container, name)).with_cause(cause))
    }
}

fn of_visitors(site: &ServedSite, watch: &SiteWatch) -> Option<Failure> {
    let visitors = watch.failing_visitors()?;
    let (code, count, extent) = match (visitors.abandoned >= visitors.failed, visitors.answered) {
        (true, 0) => (ProblemCode::RequestsAbandoned, visitors.abandoned, Extent::Down),
        (true, _) => (ProblemCode::RequestsAbandoned, visitors.abandoned, Extent::PartlyDown),
        (false, _) => (ProblemCode::RequestsFail, visitors.failed, Extent::Errors),
    };
    let problem = Problem::new(code).with_fact("count", count).with_fact("total", visitors.total());
    Some(Failure { problem, extent, workloads: workloads_of(site), is_certain: true })
}

fn workloads_of(site: &ServedSite) -> Vec<Name> {
    site.pages.iter().flat_map(|page| page.workloads.iter().cloned()).collect()
}
