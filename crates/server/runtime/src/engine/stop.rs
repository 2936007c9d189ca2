//! Stops a pod through its shim, and kills what a shim leaves behind.

use super::{Engine, EngineState, shim_client::send_request};
use crate::{Error, Result, shim::control::Request, sys};
use base::sync::IgnorePoison as _;
use driver::runtime::PodStatus;
use model::{InstanceId, Span};
use nix::sys::socket::{getsockopt, sockopt::PeerCredentials};
use std::{os::fd::AsFd as _, time::Duration};

/// How long after a stop's grace period the agent waits for the shim before it kills the pod's remaining processes itself.
const KILL_SLACK: Duration = Duration::from_secs(10);
/// How long to wait for a shim to exit after its pod has stopped, in milliseconds.
const SHIM_EXIT_TIMEOUT_MS: i32 = 2_000;

impl Engine {
    /// Stops the pod and waits until it is gone.
    pub fn stop(&self, id: InstanceId, grace: Span) -> Result<PodStatus> {
        let lock = self.inner.lock(id);
        if lock.try_lock().is_err() {
            // Another stop may hold the lock until its later deadline. The shim keeps the earlier one.
            let _ = self.inner.request(id, &Request::Stop(grace.0));
        }
        let _held = lock.lock().ignore_poison();
        self.inner.stop(id, grace)?;
        Ok(self.inner.exit_status_locked(id))
    }
}

impl EngineState {
    /// Stops the pod and ensures that none of its processes is left.
    pub(super) fn stop(&self, id: InstanceId, grace: Span) -> Result<()> {
        let Ok(connection) = self.connect(id) else {
            // There is no shim, but a killed shim may have left processes behind.
            return self.layout.kill(&self.cgroup(id));
        };
        let shim = getsockopt(&connection, PeerCredentials).map(|c| c.pid()).map_err(|e| Error::call("find the shim", e))?;
        let process = sys::pidfd(shim);
        let timeout = grace.duration() + KILL_SLACK;
        let millis = i32::try_from(timeout.as_millis()).unwrap_or(i32::MAX);
        match send_request(connection, &Request::Stop(grace.0)) {
            Ok((connection, _)) if sys::wait_readable(connection.as_fd(), millis)? => return Ok(()),
            // The program and its shim exited before the shim could respond.
            Err(_)
                if process.as_ref().map_or(Ok(true), |process| sys::wait_readable(process.as_fd(), SHIM_EXIT_TIMEOUT_MS))? =>
            {
                return self.layout.kill(&self.cgroup(id));
            }
            _ => {}
        }
        // This should not happen: the shim failed to stop the pod or is unresponsive. Kill it and clean up in its place.
        tracing::warn!(%id, "a shim did not stop its pod in time");
        if let Ok(process) = process {
            sys::pidfd_signal(process.as_fd(), libc::SIGKILL)?;
        }
        self.recover_killed_shim(id);
        Ok(())
    }
}
