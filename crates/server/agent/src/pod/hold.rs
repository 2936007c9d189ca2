//! Locks a pod while its files are read: it is not started, stopped or removed, and its processes are optionally frozen. The pod
//! still counts as running, so it stays in DNS and routes.

use crate::{
    engine::{context::AgentContext, state::State},
    pod::exec,
};
use driver::runtime::PodState;
use model::{
    error::{Error, Result},
    primitives::name::InstanceId,
    spec::Power,
};
use std::{sync::Arc, time::Duration};

/// How long to wait for another operation on the pod to finish. Most stops, and most other readers of the pod's files, have
/// finished by then.
const ACQUIRE_TIMEOUT: Duration = Duration::from_secs(30);
/// How often to check whether the pod is available.
const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// A guard that keeps the pod's worker from acting on it until the guard is dropped.
pub struct Hold {
    ctx: Arc<AgentContext>,
    id: InstanceId,
}

impl Hold {
    /// Locks the pod against changes by its worker, after waiting for any other operation on the pod to finish. This blocks.
    pub fn acquire(ctx: &Arc<AgentContext>, id: InstanceId) -> Result<Self> {
        let began = base::env::timer();
        loop {
            let mut state = ctx.lock();
            let pod = state.pods.get_mut(&id).ok_or_else(|| exec::instance_not_found(id))?;
            if !pod.acting && pod.held.is_none() {
                pod.held = Some(false);
                return Ok(Self { ctx: Arc::clone(ctx), id });
            }
            drop(state);
            if base::env::timer().saturating_duration_since(began) > ACQUIRE_TIMEOUT {
                return Err(Error::conflict(format!(
                    "instance {id} is being stopped or read by another operation: try again later"
                )));
            }
            base::supervise::block_for(POLL_INTERVAL);
        }
    }

    /// Freezes the pod's processes, unless the pod is already frozen or stopped.
    pub fn freeze(&mut self) -> Result<()> {
        let runs = |state: &State| {
            let status = state.pods.get(&self.id).and_then(|pod| pod.status.as_ref());
            status.is_some_and(|status| status.state == PodState::Running)
        };
        if !runs(&self.ctx.lock()) {
            return Ok(());
        }
        let runtime = self.ctx.runtime_of(self.id).ok_or_else(|| exec::instance_not_found(self.id))?;
        self.mark_frozen(true);
        match runtime.freeze(self.id, true) {
            Ok(()) => self.record_frozen(true),
            Err(error) => {
                self.mark_frozen(false);
                // The error does not matter if the pod has just exited.
                if runs(&self.ctx.lock()) {
                    return Err(Error::failed(error.message));
                }
            }
        }
        Ok(())
    }

    fn mark_frozen(&self, frozen: bool) {
        if let Some(pod) = self.ctx.lock().pods.get_mut(&self.id) {
            pod.held = Some(frozen);
            pod.freezes += u64::from(frozen);
        }
    }

    fn record_frozen(&self, frozen: bool) {
        if let Some(pod) = self.ctx.lock().pods.get_mut(&self.id) {
            pod.set_frozen(frozen);
            pod.epoch = pod.epoch.wrapping_add(1);
        }
    }

    /// Returns whether this guard froze the pod and the assignment does not want it frozen.
    fn should_thaw(&self) -> bool {
        let state = self.ctx.lock();
        let still = state.pods.get(&self.id).is_some_and(|pod| pod.held == Some(true));
        still && state.desired(self.id).is_none_or(|told| told.pod.power != Power::Frozen)
    }
}

impl Drop for Hold {
    fn drop(&mut self) {
        if self.should_thaw() {
            // If thawing fails, the pod's worker retries, because the assignment does not want the pod frozen.
            match self.ctx.runtime_of(self.id).map(|runtime| runtime.freeze(self.id, false)) {
                Some(Ok(())) => self.record_frozen(false),
                Some(Err(error)) => tracing::warn!(id = %self.id, %error, "cannot thaw the pod after reading its files"),
                None => {}
            }
        }
        if let Some(pod) = self.ctx.lock().pods.get_mut(&self.id) {
            pod.held = None;
        }
        self.ctx.dirty.wake();
        self.ctx.wake_worker(self.id);
    }
}
