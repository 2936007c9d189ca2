//! Finds the jobs that need a scheduled run, the deletion of old runs, or their former settings. It examines only the jobs that
//! have changed or whose time has come.

use crate::workload::{runs, template::with_restored_settings, timetable};
use api::{ClusterState, Name, OrdMap, Timestamp, plan::JobPlan, primitives::diff::changed_keys, spec::JobSpec};
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

/// The jobs and plans of the last state, with the jobs indexed by their next scheduled time.
#[derive(Default)]
pub struct Agenda {
    jobs: OrdMap<Name, Arc<JobSpec>>,
    plans: OrdMap<Name, Arc<JobPlan>>,
    /// The runs of every job that has any.
    runs: BTreeMap<Name, BTreeSet<Name>>,
    times: BTreeSet<(Timestamp, Name)>,
    /// The jobs that had work when they were last examined, or have changed since.
    pending: BTreeSet<Name>,
}

impl Agenda {
    /// Returns the jobs that have work, in order. A job is returned again until its work is done.
    pub fn due(&mut self, state: &ClusterState, now: Timestamp) -> Vec<Name> {
        self.update(state);
        self.pending.extend(self.times.iter().take_while(|(at, _)| *at <= now).map(|(_, name)| name.clone()));
        self.pending.retain(|name| {
            let Some(job) = state.jobs.get(name) else { return false };
            let own = self.runs.get(name).into_iter().flatten().filter_map(|run| state.jobs.get(run));
            let own: Vec<&JobSpec> = own.map(|run| &**run).collect();
            with_restored_settings(state, job).is_some()
                || timetable::decide(job, runs::active_scheduled(state, &own).len(), now).is_some()
                || !runs::expired(state, &own).is_empty()
        });
        self.pending.iter().cloned().collect()
    }

    /// Returns the earliest scheduled time of any job.
    pub fn next_time(&mut self, state: &ClusterState) -> Option<Timestamp> {
        self.update(state);
        self.times.first().map(|(at, _)| *at)
    }

    fn update(&mut self, state: &ClusterState) {
        let jobs = std::mem::replace(&mut self.jobs, state.jobs.clone());
        let plans = std::mem::replace(&mut self.plans, state.job_plans.clone());
        for name in changed_keys(&jobs, &state.jobs).chain(changed_keys(&plans, &state.job_plans)) {
            if let Some(old) = jobs.get(name) {
                self.remove(old);
            }
            if let Some(new) = state.jobs.get(name) {
                self.insert(new);
            }
        }
    }

    fn insert(&mut self, spec: &JobSpec) {
        self.pending.insert(spec.name.clone());
        self.times.extend(time_entry(spec));
        let Some(run) = &spec.run else { return };
        self.pending.insert(run.job.clone());
        self.runs.entry(run.job.clone()).or_default().insert(spec.name.clone());
    }

    fn remove(&mut self, spec: &JobSpec) {
        if let Some(entry) = time_entry(spec) {
            self.times.remove(&entry);
        }
        let Some(run) = &spec.run else { return };
        self.pending.insert(run.job.clone());
        let Some(own) = self.runs.get_mut(&run.job) else { return };
        own.remove(&spec.name);
        if own.is_empty() {
            self.runs.remove(&run.job);
        }
    }
}

fn time_entry(spec: &JobSpec) -> Option<(Timestamp, Name)> {
    Some((spec.timetable.as_ref()?.next?, spec.name.clone()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use api::{plan::TaskStatus, spec::Run};
    use serde_json::{from_value, json};

    const START: Timestamp = Timestamp(0);
    const HOUR: Timestamp = Timestamp(3_600_000);

    fn hourly(name: &str) -> JobSpec {
        let template = json!({"containers": [{"name": "main", "image": {"name": "web"}, "restart": "always"}]});
        let mut job = JobSpec::new(name.parse().unwrap(), from_value(template).unwrap(), START);
        job.task = from_value(json!({})).unwrap();
        job.schedule = from_value(json!({"cron": "0 * * * *"})).unwrap();
        job.timetable = Some(timetable::decide(&job, 0, START).unwrap().timetable);
        job
    }

    fn put(state: &mut ClusterState, job: JobSpec) {
        state.jobs.insert(job.name.clone(), Arc::new(job));
    }

    #[test]
    fn a_job_is_examined_only_after_a_change_or_at_its_time() {
        let (mut state, mut agenda) = (ClusterState::default(), Agenda::default());
        put(&mut state, hourly("a"));
        assert!(agenda.due(&state, START).is_empty());
        put(&mut state, JobSpec { timetable: None, ..hourly("b") });
        assert_eq!(agenda.next_time(&state), Some(HOUR));
        assert_eq!(agenda.pending.len(), 1);
        assert_eq!([START, START, HOUR].map(|now| agenda.due(&state, now).len()), [1, 1, 2]);
        assert_eq!(agenda.next_time(&ClusterState::default()), None);
    }

    #[test]
    fn a_queued_run_is_due_when_the_active_one_ends_or_is_deleted() {
        let (mut deleted, mut agenda, mut job) = (ClusterState::default(), Agenda::default(), hourly("a"));
        job.timetable.as_mut().unwrap().queue.push(START);
        let run = Some(Run { job: job.name.clone(), revision: 1, at: START, scheduled: true });
        put(&mut deleted, job);
        let mut active = deleted.clone();
        put(&mut active, JobSpec { run, schedule: None, timetable: None, ..hourly("a-1") });
        let mut ended = active.clone();
        let task = Some(TaskStatus { revision: 1, ended: Some(START), ..TaskStatus::default() });
        ended.job_plans.insert("a-1".parse().unwrap(), Arc::new(JobPlan { task, ..JobPlan::default() }));
        assert_eq!([&active, &ended, &active, &deleted].map(|state| agenda.due(state, START).len()), [0, 1, 0, 1]);
        assert!(agenda.runs.is_empty());
    }
}
