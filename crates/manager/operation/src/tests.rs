//! Tests of the runner, with a procedure that records what it does.

use crate::{Context, Operations, Procedure, Runner, Start};
use admit::Actor;
use api::{
    Error, Kind, Result,
    object::ObjectRef,
    operation::{OperationKind, OperationProgress, OperationResult, OperationState, OperationView, StepState},
};
use base::supervise::Scope;
use cluster::{Cluster, sample};
use futures_util::StreamExt as _;
use serde::{Deserialize, Serialize};
use std::{sync::Arc, time::Duration};
use store::Store;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
enum Step {
    First,
    Second,
    Last,
}

static ROOT: Actor = Actor::ROOT;
const STEPS: [Step; 3] = [Step::First, Step::Second, Step::Last];
const STEP_TIME: Duration = Duration::from_secs(1);

#[derive(Default, Serialize, Deserialize)]
struct Data {
    fails_at: Option<Step>,
    undo_fails_at: Option<Step>,
    log: Vec<String>,
}

struct Recorder;

impl Recorder {
    async fn act(ctx: &Context<Data>, line: String, fails: bool) -> Result<()> {
        ctx.progress(OperationProgress::message(&line));
        ctx.update(|data| data.log.extend(Some(line.clone()).filter(|line| data.log.last() != Some(line)))).await?;
        tokio::time::sleep(STEP_TIME).await;
        if fails { Err(Error::failed(format!("{line} failed"))) } else { Ok(()) }
    }
}

impl Procedure for Recorder {
    const KIND: OperationKind = OperationKind::Prune;
    type Step = Step;
    type Data = Data;

    async fn run(&self, step: Step, ctx: &Context<Data>) -> Result<()> {
        Self::act(ctx, format!("run {step:?}"), ctx.data()?.fails_at == Some(step)).await
    }

    async fn undo(&self, step: Step, ctx: &Context<Data>) -> Result<()> {
        Self::act(ctx, format!("undo {step:?}"), ctx.data()?.undo_fails_at == Some(step)).await
    }

    fn is_irreversible(step: Step) -> bool {
        step == Step::Last
    }

    fn result(data: &Data) -> OperationResult {
        OperationResult { summary: data.log.clone(), ..OperationResult::default() }
    }
}

struct Manager {
    cluster: Cluster,
    operations: Operations,
    runner: Runner,
    scope: Scope,
}

impl Manager {
    async fn open(store: Arc<dyn Store>) -> Self {
        let scope = Scope::new();
        let cluster = sample::open(store, &scope).await;
        let operations = Operations::new(&cluster);
        let runner = Runner::new(&operations).with(Recorder);
        runner.start(&scope);
        Self { cluster, operations, runner, scope }
    }

    async fn new() -> Self {
        Self::open(sample::store().await).await
    }

    async fn start(&self, fails_at: Option<Step>, undo_fails_at: Option<Step>) -> String {
        let started = self.cluster.transact(&ROOT, false, |txn| {
            let data = Data { fails_at, undo_fails_at, log: Vec::new() };
            let (target, description) = (ObjectRef::cluster(), "record".to_owned());
            crate::start(txn, Start::<Recorder> { target, description, steps: STEPS.into(), data, secret: None }).map(drop)
        });
        started.await.unwrap().operation.unwrap()
    }
}

fn log(view: &OperationView) -> String {
    view.result.as_ref().unwrap().summary.join(", ")
}

fn states(view: &OperationView) -> Vec<StepState> {
    view.steps.iter().map(|step| step.state).collect()
}

#[tokio::test(start_paused = true)]
async fn steps_run_in_order_and_a_follower_sees_their_progress() {
    let manager = Manager::new().await;
    let id = manager.start(None, None).await;
    let seen: Vec<_> = manager.operations.follow(&id).collect().await;
    let mut messages: Vec<_> = seen.iter().filter_map(|view| Some(view.progress.as_ref()?.message.as_str())).collect();
    messages.dedup();
    assert_eq!(messages, ["run First", "run Second", "run Last"]);
    let last = seen.last().unwrap();
    assert_eq!((last.state, states(last), last.actor.as_str()), (OperationState::Succeeded, vec![StepState::Done; 3], "root"));
    assert_eq!(manager.cluster.cached().operations[&id].data, serde_json::Value::Null);
}

