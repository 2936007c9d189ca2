//! Autoscaling of jobs: samples their load, stores the counts that [`plan::autoscale`] decides, and reports on each rule.

mod poll;
mod status;

use crate::{
    infrastructure::agents::Agents,
    workloads::{jobs::scaling::stage_count, traffic::Traffic},
};
use admit::Actor;
use api::{
    ClusterState, Name, Result, Span, Timestamp,
    cluster::event::EventReason,
    object::{ObjectKind, ObjectRef},
    resource::{Autoscaler, autoscaler::ScalingState},
    spec::JobSpec,
};
use base::sync::IgnorePoison as _;
use cluster::{Cluster, Transaction, clock};
use plan::autoscale::{self, Decision, History, ObservedJob};
use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, MutexGuard},
};

/// The shortest time between two events about the same limit of one job, so that a load near the limit does not fill the log.
const LIMIT_EVENT_INTERVAL: Span = Span::seconds(300);

/// The service for autoscaling rules. Cheap to clone.
#[derive(Clone)]
pub struct Autoscalers {
    cluster: Cluster,
    agents: Agents,
    traffic: Traffic,
    trackers: Arc<Mutex<BTreeMap<Name, Tracker>>>,
    /// Held while decisions are stored, so that the trackers know of one change before the next is decided.
    turn: Arc<tokio::sync::Mutex<()>>,
}

/// What the manager remembers about one job with a rule.
#[derive(Default)]
struct Tracker {
    /// The samples, with the rule and the creation time of the job that they were taken for.
    history: Option<(Autoscaler, Timestamp, History)>,
    changes: u32,
    last_change: Option<(Timestamp, String)>,
    /// The state at the previous pass.
    state: Option<ScalingState>,
    /// When an event last reported each limit.
    reported: BTreeMap<ScalingState, Timestamp>,
}

/// Whether a job's load has to be measured.
fn is_sampled(spec: &JobSpec, rule: &Autoscaler) -> bool {
    !spec.stopped && spec.count > 0 && (rule.zero_after.is_some() || !rule.targets().is_empty())
}

/// Whether the load of any job has to be measured.
pub fn needs_samples(state: &ClusterState) -> bool {
    autoscale::rules(state).any(|(spec, rule)| is_sampled(spec, rule))
}

impl Autoscalers {
    pub fn new(cluster: &Cluster, agents: &Agents, traffic: &Traffic) -> Self {
        let (cluster, agents, traffic) = (cluster.clone(), agents.clone(), traffic.clone());
        Self { cluster, agents, traffic, trackers: Arc::default(), turn: Arc::default() }
    }

