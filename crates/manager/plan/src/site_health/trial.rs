//! Tries the first new instances of an upgrade on the pages of the job's sites. A version that fails or hangs where the previous
//! one answers is rolled back, and the upgrade waits for as long as the evidence does not tell.

use super::pages::{self, Page, PlannedVisit, ServedSite, has_checks_off};
use crate::{
    network::paths::affected_servers,
    resource::proxy::backends::selection::{instances_behind, leads_to},
};
use api::{
    ClusterState, Name, Span, Timestamp,
    cluster::site_health::SiteHealth,
    network::site_visits::Answer,
    plan::{Placement, RolloutState, Wanted},
    project::local_name,
    spec::JobSpec,
};
use std::{collections::BTreeMap, net::SocketAddrV4};

/// The most pages of one job that are tried, and the most instances of each version for one page.
const MAX_PAGES: usize = 8;
const MAX_INSTANCES: usize = 4;
/// The number of good answers in a row with which a page passes.
const PASSING_ANSWERS: u32 = 3;
/// The number of failures, without any answer, after which a page is known not to work in the previous version either.
const BASELINE_FAILURES: u32 = 2;
/// The number of failures in a row that a verdict needs.
const FAILING_ANSWERS: u32 = 5;
/// How long a new version may answer with an error, and how long it may be unavailable. Many programs listen before they have loaded.
const ERROR_GRACE: Span = Span::seconds(5);
const LOADING_GRACE: Span = Span::seconds(45);
/// How long an upgrade waits for evidence beyond its monitor time or its guard.
const EVIDENCE_TIMEOUT: Span = Span::seconds(120);

/// One upgrade of a job.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Upgrade {
    pub job: Name,
    /// When the upgrade started, which tells it from later ones.
    pub started: Timestamp,
}

impl Upgrade {
    /// Returns a job's upgrade if its first batch has not passed. An upgrade that is not monitored or is never rolled back has no
    /// trial, and neither has a rollback.
    fn of(state: &ClusterState, job: &JobSpec) -> Option<Self> {
        let rollout = state.job_plans.get(&job.name)?.rollout.as_ref()?;
        let is_open = rollout.state == RolloutState::Running && !rollout.proven && rollout.to == job.revision;
        let is_exempt =
            job.unguarded || job.update.no_rollback || job.is_task() || job.monitor_time().0 == 0 || has_checks_off(job);
        // The settings may change during a trial, and only the trial ends the wait.
        let is_waiting = job.awaits_pages == Some(rollout.started);
        (is_open && (is_waiting || !is_exempt)).then(|| Self { job: job.name.clone(), started: rollout.started })
    }

    /// Returns the job while this upgrade is on trial.
    pub fn job_on_trial<'a>(&self, state: &'a ClusterState) -> Option<&'a JobSpec> {
        let job: &JobSpec = state.jobs.get(&self.job)?;
        (Self::of(state, job).as_ref() == Some(self)).then_some(job)
    }
}

/// Returns the upgrades that are on trial, whether or not their jobs have sites.
pub fn upgrades_on_trial(state: &ClusterState) -> Vec<Upgrade> {
    state.jobs.values().filter_map(|job| Upgrade::of(state, job)).collect()
}

/// What the evidence says so far.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum TrialVerdict {
    /// Nothing speaks against the new version. Later answers may.
    Pass,
    Wait,
    /// The upgrade must be rolled back, for this reason.
    Fail(String),
}

/// The evidence of one upgrade's trial. Nothing is stored, so a new leader starts the trial again.
#[derive(Default)]
pub struct PageTrial {
    /// The evidence for each page, by its host and path.
    pages: BTreeMap<String, Comparison>,
    /// What each of the pending visits is for.
    pending: Vec<Pending>,
    /// When a new instance was first ready.
    ready_since: Option<Timestamp>,
}

struct Pending {
    page: String,
    is_new: bool,
    /// Whether the instance's server is at one end of a broken path.
    has_broken_path: bool,
}

