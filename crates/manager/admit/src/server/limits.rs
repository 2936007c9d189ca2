//! The limits on the size of a cluster.

use api::{ClusterState, Error, Name, Result, primitives::diff::changed_keys};

/// The maximum number of servers in a cluster. Every server keeps routes to all others.
pub const SERVERS_MAX: usize = 5_000;
/// The maximum number of containers and instances of jobs in a cluster. The manager keeps them all in memory.
pub const INSTANCES_MAX: u64 = 1_000_000;

/// Checks that the cluster may have one more server.
pub fn check_new_server(state: &ClusterState) -> Result<()> {
    if state.servers.len() < SERVERS_MAX {
        return Ok(());
    }
    Err(Error::conflict(format!("a cluster has at most {SERVERS_MAX} servers, and this one has {}", state.servers.len()))
        .hint("delete a server first, or create a second cluster"))
}

/// Checks that a change does not raise the number of instances beyond the limit.
pub fn check_instances(before: &ClusterState, after: &ClusterState) -> Result<()> {
    let count = |state: &ClusterState, name: &Name| state.jobs.get(name).filter(|job| !job.is_idle()).map_or(0, |job| job.count);
    let has_larger_job = changed_keys(&before.jobs, &after.jobs).any(|name| count(after, name) > count(before, name));
    if !has_larger_job && after.containers.len() <= before.containers.len() {
        return Ok(());
    }
    let wanted = instances(after);
    if wanted <= INSTANCES_MAX || wanted <= instances(before) {
        return Ok(());
    }
    let message = format!("a cluster has at most {INSTANCES_MAX} containers and instances, and this change needs {wanted}");
    Err(Error::conflict(message).hint("scale down or delete a job first, or create a second cluster"))
}

/// Counts the containers and the instances that jobs ask for. The extra instances of an upgrade do not count.
fn instances(state: &ClusterState) -> u64 {
    state.containers.len() as u64 + state.jobs.values().filter(|job| !job.is_idle()).map(|job| u64::from(job.count)).sum::<u64>()
}
