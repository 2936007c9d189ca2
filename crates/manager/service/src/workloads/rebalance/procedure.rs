//! The `rebalance` operation. It asks the planner for one batch of moves, waits until each has ended, and chooses the next batch
//! from the state at that time.
//!
//! A batch is requested in the same commit that records it in the operation's data, so a new manager continues with it. A finished
//! move is never undone, because it has made the cluster more even.

use super::{Rebalance, stage_change};
use api::{
    ClusterState, Error, Name, Result, Span,
    cluster::event::EventReason,
    object::{ObjectKind, ObjectRef},
    operation::{OperationKind, OperationProgress, OperationResult},
    rebalance::{MAX_MOVES, RebalanceReport, UnmovedJob},
    spec::InstanceMove,
};
use cluster::{Transaction, clock};
use operation::{Context, Procedure};
use plan::rebalance::{MoveState, Selection, left_alone, move_states, next_batch};
use serde::{Deserialize, Serialize};
use std::{collections::BTreeSet, time::Duration};
use tokio::time::{sleep, timeout};

/// The number of failed moves after which no further batch starts. One job may be at fault, but several point to a server.
const MAX_FAILURES: usize = 3;
/// The shortest and the longest pause between two looks at the moves in progress. The longest bounds how late a deadline is noticed.
const PAUSE: (Duration, Duration) = (Duration::from_millis(20), Duration::from_millis(500));
/// How long a cancellation waits until each slot that was moving has one instance again.
const CANCEL_TIMEOUT: Duration = Duration::from_secs(60);

#[derive(Clone, Copy, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Step {
    /// Moves batches of instances until none is left to move.
    Move,
}

#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Data {
    /// The jobs that the user named. If empty, all jobs may move.
    pub jobs: Vec<Name>,
    /// The servers that may receive instances. `None` allows all.
    targets: Option<BTreeSet<Name>>,
    /// The moves that the planner is asked to make.
    pending: Vec<InstanceMove>,
    /// The finished moves. Until the end, its `left_alone` has only the jobs that were given up on.
    report: RebalanceReport,
    failures: Vec<Error>,
    /// Whether the last batch has ended.
    is_complete: bool,
}

impl Data {
    pub fn new(jobs: Vec<Name>, targets: Option<BTreeSet<Name>>) -> Self {
        Self { jobs, targets, ..Self::default() }
    }

    /// Requests the next batch, or completes the report if there is none.
    fn stage_batch(&mut self, txn: &mut Transaction) -> Result<()> {
        let state = txn.state();
        let selection = Selection { jobs: &self.jobs, given_up: &self.report.left_alone, targets: self.targets.as_ref() };
        let batch = next_batch(&state, selection, txn.now());
        if batch.is_empty() {
            let rest = left_alone(&state, selection, txn.now());
            self.report.left_alone.extend(rest);
        }
        self.report.truncated = self.report.moves.len() + batch.len() > MAX_MOVES;
        self.is_complete = batch.is_empty() || self.report.truncated || self.failures.len() >= MAX_FAILURES;
        if !self.is_complete {
            self.pending = batch;
        }
        stage_change(txn, |own| own.moves.clone_from(&self.pending))
    }

    /// Records the moves that have ended, and withdraws their requests. The planner then removes a replacement that has failed.
    fn stage_outcomes(&mut self, txn: &mut Transaction, waited: Span) -> Result<()> {
        let states = move_states(&txn.state(), &self.pending, txn.now(), waited);
        for (asked, state) in std::mem::take(&mut self.pending).into_iter().zip(states) {
            match state {
                MoveState::Starting | MoveState::Draining => self.pending.push(asked),
                MoveState::Done => self.report.moves.push(asked),
                MoveState::Abandoned(reason) => self.give_up(asked.job, reason),
                MoveState::Failed(error) => {
                    txn.event(ObjectRef::new(ObjectKind::Job, &asked.job), EventReason::MoveFailed, error.message.clone());
                    self.give_up(asked.job, format!("a move to {} failed", asked.to));
                    self.failures.push(error);
                }
            }
        }
        stage_change(txn, |own| own.moves.clone_from(&self.pending))
    }

