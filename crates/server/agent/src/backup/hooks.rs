//! Runs the hook commands before and after data is captured for a backup. A before hook may lock the application, so the after
//! hooks are recorded on disk first. They then run even if the backup fails, the manager disconnects or the agent is killed.

use super::{failed, on_path};
use crate::{engine::context::AgentContext, pod::exec};
use driver::runtime::PodState;
use model::{
    Error, InstanceId, Name, Result, Span,
    backup::session::{Capture, Writer},
    spec::Power,
    stream::ExecRequest,
};
use std::{fs, path::Path, sync::Arc, time::Duration};

/// The file in a backup's scratch directory that records which after hooks have yet to run.
const PENDING_HOOKS_FILE: &str = "hooks.json";
/// How often to check whether a frozen pod has been thawed.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

pub async fn run_before(ctx: &Arc<AgentContext>, directory: &Path, capture: &Capture) -> Result<()> {
    let pending = serde_json::to_vec(capture).map_err(failed)?;
    let noted = on_path(&directory.join(PENDING_HOOKS_FILE), |file| fs::write(file, pending)).await;
    noted.map_err(|error| Error::failed(format!("cannot write to the scratch directory: {error}")))?;
    for Writer { id, name, before, .. } in &capture.writers {
        let ran = run(ctx, *id, before.clone(), capture.limit).await;
        ran.map_err(|why| Error::failed(format!("the before hook of {name} failed: {why}")))?;
    }
    Ok(())
}

/// Runs all after hooks that are due, and returns the first failure.
pub async fn run_after(ctx: &Arc<AgentContext>, directory: &Path) -> Result<()> {
    let (file, mut result) = (directory.join(PENDING_HOOKS_FILE), Ok(()));
    let owed: Capture = serde_json::from_slice(&on_path(&file, fs::read).await.unwrap_or_default()).unwrap_or_default();
    for Writer { id, name, after, .. } in owed.writers {
        let ran = run(ctx, id, after, owed.limit).await;
        result = result.and(ran.map_err(|why| Error::failed(format!("the after hook of {name} failed: {why}"))));
    }
    let _ = on_path(&file, fs::remove_file).await;
    result
}

/// Runs one hook command in the pod's first container. The hook is skipped if the container is stopped or was frozen by the user.
async fn run(ctx: &Arc<AgentContext>, id: InstanceId, command: Option<Vec<String>>, limit: Span) -> Result<(), String> {
    let (Some(command), began) = (command, base::env::timer()) else { return Ok(()) };
    loop {
        match main_container(ctx, id) {
            None => return Ok(()),
            // Another backup, which may have been interrupted, still has the pod frozen.
            Some((_, false)) if began.elapsed() < limit.duration() => tokio::time::sleep(POLL_INTERVAL).await,
            Some((name, _)) => {
                return exec::run_to_end(
                    ctx,
                    id,
                    ExecRequest::new(name, command),
                    crate::overload::time_limit::TimeLimit::fixed(limit.duration()),
                )
                .await;
            }
        }
    }
}

/// Returns the pod's first container and whether it is running rather than frozen. Returns `None` unless the pod is up and should
/// be running.
fn main_container(ctx: &AgentContext, id: InstanceId) -> Option<(Name, bool)> {
    let state = ctx.lock();
    let (told, pod) =
        state.desired(id).zip(state.pods.get(&id)).filter(|(told, pod)| told.pod.power == Power::On && pod.is_up())?;
    Some((told.template.containers.first()?.name.clone(), pod.status.as_ref()?.state == PodState::Running))
}
