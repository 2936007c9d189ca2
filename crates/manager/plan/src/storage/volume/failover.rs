//! Chooses the servers that keep copies of a replicated volume, and the copy that takes over in a failover.

use api::{ClusterState, Error, Name, Result, Span, cluster::server::Liveness, volume::Volume};
use std::cmp::Reverse;

/// Returns the servers that could get a copy of a volume, best first. The criteria, in order:
///
/// 1. The server can run the workloads that mount the volume. Otherwise its copy could not take over.
/// 2. It has copies of the pod's other volumes, because they can only fail over together.
/// 3. It is neither cordoned nor reserved for builds.
/// 4. It is not a manager. The volume's server needs the manager or the copies to continue, so those should not fail together.
/// 5. It is not a worker, which could attract copies by reporting much free space.
/// 6. It held the volume before, and so already has most of the data.
/// 7. It has the most free disk space.
pub fn copy_servers<'a>(state: &'a ClusterState, volume: &Volume) -> Vec<&'a Name> {
    let group = super::group(state, &volume.name);
    let has_sibling =
        |server| group.iter().filter_map(|name| state.volumes.get(name)).any(|other| other.copies.contains_key(server));
    let runs_users = |server: &Name| {
        let mut users = super::mounting(state, &volume.name);
        users.all(|(_, template)| crate::check_platform(state, template, std::slice::from_ref(server)).is_ok())
    };
    let ranked = state.servers.iter().filter_map(|(name, spec)| {
        let (usage, is_former) = (&state.reports.get(name)?.usage, volume.former.contains_key(name));
        let is_taken = volume.holder.as_ref() == Some(name) || volume.copies.contains_key(name);
        let is_open =
            state.liveness(name) == Liveness::Alive && !spec.draining && (is_former || !usage.volumes.contains(&volume.name));
        (is_open && !is_taken && state.disk_problem(name).is_none()).then(|| {
            (
                Reverse((
                    runs_users(name),
                    has_sibling(name),
                    spec.takes_workloads(),
                    !spec.manager,
                    !spec.worker,
                    is_former,
                    usage.disk_free,
                )),
                name,
            )
        })
    });
    std::collections::BTreeSet::from_iter(ranked).into_iter().map(|(_, name)| name).collect()
}

/// A server that could take over in a failover, because it has a complete copy of every volume that must move together.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Candidate {
    pub server: Name,
    /// The longest period of recent writes that may be missing from the server's copies.
    pub loss: Span,
    /// Whether each copy is within its volume's declared recovery point objective (RPO).
    pub is_fresh: bool,
    /// Whether the server has enough capacity for the containers that use the volumes.
    pub fits: bool,
    /// Whether the server is neither cordoned nor draining, and can write to its disk.
    pub is_schedulable: bool,
}

/// Chooses the copy that takes over in a failover. A copy that is older than the RPO qualifies only if the user has accepted a
/// loss that large. Among those that qualify, capacity counts first, then the absence of a cordon, and then the loss.
pub fn choose_failover<'a>(volume: &Volume, candidates: &'a [Candidate], accepted: Span) -> Result<&'a Candidate> {
    let name = &volume.name;
    let allowed = candidates.iter().filter(|one| one.is_fresh || one.loss <= accepted);
    allowed.min_by_key(|one| (!one.fits, !one.is_schedulable, one.loss)).ok_or_else(|| {
        let Some(Candidate { server, loss, .. }) = candidates.iter().min_by_key(|one| one.loss) else {
            return Error::conflict(format!("volume {name} cannot fail over: no server that answers has a complete copy"));
        };
        // Add one second to the suggested data loss, because the loss is measured again when the user runs the suggested command.
        let (seconds, declared) = (loss.0.div_ceil(1000) + 1, volume.replication.map_or(0, |replication| replication.rpo.0 / 1000));
        Error::conflict(format!("volume {name} does not fail over: its newest copy, on {server}, lacks up to {seconds}s of writes, and {declared}s are declared"))
            .hint(format!("to accept that loss: roost volume failover {name} --accept-loss {seconds}s"))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn capacity_counts_only_among_copies_within_the_accepted_loss() {
        let copy = |server, seconds, fits| Candidate {
            server: Name::parse("server", server).unwrap(),
            loss: Span::seconds(seconds),
            is_fresh: seconds <= 60,
            fits,
            is_schedulable: server != "cordoned",
        };
        let chosen = |all: &[Candidate], accepted| {
            choose_failover(&Volume::default(), all, Span::seconds(accepted)).map(|one| one.server.to_string())
        };
        assert_eq!(chosen(&[copy("a", 40, true), copy("b", 30, true), copy("c", 20, false)], 0).unwrap(), "b");
        assert_eq!(chosen(&[copy("a", 61, true), copy("b", 30, false)], 0).unwrap(), "b");
        assert!(
            chosen(&[copy("a", 300, true), copy("b", 250, true)], 249).unwrap_err().hint.unwrap().ends_with("--accept-loss 251s")
        );
        assert_eq!(chosen(&[copy("a", 300, true), copy("b", 250, true)], 251).unwrap(), "b");
        assert_eq!(chosen(&[copy("a", 40, true), copy("cordoned", 30, true)], 0).unwrap(), "a");
        assert_eq!(chosen(&[copy("a", 61, true), copy("cordoned", 30, true)], 0).unwrap(), "cordoned");
        assert!(chosen(&[], 999).is_err());
    }
}
