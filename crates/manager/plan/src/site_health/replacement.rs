//! Decides which hung instances of Autopilot's applications are replaced.
//!
//! A replacement helps only if the fault is in the instance. Nothing is therefore replaced for an error status, while all of several
//! instances fail, while a workload that the job needs is unhealthy, or while the instance's server has a broken path. Neither is an
//! instance that is overloaded, or whose server is.

use super::{
    pages::{has_checks_off, is_upgrading},
    watch::{MemberWatch, PageWatch, SiteWatch},
};
use crate::{diagnosis::overload, planner::cluster_view::ClusterView, workload::start_order::unmet_dependency};
use api::{
    ClusterState, InstanceId, Name, Span, Timestamp,
    network::site_visits::Answer,
    object::{ObjectKind, ObjectRef},
    spec::JobSpec,
    stack::StackOrigin,
};
use std::collections::BTreeMap;

/// The number of rounds in a row in which a hung instance has not answered.
const HUNG_ROUNDS: u32 = 3;
/// The same while no visitor has given up. A program with one worker is silent for as long as it serves a long request.
const UNNOTICED_ROUNDS: u32 = 30;
/// A job gets at most [`MAX_REPLACEMENTS`] within this time.
const PERIOD: Span = Span::seconds(15 * 60);
const MAX_REPLACEMENTS: usize = 3;

/// A hung instance that is to be replaced.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Replacement {
    pub job: Name,
    pub instance: InstanceId,
    /// The sentence for the event.
    pub reason: String,
}

/// The times of each job's recent replacements.
#[derive(Default)]
pub(super) struct Replacements(BTreeMap<Name, Vec<Timestamp>>);

impl Replacements {
    pub fn expire(&mut self, now: Timestamp) {
        self.0.values_mut().for_each(|times| times.retain(|at| now.since(*at) < PERIOD));
        self.0.retain(|_, times| !times.is_empty());
    }

    /// Returns the instances behind a site that are to be replaced, and records them. A job loses at most one in a round.
    pub fn choose(&mut self, state: &ClusterState, site: &SiteWatch, now: Timestamp) -> Vec<Replacement> {
        let (mut chosen, rounds) = (Vec::new(), if site.has_lost_requests() { HUNG_ROUNDS } else { UNNOTICED_ROUNDS });
        for (path, page) in site.pages.iter().filter(|(_, page)| is_fault_of_instance(site, page)) {
            for member in page.members.values().filter(|member| member.silences >= rounds) {
                let Some(instance) = member.instance.as_ref().filter(|one| !one.has_broken_path) else { continue };
                let earlier = self.0.get(&instance.job).map(Vec::as_slice).unwrap_or_default();
                // A successor that has never answered shows that replacing does not help.
                let may_help = member.has_answered || earlier.is_empty() && site.has_lost_requests();
                let has_budget = earlier.len() < MAX_REPLACEMENTS && !earlier.contains(&now);
                let mut placed = state.placements_named(&instance.job).map(|(_, one)| one);
                let is_slow = placed.any(|one| one.id == instance.id && overload::may_be_slow(state, &instance.job, &one.server));
                if may_help
                    && has_budget
                    && !is_slow
                    && state.jobs.get(&instance.job).is_some_and(|job| is_repairable(state, job, now))
                {
                    self.0.entry(instance.job.clone()).or_default().push(now);
                    let reason = format!("{}/{} hangs: its page {path} {}", instance.job, instance.slot, Answer::Silent);
                    chosen.push(Replacement { job: instance.job.clone(), instance: instance.id, reason });
                }
            }
        }
        chosen
    }
}

/// Whether another instance answers the page. An only instance must not be answering most of its visitors instead.
fn is_fault_of_instance(site: &SiteWatch, page: &PageWatch) -> bool {
    let answers = |member: &MemberWatch| member.answer.is_some_and(Answer::is_good);
    let is_alone = page.members.len() == 1 && site.latest().answered <= site.latest().lost();
    !page.is_meaningless() && (is_alone || page.members.values().any(answers))
}

fn is_repairable(state: &ClusterState, job: &JobSpec, now: Timestamp) -> bool {
    let metadata = state.metadata.get(&ObjectRef::new(ObjectKind::Job, &job.name).path());
    metadata.is_some_and(|own| own.annotations.contains_key(StackOrigin::ANNOTATION))
        && !(job.template.persistent || has_checks_off(job) || is_upgrading(state, job))
        && unmet_dependency(&ClusterView::new(state, now), &job.template).is_none()
}
