//! Counts a job's instances, and selects those that its view lists.

use api::{
    ClusterState, Name,
    collections::CollectMap as _,
    plan::{JobPlan, Placement, Waiting, Wanted},
    report::{Health, InstanceReport, Phase},
    spec::JobSpec,
    view::{InstanceState, JobDiagnosis, JobTotals},
};
use std::collections::BTreeSet;

/// The most instances and waiting slots that a brief view lists completely.
const MAX_COMPLETE: usize = 64;

/// The instances and waiting slots that a job's view lists.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Listed {
    /// Those in this range of slots, including both ends.
    Slots(u32, u32),
    /// For a large job, only the first in each condition. The job's outcome and progress are the same as with all.
    Brief,
}

impl Listed {
    pub const ALL: Self = Self::Slots(0, u32::MAX);
}

/// Everything about an instance that the verdict on its job may depend on.
#[derive(PartialEq)]
struct Condition {
    wanted: Wanted,
    revision: u32,
    is_lost: bool,
    /// The phase, the health, and whether the exit code is 0.
    reported: Option<(Phase, Health, bool)>,
}

/// The counts of a job's instances, and those that are listed.
#[derive(Default)]
pub(super) struct Census<'a> {
    /// The number of ready instances that should run.
    pub running: u32,
    /// The number of those that have the revision in force.
    pub healthy: u32,
    /// Whether any instance has yet to recover from a failure.
    pub recovering: bool,
    /// The listed instances, by slot.
    pub placements: Vec<&'a Placement>,
    pub waiting: Vec<Waiting>,
    /// The counts, if anything is not listed.
    pub totals: Option<JobTotals>,
}

impl<'a> Census<'a> {
    pub fn take(state: &'a ClusterState, spec: &JobSpec, listed: Listed) -> (Self, JobDiagnosis) {
        let (mut census, mut examples) = (Self::default(), Vec::new());
        let plan = state.job_plans.get(&spec.name).map(AsRef::as_ref);
        let revision = plan::effective_revision(spec, plan);
        let diagnosis = plan::diagnosis::of_job_sampling(state, spec, cluster::clock::now(), &mut |one, found, count| {
            let is_lost = found.reported == InstanceState::Unknown;
            if one.wanted == Wanted::Run && !is_lost && found.report.is_some_and(InstanceReport::is_ready) {
                census.running += count;
                census.healthy += count * u32::from(one.revision == revision);
            }
            census.recovering |= found.is_recovering;
            let reported = found.report.map(|report| (report.phase, report.health, report.exit_code == Some(0)));
            let condition = Condition { wanted: one.wanted, revision: one.revision, is_lost, reported };
            if examples.iter().all(|(known, _)| *known != condition) {
                examples.push((condition, one));
            }
        });
        let Some(plan) = plan else { return (census, diagnosis) };
        census.select(plan, listed, examples);
        if census.placements.len() < plan.placements.len() || census.waiting.len() < plan.waiting.len() {
            census.totals = Some(totals(plan, &state.servers_of_job(&spec.name)));
        }
        (census, diagnosis)
    }

    fn select(&mut self, plan: &'a JobPlan, listed: Listed, examples: Vec<(Condition, &'a Placement)>) {
        match listed {
            Listed::Brief if plan.placements.len() + plan.waiting.len() <= MAX_COMPLETE => {
                self.select(plan, Listed::ALL, examples)
            }
            Listed::Brief => {
                let mut seen = BTreeSet::new();
                self.placements = examples.into_iter().map(|(_, one)| one).collect();
                self.waiting =
                    plan.waiting.iter().filter(|one| seen.insert((one.after.is_some(), one.paused))).cloned().collect();
            }
            Listed::Slots(first, last) => {
                self.placements = plan.placements.in_slots(first..=last).collect();
                self.waiting = plan.waiting.iter().filter(|one| (first..=last).contains(&one.slot)).cloned().collect();
            }
        }
    }
}

