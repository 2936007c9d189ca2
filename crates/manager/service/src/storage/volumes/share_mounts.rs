//! Finds the file systems that are mounted inside a share's directory. Only the share's own server sees them.

use crate::infrastructure::agents::Agents;
use api::{ClusterState, Name, backup::session::INNER_MOUNTS_PATH, error::sanitise_message, resource::Share};
use std::time::Duration;

/// How long a share's server may take to list the mounts.
const TIMEOUT: Duration = Duration::from_secs(10);

/// Returns the mount points, relative to the share's directory, or `None` if the server does not list them.
pub async fn list(agents: &Agents, state: &ClusterState, share: &Share) -> Option<Vec<String>> {
    let agent = agents.of(state, &share.server).ok()?;
    tokio::time::timeout(TIMEOUT, agent.post(INNER_MOUNTS_PATH, &share.path)).await.ok()?.ok()
}

/// Returns a warning for each of the mounts.
pub async fn warnings(agents: &Agents, state: &ClusterState, name: &Name, share: &Share) -> Vec<String> {
    let points = list(agents, state, share).await.unwrap_or_default();
    let Share { server, path, .. } = share;
    let warn = |point: &String| {
        sanitise_message(format!(
            "share {name} does not export the file system at {server}:{path}/{point}: give it a share of its own"
        ))
    };
    plan::backup::omitted::truncate(points.iter().map(warn).collect())
}
