//! Runs the command of a health check, and keeps the start of what it prints.

use crate::{
    engine::context::AgentContext,
    overload::time_limit::TimeLimit,
    pod::exec::{self, Pipe},
};
use model::{primitives::name::InstanceId, stream::ExecRequest};
use std::{sync::Arc, time::Duration};

/// The number of bytes that are kept of each output stream.
const MAX_BYTES: usize = 512;
/// How long the streams of a failed command may stay open. Its last output can arrive after its exit code.
const CLOSE_TIMEOUT: Duration = Duration::from_millis(100);

/// Returns the result of a command, and the lines that it printed.
pub async fn run(
    ctx: &Arc<AgentContext>,
    id: InstanceId,
    request: ExecRequest,
    limit: TimeLimit<'_>,
) -> (Result<(), String>, Vec<String>) {
    let name = request.command.first().cloned().unwrap_or_default();
    let mut command = match exec::start(ctx, id, request).await {
        Ok(command) => command,
        Err(error) => return (Err(error.message), Vec::new()),
    };
    command.control.kill_leftovers();
    let (stdout, stderr, mut out, mut err) = (command.stdout.take(), command.stderr.take(), Vec::new(), Vec::new());
    let result = {
        let mut read = std::pin::pin!(async { tokio::join!(collect(stdout, &mut out), collect(stderr, &mut err)) });
        let mut ended = std::pin::pin!(exec::wait_for_success(command, &name, limit));
        tokio::select! {
            biased;
            _ = &mut read => ended.await,
            result = &mut ended => {
                if result.is_err() {
                    let _ = tokio::time::timeout(CLOSE_TIMEOUT, read).await;
                }
                result
            }
        }
    };
    let texts = [String::from_utf8_lossy(&out), String::from_utf8_lossy(&err)];
    let lines = texts.iter().flat_map(|text| text.lines()).filter(|line| !line.trim().is_empty());
    (result, lines.map(|line| format!("health check: {line}")).collect())
}

async fn collect(pipe: Option<Pipe>, kept: &mut Vec<u8>) {
    let Some(pipe) = pipe else { return };
    let mut buffer = [0; MAX_BYTES];
    while let Ok(count @ 1..) = pipe.read(&mut buffer).await {
        kept.extend_from_slice(&buffer[..count.min(MAX_BYTES - kept.len())]);
    }
}