impl Pending {
    /// Whether a broken path may have caused this answer. An error of the old version still exempts the page.
    fn excuses(&self, answer: Answer) -> bool {
        self.has_broken_path && answer.is_failure() && (self.is_new || !answer.is_error())
    }
}

/// The answers of both versions to one page.
#[derive(Default)]
struct Comparison {
    old: Series,
    new: Series,
    /// Whether the page has nothing to protect, or cannot be requested.
    is_exempt: bool,
    /// The server of a new instance, if it is at one end of a broken path.
    broken_path: Option<Name>,
    /// Whether the job's guard gets no evidence, because the web server avoids all new instances.
    is_guard_bypassed: bool,
}

/// The answers of one version.
#[derive(Default)]
struct Series {
    has_answered: bool,
    /// The numbers of good answers and of failures in a row. One of them is zero.
    answers: u32,
    failures: u32,
    /// The time of the first of those failures, and the last of them.
    failing: Option<(Timestamp, Answer)>,
}

impl Series {
    fn record(&mut self, answer: Answer, now: Timestamp) {
        if answer.is_good() {
            *self = Self { has_answered: true, answers: self.answers.saturating_add(1), failures: 0, failing: None };
        } else {
            let since = self.failing.map_or(now, |(since, _)| since);
            (self.answers, self.failures, self.failing) = (0, self.failures.saturating_add(1), Some((since, answer)));
        }
    }
}

impl Comparison {
    fn is_decided(&self) -> bool {
        self.is_exempt || !self.old.has_answered && self.old.failures >= BASELINE_FAILURES
    }

    fn has_passed(&self) -> bool {
        !self.is_guard_bypassed && (self.is_decided() || self.new.answers >= PASSING_ANSWERS)
    }

    /// Returns the new version's answer, if it has failed for long enough while the old one has not.
    fn regression(&self, now: Timestamp) -> Option<Answer> {
        let (since, answer) = self.new.failing.filter(|_| !self.is_decided() && self.old.failing.is_none())?;
        let grace = if answer.is_error() { ERROR_GRACE } else { LOADING_GRACE };
        (self.new.failures >= FAILING_ANSWERS && now.since(since) >= grace).then_some(answer)
    }
}

/// Whether a page is known not to work in the previous version, although no instance of that version can be asked.
fn had_no_page(state: &ClusterState, site: &ServedSite, old: &[(&Placement, SocketAddrV4)]) -> bool {
    let was_failing = matches!(state.site_health.get(&site.name), Some(SiteHealth::Failing(_) | SiteHealth::WorkingWithoutPage));
    let is_unhealthy = old.iter().any(|(one, _)| one.wanted == Wanted::Run);
    !old.iter().any(|(one, _)| serves(state, one)) && (was_failing || is_unhealthy)
}

fn serves(state: &ClusterState, instance: &Placement) -> bool {
    instance.wanted == Wanted::Run && state.is_ready(instance)
}