#[tokio::test(start_paused = true)]
async fn the_steps_of_a_console_session_name_whoever_opened_it() {
    let manager = Manager::new().await;
    let id = manager.start(None, None).await;
    let mut stored = cluster::operation_record::StoredOperation::clone(&manager.cluster.cached().operations[&id]);
    let session = admit::access::Caller::Token("3fa9c1d207be".to_owned());
    stored.actor = Actor::admin(session.clone());
    let ctx = Context::<Data>::new(manager.operations.clone(), Arc::new(stored));
    assert_eq!((ctx.actor().to_string().as_str(), &ctx.actor().caller), ("root", &session));
}

#[tokio::test(start_paused = true)]
async fn a_failure_undoes_the_steps_in_reverse_and_reports_what_stays() {
    let manager = Manager::new().await;
    let view = manager.operations.wait(&manager.start(Some(Step::Second), Some(Step::Second)).await).await.unwrap();
    assert_eq!(log(&view), "run First, run Second, undo Second, undo First");
    assert_eq!(
        (view.state, states(&view)),
        (OperationState::Failed, vec![StepState::Undone, StepState::Failed, StepState::Pending])
    );
    let error = view.error.unwrap();
    assert_eq!(error.message, "run Second failed");
    assert_eq!(error.details, ["step second could not be undone: undo Second failed"]);
}

#[tokio::test(start_paused = true)]
async fn an_irreversible_step_is_neither_cancelled_nor_undone() {
    let manager = Manager::new().await;
    let id = manager.start(Some(Step::Last), None).await;
    tokio::time::sleep(STEP_TIME * 5 / 2).await;
    assert_eq!(manager.runner.cancel(&ROOT, &id, false).await.unwrap_err().kind, Kind::Conflict);
    let view = manager.operations.wait(&id).await.unwrap();
    assert_eq!((view.state, log(&view).as_str()), (OperationState::Failed, "run First, run Second, run Last"));
}

#[tokio::test(start_paused = true)]
async fn cancellation_interrupts_the_step_and_undoes_it() {
    let manager = Manager::new().await;
    let id = manager.start(None, None).await;
    tokio::time::sleep(STEP_TIME * 3 / 2).await;
    assert!(!manager.runner.cancel(&ROOT, &id, true).await.unwrap().unchanged);
    assert_eq!(manager.operations.get(&id).unwrap().state, OperationState::Running, "a dry run cancels nothing");
    manager.runner.cancel(&ROOT, &id, false).await.unwrap();
    assert!(manager.runner.cancel(&ROOT, &id, false).await.unwrap().unchanged);
    let view = manager.operations.wait(&id).await.unwrap();
    assert_eq!((view.state, log(&view).as_str()), (OperationState::Cancelled, "run First, run Second, undo Second, undo First"));
}

#[tokio::test(start_paused = true)]
async fn a_new_manager_continues_from_every_step() {
    let cases =
        [(None, "run First, run Second, run Last"), (Some(Step::Second), "run First, run Second, undo Second, undo First")];
    for (fails_at, expected) in cases {
        for half_steps in 0..8 {
            let store = sample::store().await;
            let first = Manager::open(store.clone()).await;
            let id = first.start(fails_at, None).await;
            tokio::time::sleep(STEP_TIME * half_steps / 2).await;
            first.scope.stop();
            first.scope.join().await.unwrap();
            assert_eq!(log(&Manager::open(store).await.operations.wait(&id).await.unwrap()), expected, "{half_steps}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn only_the_latest_finished_operations_are_kept() {
    let manager = Manager::new().await;
    let mut ids = Vec::new();
    for _ in 0..203 {
        ids.push(manager.start(Some(Step::First), None).await);
    }
    manager.cluster.wait_for(|cached| cached.operations.values().all(|one| one.view.state.is_finished()).then_some(())).await;
    assert_eq!(manager.operations.list().len(), 200);
    assert_eq!(ids.iter().filter(|id| manager.operations.get(id).is_err()).count(), 3);
}
