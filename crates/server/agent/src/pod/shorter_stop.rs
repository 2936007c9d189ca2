//! Lets a later command shorten a stop that is in progress. A system that hangs would otherwise ignore `stop -t 1` and `rm -f` for
//! minutes.

use super::{
    action::{Action, ActionResult},
    steps::Step,
};
use crate::engine::context::AgentContext;
use base::supervise::Scope;
use driver::DriverError;
use futures_util::{FutureExt as _, future::join};
use model::InstanceId;
use std::sync::Arc;
use tokio::time::Instant;

/// Performs a step's action. While that stops the pod, each stop with an earlier deadline is passed on to the runtime too.
pub async fn perform(ctx: &Arc<AgentContext>, id: InstanceId, step: &Step, action: Action) -> Result<ActionResult, DriverError> {
    let (Step::Stop(grace) | Step::StopForRestart(grace) | Step::Interrupt(grace)) = step else {
        return action.perform(ctx, id).await;
    };
    let Some(wake) = ctx.lock().pods.get(&id).map(|pod| Arc::clone(&pod.wake)) else { return action.perform(ctx, id).await };
    let (mut deadline, mut work) = (base::env::timer() + grace.duration(), action.perform(ctx, id).boxed());
    loop {
        tokio::select! {
            biased;
            result = &mut work => return result,
            () = wake.notified() => {}
        }
        if let Some(Action::Stop(runtime, shorter)) = stop_before(ctx, id, deadline) {
            deadline = base::env::timer() + shorter.duration();
            // Both calls must end before the next step, which may start the pod again.
            work = join(work, Scope::blocking(move || runtime.stop(id, shorter))).map(|(result, _)| result).boxed();
        }
    }
}

/// Returns the stop that is asked for now, if it would end before `deadline`.
fn stop_before(ctx: &AgentContext, id: InstanceId, deadline: Instant) -> Option<Action> {
    let (now, state) = (base::env::timer(), ctx.lock());
    let step = state.next_step(id, now);
    matches!(step, Step::Stop(asked) if now + asked.duration() < deadline)
        .then(|| Action::from_step(ctx, &state, id, &step).ok())?
}
