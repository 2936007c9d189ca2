//! Leaving a pod alone while its files are read: nothing is started, stopped or removed meanwhile, and, if asked for, its
//! processes stand still. It counts as running all the while, so that names and routes keep leading to it.

use crate::{
    engine::{context::AgentContext, state::State},
    pod::exec,
};
use api::{
    error::{Error, Result},
    primitives::name::InstanceId,
    spec::Power,
};
use driver::runtime::PodState;
use std::{sync::Arc, thread::sleep, time::Duration};

/// Longest wait until nobody else is busy with the pod: most stops and other readings are over by then.
const ACQUIRE_TIMEOUT: Duration = Duration::from_secs(30);
/// Time between two looks.
const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// A pod that is left alone until this is dropped.
pub struct Hold {
    ctx: Arc<AgentContext>,
    id: InstanceId,
}

impl Hold {
    /// Waits for whoever is busy with it. On a thread that may block.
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
                return Err(Error::conflict(format!("instance {id} is being stopped or read by somebody else: try again later")));
            }
            sleep(POLL_INTERVAL);
        }
    }

    /// Holds its processes still, unless they do not move anyway.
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
                // One that has ended just now does not move either.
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
        }
    }

    fn record_frozen(&self, frozen: bool) {
        if let Some(pod) = self.ctx.lock().pods.get_mut(&self.id) {
            pod.set_frozen(frozen);
            pod.epoch = pod.epoch.wrapping_add(1);
        }
    }

    /// Whether we hold it still, and nobody wants it so.
    fn should_thaw(&self) -> bool {
        let state = self.ctx.lock();
        let still = state.pods.get(&self.id).is_some_and(|pod| pod.held == Some(true));
        still && state.desired(self.id).is_none_or(|told| told.pod.power != Power::Frozen)
    }
}

impl Drop for Hold {
    fn drop(&mut self) {
        if self.should_thaw() {
            // When this fails its worker goes on trying: frozen is not what it is told.
            match self.ctx.runtime_of(self.id).map(|runtime| runtime.freeze(self.id, false)) {
                Some(Ok(())) => self.record_frozen(false),
                Some(Err(error)) => tracing::warn!(id = %self.id, %error, "still held after it was read"),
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