    fn give_up(&mut self, job: Name, reason: String) {
        if self.report.left_alone.iter().all(|one| one.job != job) {
            self.report.left_alone.push(UnmovedJob { job, reason });
        }
    }

    /// Returns the first failure, with the others as details.
    fn verdict(&self) -> Result<()> {
        let Some((first, others)) = self.failures.split_first() else { return Ok(()) };
        let mut error = first.clone();
        error.details.extend(others.iter().map(|other| other.message.clone()));
        Err(error)
    }

    fn describe_progress(&self, states: &[MoveState]) -> String {
        let doing = |state: &MoveState| if *state == MoveState::Draining { "draining" } else { "starting" };
        let moving: Vec<String> =
            self.pending.iter().zip(states).map(|(one, state)| format!("{one} ({})", doing(state))).collect();
        format!("{} moved; {}", self.report.moves.len(), moving.join(", "))
    }
}

impl Procedure for Rebalance {
    const KIND: OperationKind = OperationKind::Rebalance;
    type Step = Step;
    type Data = Data;

    async fn run(&self, Step::Move: Step, ctx: &Context<Data>) -> Result<()> {
        // After a manager's start, no instance would appear healthy until its server has reported.
        self.cluster.wait_for_reports().await;
        let mut requested = base::env::timer();
        loop {
            let data = ctx.data()?;
            if data.is_complete {
                return data.verdict();
            }
            if data.pending.is_empty() {
                ctx.transact(|txn, data| data.stage_batch(txn)).await?;
                requested = base::env::timer();
                continue;
            }
            let waited = move || Span(u64::try_from(requested.elapsed().as_millis()).unwrap_or(u64::MAX));
            self.wait_for_an_end(ctx, &data, waited).await;
            ctx.transact(|txn, data| data.stage_outcomes(txn, waited())).await?;
        }
    }

    /// Waits until the planner has removed the replacements that were starting, and records the moves that it had finished.
    async fn undo(&self, Step::Move: Step, ctx: &Context<Data>) -> Result<()> {
        ctx.transact(|txn, _| stage_change(txn, |own| own.moves.clear())).await?;
        let pending = ctx.data()?.pending;
        self.cluster.wait_for_reports().await;
        let at_rest =
            self.cluster.wait_for(|cached| pending.iter().all(|one| has_one_instance(&cached.state, one)).then_some(()));
        let _ = timeout(CANCEL_TIMEOUT, at_rest).await;
        let recorded = ctx.transact(|txn, data| {
            let states = move_states(&txn.state(), &data.pending, txn.now(), Span(0));
            let all = std::mem::take(&mut data.pending).into_iter().zip(states);
            data.report
                .moves
                .extend(all.filter(|(_, state)| matches!(state, MoveState::Done | MoveState::Draining)).map(|(one, _)| one));
            Ok(())
        });
        recorded.await
    }

    fn on_cancel(txn: &mut Transaction, Step::Move: Step, _: &Data) -> Result<()> {
        stage_change(txn, |own| own.moves.clear())
    }

    fn result(data: &Data) -> OperationResult {
        OperationResult {
            summary: data.report.moves.iter().map(|one| format!("moved {one}")).collect(),
            warnings: data.report.notes(),
            value: api::json::to_value(&data.report).ok(),
        }
    }
}

impl Rebalance {
    /// Shows the progress of the pending moves until one of them has ended.
    async fn wait_for_an_end(&self, ctx: &Context<Data>, data: &Data, waited: impl Fn() -> Span) {
        let mut updates = self.cluster.subscribe();
        loop {
            let state = updates.borrow_and_update().state.clone();
            let states = move_states(&state, &data.pending, clock::now(), waited());
            if states.iter().any(MoveState::has_ended) {
                return;
            }
            ctx.progress(OperationProgress::message(data.describe_progress(&states)));
            sleep(PAUSE.0).await;
            // The channel cannot close, because its sender lives as long as the cluster.
            let _ = timeout(PAUSE.1, updates.changed()).await;
        }
    }
}

fn has_one_instance(state: &ClusterState, asked: &InstanceMove) -> bool {
    state.job_plans.get(&asked.job).is_none_or(|plan| plan.placements.in_slot(asked.slot).len() <= 1)
}
