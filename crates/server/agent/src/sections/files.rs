//! The section for projected configs and secrets. Each pod's worker writes that pod's files, so this section has no task.

use crate::{
    engine::{
        context::AgentContext,
        section::{Change, Progress, Section, Status, Task},
        state::State,
    },
    files::{keyring, projected_writer},
    pod::Pod,
};
use futures_util::{FutureExt as _, future::BoxFuture};
use model::{
    assignment::{Assignment, sections::FILES},
    report::Report,
};
use std::sync::Arc;
use tokio::time::Instant;

pub struct Files;

impl Section for Files {
    fn name(&self) -> &'static str {
        FILES
    }

    fn start(&self, ctx: &Arc<AgentContext>) -> Vec<Task> {
        projected_writer::remove_unknown(&ctx.projected_dir, &ctx.lock().pods.keys().copied().collect());
        ctx.identity_sockets.reopen(ctx.lock().pods.keys().copied());
        Vec::new()
    }

    fn stored<'a>(&'a self, ctx: &'a AgentContext, assignment: &'a Assignment) -> BoxFuture<'a, ()> {
        keyring::retire(ctx, assignment).boxed()
    }

    fn changed(&self, _ctx: &AgentContext, state: &mut State, change: Change<'_>) {
        if change.previous.is_some_and(|previous| versions(previous).ne(versions(change.current))) {
            // A container may have failed to handle the previous update of its projected files. Deliver the new files without
            // waiting for the retry backoff.
            state.pods.values_mut().for_each(Pod::retry_now);
        }
    }

    fn report(&self, state: &State, now: Instant, _report: &mut Report) -> Status {
        Status::from(if state.is_delivering(now) { Progress::HeldAt(0) } else { Progress::Applied })
    }
}

fn versions(assignment: &Assignment) -> impl Iterator<Item = (&String, u64)> {
    assignment.given.iter().map(|(source, content)| (source, content.version))
}
