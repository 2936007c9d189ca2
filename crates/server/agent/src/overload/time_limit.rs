//! The time limit of a probe, which does not hold overload against the probed container.

use super::evidence::Shortage;
use crate::engine::context::AgentContext;
use base::{env::timer, supervise::Scope};
use driver::counters::Waits;
use model::{
    InstanceId, Span,
    failure_detection::{self, MAX_TIMEOUT},
};
use std::{sync::Arc, time::Duration};
use tokio::time::{Instant, sleep, sleep_until};

/// How long to wait for a probe or a command.
#[derive(Clone, Copy)]
pub struct TimeLimit<'a> {
    /// The limit on a quiet server.
    pub base: Duration,
    /// The pod whose overload lengthens the limit.
    pod: Option<(&'a Arc<AgentContext>, InstanceId)>,
}

impl<'a> TimeLimit<'a> {
    pub const fn fixed(base: Duration) -> Self {
        Self { base, pod: None }
    }

    /// Creates a limit that grows while the agent is late or the pod waits for a resource, up to [`MAX_TIMEOUT`]. A pod that hangs
    /// waits for none.
    pub const fn patient(base: Duration, ctx: &'a Arc<AgentContext>, id: InstanceId) -> Self {
        Self { base, pod: Some((ctx, id)) }
    }

    /// Returns the result of `work`, or `None` if the time is up first.
    pub async fn run<T>(self, work: impl Future<Output = T>) -> Option<T> {
        tokio::select! {
            biased;
            result = work => Some(result),
            () = Box::pin(self.expire()) => None,
        }
    }

    async fn expire(self) {
        let began = timer();
        let Some((ctx, id)) = self.pod.filter(|_| self.base < MAX_TIMEOUT.duration()) else {
            return sleep(self.base).await;
        };
        // Most probes end before the first reading.
        sleep(self.base / 2).await;
        let (mut before, mut due, last) = (read_waits(ctx, id).await, began + self.base, began + MAX_TIMEOUT.duration());
        loop {
            sleep_until(due).await;
            ctx.lock().overload.record_delay(due.elapsed());
            let delay = ctx.lock().overload.recent_delay();
            sleep_until(began + failure_detection::timeout(Span::of(self.base), delay).duration()).await;
            let after = read_waits(ctx, id).await;
            let Some(shortage) = Shortage::between(before.1, after.1, after.0 - before.0) else { return };
            ctx.lock().overload.record_pod(after.0, id, shortage);
            if after.0 >= last {
                return;
            }
            (before, due) = (after, last.min(after.0 + self.base));
        }
    }
}

async fn read_waits(ctx: &AgentContext, id: InstanceId) -> (Instant, Waits) {
    let inspect = Arc::clone(&ctx.drivers.inspect);
    let waits = Scope::blocking(move || inspect.waits(Some(id))).await.unwrap_or_default();
    (timer(), waits)
}
