//! Workers: each looks after one pod, a step at a time, until there is nothing to do.

use crate::{
    action::{Action, Done},
    given, health,
    inner::Inner,
    ledger::{Failure, Record},
    pod::Pod,
    probe,
    state::State,
    steps::Step,
};
use api::name::InstanceId;
use base::supervise::Scope;
use driver::DriverError;
use std::{sync::Arc, time::Duration};
use tokio::{
    sync::{Notify, Semaphore, SemaphorePermit},
    time::Instant,
};

/// What a worker does next.
enum Next {
    End,
    Wait(Duration, Arc<Notify>),
    Queue(Pool),
    Save(Record),
    Forget,
    Act(Step, Action),
    Impossible(Step, DriverError),
}

/// A bound on work of one sort.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Pool {
    Pulls,
    Heavy,
    Stops,
}

/// Has one pod looked after.
pub fn begin(inner: Arc<Inner>, id: InstanceId) {
    inner.scope.clone().vital("worker", look_after(inner, id));
}

/// Looks after one pod until there is nothing to do.
async fn look_after(inner: Arc<Inner>, id: InstanceId) {
    let mut permit: Option<(Pool, SemaphorePermit<'_>)> = None;
    loop {
        let next = decide(&inner, id, permit.as_ref().map(|(pool, _)| *pool));
        if !matches!(next, Next::Act(..)) {
            permit = None;
        }
        match next {
            Next::End => return,
            Next::Wait(pause, wake) => {
                tokio::select! {
                    () = wake.notified() => {}
                    () = tokio::time::sleep(pause) => {}
                }
            }
            Next::Queue(pool) => match inner.pool(pool).acquire().await {
                Ok(own) => permit = Some((pool, own)),
                Err(_) => return,
            },
            Next::Save(record) => save(&inner, id, record).await,
            Next::Forget => {
                forget(&inner, id).await;
            }
            Next::Act(step, action) => {
                let result = action.perform(&inner, id).await;
                settle(&inner, id, &step, result);
            }
            Next::Impossible(step, error) => settle(&inner, id, &step, Err(error)),
        }
    }
}

impl Inner {
    const fn pool(&self, pool: Pool) -> &Semaphore {
        match pool {
            Pool::Pulls => &self.pulls,
            Pool::Heavy => &self.heavy,
            Pool::Stops => &self.stops,
        }
    }
}

const fn pool_of(step: &Step) -> Option<Pool> {
    match step {
        Step::Pull(_) => Some(Pool::Pulls),
        Step::Link | Step::Run | Step::Remove | Step::Unlink => Some(Pool::Heavy),
        Step::Stop(_) | Step::Revive(_) => Some(Pool::Stops),
        _ => None,
    }
}

fn decide(inner: &Arc<Inner>, id: InstanceId, held: Option<Pool>) -> Next {
    let now = base::env::timer();
    let mut state = inner.lock();
    let step = state.step(id, now);
    let idle = matches!(step, Step::Rest | Step::AwaitNetwork | Step::Wait(_));
    let changes = state.doubt(id, &step);
    let Some(pod) = state.pods.get_mut(&id) else { return Next::End };
    if (idle || changes) && pod.unsaved() {
        return Next::Save(pod.record.clone());
    }
    match (step, held) {
        (Step::Rest | Step::AwaitNetwork, _) => {
            (pod.busy, pod.turn) = (false, false);
            inner.dirty.wake();
            Next::End
        }
        (Step::Wait(pause), _) => Next::Wait(pause, Arc::clone(&pod.wake)),
        (Step::Forget, _) => Next::Forget,
        (step, held) if pool_of(&step).is_some() && pool_of(&step) != held => pool_of(&step).map_or(Next::End, Next::Queue),
        (step, _) => {
            let next = prepare(inner, &mut state, id, step);
            inner.dirty.wake();
            next
        }
    }
}

/// Everything the step needs, taken under the lock.
fn prepare(inner: &Arc<Inner>, state: &mut State, id: InstanceId, step: Step) -> Next {
    let action = Action::of(inner, state, id, &step);
    let is_barred = state.bar(id, base::env::timer()).is_some();
    let asked = state.told(id).map(|told| told.pod.restarts);
    let Some(pod) = state.pods.get_mut(&id) else { return Next::End };
    pod.attempting(asked);
    pod.turn |= matches!(step, Step::Pull(_) | Step::Link | Step::Run);
    pod.acting = matches!(step, Step::Run | Step::Stop(_) | Step::Revive(_) | Step::Freeze(_) | Step::Proceed(_) | Step::Remove);
    match action {
        Ok(Action::Run(run, runtime, record, files)) => {
            pod.starting(&record);
            Next::Act(step, Action::Run(run, runtime, record, files))
        }
        Ok(Action::Revive(runtime, grace, record)) => {
            pod.reviving(&record);
            if is_barred {
                pod.end_on_purpose();
            }
            Next::Act(step, Action::Revive(runtime, grace, record))
        }
        Ok(action) => {
            if matches!(step, Step::Stop(_)) {
                pod.end_on_purpose();
            }
            Next::Act(step, action)
        }
        Err(error) => Next::Impossible(step, error),
    }
}

async fn save(inner: &Arc<Inner>, id: InstanceId, record: Record) {
    let (ledger, written) = (inner.ledger.clone(), record.clone());
    let result = Scope::blocking(move || ledger.write_record(id, &written)).await;
    let failed = result.and_then(|done| done.map_err(|e| e.to_string())).err();
    let written = failed.is_none();
    inner.problem("record", failed);
    // Also after a failure: the worker does not wait for a disk. Who looks at the disk has it written later.
    if let Some(pod) = inner.lock().pods.get_mut(&id) {
        pod.mark_saved(record, written);
    }
}

async fn forget(inner: &Arc<Inner>, id: InstanceId) {
    let ledger = inner.ledger.clone();
    let result = Scope::blocking(move || ledger.forget(id)).await;
    inner.problem("ledger", result.and_then(|done| done.map_err(|e| e.to_string())).err());
    let mut state = inner.lock();
    if state.is_gone(id, base::env::timer()) {
        state.pods.remove(&id);
        drop(state);
        inner.dirty.wake();
    }
}

fn settle(inner: &Arc<Inner>, id: InstanceId, step: &Step, result: Result<Done, DriverError>) {
    let now = base::env::timer();
    let mut state = inner.lock();
    let begun = match result {
        Ok(done) => state.worked(id, step, done, now),
        Err(error) => {
            state.failed(id, step, error, now);
            None
        }
    };
    if let Some(pod) = state.pods.get_mut(&id) {
        (pod.acting, pod.epoch) = (false, pod.epoch.wrapping_add(1));
    }
    drop(state);
    inner.dirty.wake();
    if let Some((run, checks)) = begun {
        probe::start(inner, id, run, checks);
    }
}

/// What becomes of a step.
impl State {
    /// Forgets what the step is about to change in a running pod; false if it changes nothing there. The step may fail halfway. If the
    /// change is then taken back, a record of the old state would say that nothing is to be done.
    fn doubt(&mut self, id: InstanceId, step: &Step) -> bool {
        let has = self.told(id).filter(|_| *step == Step::Deliver).map(|told| given::versions(told.template, told.given));
        let Some(Pod { record, .. }) = self.pods.get_mut(&id) else { return false };
        match (step, has) {
            (_, Some(has)) => record.given = record.given.as_ref().map(|had| given::under_way(had, &has)),
            (Step::Limit, _) => record.limits = Some(Vec::new()),
            _ => return false,
        }
        true
    }

    /// The step worked. When a run began: its number, and how many checks begin.
    fn worked(&mut self, id: InstanceId, step: &Step, done: Done, now: Instant) -> Option<(u64, usize)> {
        let mut checks = Vec::new();
        if let Some(told) = self.told(id).filter(|_| *step == Step::Run) {
            checks = health::trackers(told.template, false);
            let volumes: Vec<String> = told.template.volumes().map(str::to_owned).collect();
            self.usage.volumes.extend(volumes);
        }
        if let Done::Pulled(images) = done {
            self.images.extend(images.into_iter().map(|image| (image.digest.clone(), Arc::new(image))));
            self.pods.get_mut(&id)?.worked(step);
            return None;
        }
        let pod = self.pods.get_mut(&id)?;
        pod.worked(step);
        match done {
            Done::Pulled(_) => {}
            Done::Linked(netns, address, further) => {
                (pod.netns, pod.linked, pod.address, pod.further) = (Some(netns), true, Some(address), further)
            }
            Done::Status(status) if *step == Step::Run => {
                let count = checks.len();
                pod.started(checks, status, now);
                return Some((pod.run, count));
            }
            Done::Status(status) => pod.saw(Some(status), now),
            Done::Frozen(frozen) => pod.froze(frozen),
            Done::Limited(limits) => pod.record.limits = Some(limits),
            Done::Given(versions) => pod.record.given = Some(versions),
            Done::Connections(count) => pod.looked(count, now),
            Done::Noted => (pod.record.halted, pod.record.failed) = (true, None),
            Done::Failed(failure) => pod.record.failed = Some(failure),
            Done::Removed => {
                pod.saw(None, now);
                (pod.record.asked, pod.record.starting) = (None, false);
            }
            Done::Unlinked => (pod.netns, pod.linked) = (None, false),
        }
        None
    }

    /// The step failed: again later, or, when a start cannot work whatever happens, never.
    fn failed(&mut self, id: InstanceId, step: &Step, error: DriverError, now: Instant) {
        tracing::warn!(%id, ?step, %error, "step failed");
        let Some(pod) = self.pods.get_mut(&id) else { return };
        let start = matches!(step, Step::Pull(_) | Step::Link | Step::Run) && !pod.is_up();
        if start && !error.retryable {
            pod.give_up(Failure { message: error.message, last_lines: Vec::new(), exit_code: error.exit_code });
        } else {
            pod.postpone(step, error.message, now);
        }
    }
}
