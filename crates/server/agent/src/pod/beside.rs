//! Runs a pod in the namespaces of another instance, for debugging.

use crate::engine::{context::AgentContext, state::State};
use driver::{DriverError, runtime::PodRun};
use model::spec::HostInstance;
use std::path::PathBuf;

/// Returns the network namespace of the instance. The manager has checked only that the pod may enter its workload.
pub fn network(state: &State, host: &HostInstance) -> Result<PathBuf, DriverError> {
    let told = state.desired(host.instance).filter(|told| told.pod.display.split('/').next() == Some(host.workload.as_str()));
    let netns = told.and_then(|_| state.pods.get(&host.instance)?.netns.clone());
    netns.ok_or_else(|| DriverError::retryable(format!("instance {} of {} does not run here", host.instance, host.workload)))
}

/// Lets a pod's containers see the processes of the container that its template names. It asks a shim, so it must not be called
/// with the state locked.
pub fn share_processes(ctx: &AgentContext, run: &mut PodRun) -> Result<(), DriverError> {
    let host = ctx.lock().desired(run.id).and_then(|told| told.template.runs_beside.clone());
    let Some(HostInstance { instance, processes_of: Some(container), .. }) = host else { return Ok(()) };
    let path = ctx.drivers.inspect.pid_namespace(instance, &container)?;
    run.containers.iter_mut().for_each(|own| own.lifecycle.pid_namespace = Some(path.clone()));
    Ok(())
}