impl PageTrial {
    /// Returns the next visits, whose answers go to [`Self::record`].
    pub fn visits(&mut self, state: &ClusterState, job: &JobSpec, now: Timestamp) -> Vec<PlannedVisit> {
        let sites = pages::sites(state, &|backend| leads_to(state, backend, job));
        let all = sites.iter().flat_map(|site| site.pages.iter().map(move |page| (site, page)));
        let (mut before, mut visits) = (std::mem::take(&mut self.pages), Vec::new());
        let affected = affected_servers(state);
        self.pending.clear();
        for (site, page) in all.take(MAX_PAGES) {
            let (new, old): (Vec<_>, Vec<_>) =
                instances_behind(state, &page.backend, job).into_iter().partition(|(one, _)| one.revision == job.revision);
            let name = page_name(site, page);
            if self.pages.contains_key(&name) {
                continue;
            }
            let fresh = || Comparison { is_exempt: had_no_page(state, site, &old), ..Comparison::default() };
            let mut own = before.remove(&name).unwrap_or_else(fresh);
            // A web server that is down must not keep a job from being repaired.
            own.is_exempt |= site.proxies.is_empty() && !own.old.has_answered;
            let serving = Vec::from_iter(new.iter().filter(|(one, _)| serves(state, one)));
            if !serving.is_empty() {
                self.ready_since.get_or_insert(now);
            }
            own.broken_path = serving.iter().find_map(|(one, _)| affected.get(&one.server)).cloned();
            own.is_guard_bypassed =
                job.guard().is_some() && !serving.is_empty() && serving.iter().all(|(_, at)| site.avoided.contains(*at.ip()));
            let compares = !own.old.has_answered || own.new.failing.is_some();
            let asked =
                [(true, &new), (false, &old)].into_iter().filter(|(is_new, _)| !own.is_decided() && (*is_new || compares));
            for (is_new, instances) in asked {
                let ready = instances.iter().filter(|(one, _)| serves(state, one)).take(MAX_INSTANCES);
                for (one, at) in ready {
                    let Some(proxy) = site.proxies.first() else { break };
                    visits.push(proxy.visit(*at, &page.direct));
                    self.pending.push(Pending { page: name.clone(), is_new, has_broken_path: affected.contains(&one.server) });
                }
            }
            self.pages.insert(name, own);
        }
        visits
    }

    /// Records the answers to the last visits. The old version answers if any of its instances does, and the new one if all do.
    pub fn record(&mut self, answers: &[Answer], now: Timestamp) {
        for (name, own) in &mut self.pages {
            let of = |is_new: bool| -> Vec<Answer> {
                let all = self.pending.iter().zip(answers).filter(|(visit, _)| visit.page == *name && visit.is_new == is_new);
                let counted = all.filter(|(visit, answer)| !visit.excuses(**answer));
                counted.map(|(_, answer)| *answer).filter(|answer| *answer != Answer::Unknown).collect()
            };
            let (old, new) = (of(false), of(true));
            if old.iter().chain(&new).any(|answer| *answer == Answer::Unsupported) {
                own.is_exempt = true;
                continue;
            }
            if let Some(answer) = old.iter().find(|answer| answer.is_good()).or(old.first()) {
                own.old.record(*answer, now);
            }
            if let Some(answer) = new.iter().find(|answer| answer.is_failure()).or(new.first()) {
                own.new.record(*answer, now);
            } else if own.broken_path.is_some() {
                // A path is reported some seconds after it has broken, so the earlier failures may be its effect too.
                (own.new.failures, own.new.failing) = (0, None);
            }
        }
    }

    /// Judges the evidence. `doubt` is what the job's guard has against the new version without being sure.
    pub fn verdict(&self, job: &JobSpec, doubt: Option<String>, now: Timestamp) -> TrialVerdict {
        if let Some((page, own, answer)) = self.pages.iter().find_map(|(page, own)| Some((page, own, own.regression(now)?))) {
            let old = if own.old.has_answered { "unlike the previous one" } else { "and the previous one is not known to do so" };
            return TrialVerdict::Fail(format!("at {page}, the new version {answer}, {old}"));
        }
        let open =
            self.pages.iter().find(|(_, own)| !own.has_passed()).map(|(page, own)| match (own.new.failing, &own.broken_path) {
                (Some((_, answer)), _) => format!("at {page}, the new version {answer}"),
                (None, Some(server)) => {
                    format!("{page} could not be judged, because a network path of server {server} is broken")
                }
                (None, None) => format!("{page} could not be requested from the new version"),
            });
        let Some(reason) = open.or(doubt) else { return TrialVerdict::Pass };
        let monitored = job.monitor_time().max(job.guard().map(|guard| guard.time).unwrap_or_default());
        if self.ready_since.is_some_and(|since| since.after(monitored).after(EVIDENCE_TIMEOUT) <= now) {
            return TrialVerdict::Fail(format!("there is too little evidence that the new version works: {reason}"));
        }
        TrialVerdict::Wait
    }
}

fn page_name(site: &ServedSite, page: &Page) -> String {
    format!("{}{}", local_name(&site.name), page.path)
}