    fn trackers(&self) -> MutexGuard<'_, BTreeMap<Name, Tracker>> {
        self.trackers.lock().ignore_poison()
    }

    /// Takes one sample of every running job that has a rule.
    pub async fn sample(&self) {
        let state = self.cluster.state();
        let jobs: Vec<_> = autoscale::rules(&state)
            .filter(|(spec, rule)| is_sampled(spec, rule))
            .map(|(spec, rule)| poll::Polled { spec, rule, job: autoscale::observe(&state, spec, rule) })
            .collect();
        let now = clock::now();
        let readings = poll::read(&self.agents, &self.traffic, &state, &jobs).await;
        let mut trackers = self.trackers();
        for (poll::Polled { spec, rule, job }, readings) in jobs.into_iter().zip(readings) {
            let kept = &mut trackers.entry(spec.name.clone()).or_default().history;
            kept.take_if(|(known, created, _)| known != rule || *created != spec.created);
            let (_, _, history) = kept.get_or_insert_with(|| (rule.clone(), spec.created, History::new(spec.count, now)));
            history.record(rule, &job, &readings, now);
        }
    }

    fn decide(&self, state: &ClusterState, spec: &JobSpec, rule: &Autoscaler) -> (ObservedJob, Decision) {
        let (mut job, trackers) = (autoscale::observe(state, spec, rule), self.trackers());
        // A job that was woken for a new revision stays awake until that has served or failed.
        job.rolling_out |= spec.count > 0
            && job.serving.is_empty()
            && crate::workloads::jobs::guard::is_changing(&self.cluster.cached(), &spec.name);
        let kept = trackers.get(&spec.name).and_then(|tracker| tracker.history.as_ref());
        let history = kept.filter(|(known, created, _)| known == rule && *created == spec.created).map(|(_, _, history)| history);
        let mut decision = autoscale::decide(rule, &job, history, clock::now());
        if let Some((count, reason)) = plan::quota::limit_count(state, spec, decision.count) {
            let message = format!("{}; limited to {count}, because {reason}", decision.message);
            decision = Decision { count, state: ScalingState::AtMaximum, message, ..decision };
        }
        (job, decision)
    }

    /// Stores the count of every job whose rule asks for another one. Starts no transaction if there is none.
    pub async fn apply(&self, actor: &Actor) -> Result<()> {
        let _turn = self.turn.lock().await;
        let state = self.cluster.state();
        self.forget_unsampled(&state);
        let mut result = Ok(());
        let rules: Vec<_> = autoscale::rules(&state).collect();
        for (spec, rule) in rules {
            let (_, decision) = self.decide(&state, spec, rule);
            if decision.count == spec.count {
                self.report_limit(actor, &spec.name, decision);
            } else {
                result = result.and(self.change_count(actor, &spec.name).await);
            }
        }
        result
    }

    /// Drops the trackers of deleted rules, and the samples of jobs that are stopped or asleep. Such a job starts its delays anew.
    fn forget_unsampled(&self, state: &ClusterState) {
        self.trackers().retain(|name, tracker| {
            let found = state.jobs.get(name).zip(autoscale::rule_of(state, name));
            tracker.history.take_if(|_| !found.is_some_and(|(spec, rule)| is_sampled(spec, rule)));
            found.is_some()
        });
    }

    async fn change_count(&self, actor: &Actor, name: &Name) -> Result<()> {
        let (change, _) = self.cluster.transact_with(actor, false, |txn| self.stage_decision(txn, name)).await?;
        let Some(message) = change else { return Ok(()) };
        self.forget_unsampled(&self.cluster.state());
        let mut trackers = self.trackers();
        let tracker = trackers.entry(name.clone()).or_default();
        (tracker.changes, tracker.last_change) = (tracker.changes.saturating_add(1), Some((clock::now(), message)));
        Ok(())
    }

    /// Decides again on the transaction's state, in which the job or its rule may have changed. Returns the change's description.
    fn stage_decision(&self, txn: &mut Transaction, name: &Name) -> Result<Option<String>> {
        let state = txn.state();
        let Some((spec, rule)) = state.jobs.get(name).zip(autoscale::rule_of(&state, name)) else { return Ok(None) };
        let (_, decision) = self.decide(&state, spec, rule);
        (decision.count != spec.count).then(|| stage_count(txn, spec, decision.count, &decision.message)).transpose()
    }

    /// Records an event when something starts to keep a job's count from following its load.
    fn report_limit(&self, actor: &Actor, name: &Name, Decision { state, message, .. }: Decision) {
        let (mut trackers, now) = (self.trackers(), clock::now());
        let tracker = trackers.entry(name.clone()).or_default();
        let is_new = tracker.state.replace(state) != Some(state);
        let is_limit = matches!(state, ScalingState::AtMaximum | ScalingState::NoRoom | ScalingState::NoSamples);
        if is_new && is_limit && tracker.reported.get(&state).is_none_or(|at| now.since(*at) >= LIMIT_EVENT_INTERVAL) {
            tracker.reported.insert(state, now);
            self.cluster.record(actor, ObjectRef::new(ObjectKind::Job, name), EventReason::ScalingLimited, message);
        }
    }
}