fn totals(plan: &JobPlan, servers: &imbl::OrdMap<Name, usize>) -> JobTotals {
    let slots = plan.placements.last().into_iter().map(|one| one.slot).chain(plan.waiting.iter().map(|one| one.slot));
    JobTotals {
        instances: plan.placements.len(),
        waiting: plan.waiting.len(),
        unplaced: plan.waiting.iter().filter(|one| one.is_unplaced()).count(),
        last_slot: slots.max().unwrap_or(0),
        servers: servers.len(),
        first_servers: servers.iter().take(JobTotals::MAX_SERVERS).map(|(name, count)| (name.clone(), *count)).collect_map(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::state::view;
    use api::{InstanceId, cluster::server::Liveness, view::JobChange};
    use std::sync::Arc;

    /// Returns the sample cluster with 200 slots of `web`. Each bit of `troubles` gives some of them one kind of trouble.
    fn large_job(mut state: ClusterState, troubles: u32) -> ClusterState {
        let spec = Arc::make_mut(state.jobs.get_mut("web").unwrap());
        (spec.count, spec.revision, spec.stopped) = (200, 1, troubles & 64 != 0);
        let plan = Arc::make_mut(state.job_plans.get_mut("web").unwrap());
        let model = std::mem::take(plan).placements[0].clone();
        let reports = &mut Arc::make_mut(state.reports.get_mut("s1").unwrap()).instances;
        for slot in 1..=200 {
            let (id, has) = (InstanceId(u64::from(1000 - slot)), |bit: u32| troubles & (1 << bit) != 0 && slot % 9 == bit);
            if has(0) || has(1) {
                plan.waiting.push(Waiting { slot, reasons: vec![format!("reason {slot}")].into(), after: None, paused: has(1) });
                continue;
            }
            let (wanted, server) = (if has(2) { Wanted::Drain } else { Wanted::Run }, if has(3) { "s2" } else { "s1" });
            plan.placements.push(Placement { id, slot, wanted, revision: 1, server: server.parse().unwrap(), ..model.clone() });
            let mut report = reports[&InstanceId(if has(4) { 0xac } else { 0xab })].clone();
            report.health = if has(5) { Health::Starting } else { report.health };
            reports.insert(id, report);
        }
        plan.sort();
        state.liveness.insert("s2".parse().unwrap(), Liveness::Lost);
        state
    }

    #[tokio::test]
    async fn a_brief_view_has_the_outcome_and_progress_of_the_whole_one() {
        let (sample, name) = (cluster::sample::cluster().await.state(), "web".parse().unwrap());
        let mut verdicts = BTreeSet::new();
        for troubles in 0..128 {
            let state = large_job(sample.clone(), troubles);
            let (whole, brief) = (view::job(&state, &name).unwrap(), view::brief_job(&state, &name).unwrap());
            assert!(whole.totals.is_none() && brief.instances.len() + brief.waiting.len() <= 7);
            assert_eq!(brief.progress(), whole.progress());
            assert_eq!(brief.outcome(JobChange::Count), whole.outcome(JobChange::Count));
            verdicts.insert(brief.outcome(JobChange::Count).map(|verdict| verdict.map_err(|error| error.message)));
        }
        assert_eq!(verdicts.len(), 5, "{verdicts:?}");
    }

    #[tokio::test]
    async fn a_view_from_the_summary_equals_one_from_all_instances() {
        let (sample, name) = (cluster::sample::cluster().await.state(), "web".parse().unwrap());
        let mut last = sample.clone();
        for troubles in (0..128).step_by(3) {
            let mut scratch = large_job(sample.clone(), troubles);
            if troubles % 2 == 1 {
                scratch.liveness.remove("s2");
            }
            last = ClusterState { summaries: last.summaries, last_index: last.last_index, ..scratch.clone() };
            assert!(last.sample_slots(&name).is_none() && scratch.sample_slots(&name).is_none());
            last.refresh_index();
            last.refresh_summaries();
            assert!(last.sample_slots(&name).unwrap().len() < 40);
            assert_eq!(view::brief_job(&last, &name), view::brief_job(&scratch, &name));
        }
    }

    #[tokio::test]
    async fn ranges_of_slots_add_up_to_the_whole_view() {
        let (state, name) = (large_job(cluster::sample::cluster().await.state(), 63), "web".parse().unwrap());
        let [whole, first, second] = [Listed::ALL, Listed::Slots(1, 90), Listed::Slots(91, 200)]
            .map(|listed| view::job_with(&state, &name, listed).unwrap());
        assert_eq!([first.instances, second.instances].concat(), whole.instances);
        assert_eq!([first.waiting, second.waiting].concat(), whole.waiting);
        assert_eq!(first.totals.map(|totals| (totals.last_slot, totals.servers, totals.first_servers["s2"])), Some((200, 2, 22)));
    }
}
