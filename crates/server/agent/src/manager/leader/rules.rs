//! Decides which manager the agent follows, how often it asks, and whose refusal it believes. It does no I/O.

use model::{Kind, Result};
use std::time::Duration;

/// The mean time between two rounds of questions during an election in a small cluster.
const ELECTION_PAUSE: Duration = Duration::from_millis(100);
/// After this long without a leader, an election is no longer the likely cause, and rounds are [`OUTAGE_PAUSE`] apart.
const ELECTION_TIME: Duration = Duration::from_secs(15);
const OUTAGE_PAUSE: Duration = Duration::from_secs(1);
/// What each server of the cluster adds to a pause. All agents together thus ask one manager at most 500 times a second.
const PAUSE_PER_SERVER: Duration = Duration::from_millis(2);

/// What the agent knows about the manager that it uses.
#[derive(Clone, Copy, Debug)]
pub struct Position {
    /// The epoch of the agent's assignment.
    pub assigned: u64,
    /// The epoch with which the manager last claimed to lead.
    pub claimed: u64,
    /// Whether a session is open, and its heartbeats are acknowledged.
    pub has_session: bool,
    /// Whether the manager's latest answer was that it leads.
    pub is_confirmed: bool,
}

impl Position {
    /// Whether to drop all connections, and connect to a manager that claims to lead with `epoch`. `is_current` says whether that
    /// manager has the address in use, where a new epoch means that the connections are those of an earlier process.
    pub fn should_connect(self, epoch: u64, is_current: bool) -> bool {
        let is_newer = epoch > self.assigned.max(self.claimed);
        if is_current {
            return is_newer && !self.has_session;
        }
        // One leader can answer at two addresses, and the agent must not alternate between them.
        is_newer || (epoch >= self.assigned && !self.has_session && !self.is_confirmed)
    }
}

/// Whether a manager's refusal shows that this server has been deleted. `epoch` is its answer to the question whether it leads.
/// Any manager but the leader may have a copy of the store from before the server joined.
pub fn is_refusal_binding(epoch: &Result<Option<u64>>, assigned: u64, has_several: bool) -> bool {
    match epoch {
        Ok(epoch) => epoch.is_some_and(|epoch| epoch >= assigned),
        Err(error) => !has_several && is_unsupported(error.kind),
    }
}

/// Whether the store was recovered between an assignment of the epoch `assigned` and the leader of `epoch`.
pub const fn is_after_recovery(epoch: u64, assigned: u64) -> bool {
    /// Half of the epochs that a recovery skips, because the lost changes may include elections.
    const MIN_GAP: u64 = 5_000;
    epoch.saturating_sub(assigned) >= MIN_GAP
}

/// Whether this error is how a manager of a release without elections answers the question whether it leads.
pub const fn is_unsupported(kind: Kind) -> bool {
    matches!(kind, Kind::NotFound | Kind::NotAllowed)
}

/// Returns the time over which the agents of a cluster spread their requests.
pub fn spread(servers: usize) -> Duration {
    PAUSE_PER_SERVER * u32::try_from(servers).unwrap_or(u32::MAX)
}

/// Returns the part of `length` that a random number selects.
pub fn jitter(length: Duration, random: u64) -> Duration {
    length * u32::try_from(random % 1000).unwrap_or(0) / 1000
}

/// Returns the time until the next round of a search that has lasted for `searched`.
pub fn pause(spread: Duration, searched: Duration, random: u64) -> Duration {
    let mean = spread + if searched < ELECTION_TIME { ELECTION_PAUSE } else { OUTAGE_PAUSE };
    mean / 2 + jitter(mean, random)
}

#[cfg(test)]
mod tests {
    use super::*;
    use model::Error;

    const LOST: Position = Position { assigned: 5, claimed: 0, has_session: false, is_confirmed: false };

    #[test]
    fn another_manager_needs_a_newer_epoch_unless_the_current_one_is_gone() {
        let moves = |position: Position| [4, 5, 6].map(|epoch| position.should_connect(epoch, false));
        assert_eq!(moves(LOST), [false, true, true]);
        assert_eq!(moves(Position { has_session: true, ..LOST }), [false, false, true]);
        assert_eq!(moves(Position { claimed: 6, is_confirmed: true, ..LOST }), [false; 3]);
        assert_eq!(moves(Position { claimed: 9, ..LOST }), [false, true, true]);
    }

    #[test]
    fn a_new_epoch_at_the_same_address_replaces_only_a_dead_session_and_only_once() {
        assert!(LOST.should_connect(6, true) && !LOST.should_connect(5, true));
        for position in [Position { claimed: 6, ..LOST }, Position { has_session: true, ..LOST }] {
            assert!(!position.should_connect(6, true), "{position:?}");
        }
    }

    #[test]
    fn only_the_leader_or_the_single_manager_of_an_older_release_can_delete_a_server() {
        for (answer, binding) in [
            (Ok(Some(5)), [true, true]),
            (Ok(Some(4)), [false, false]),
            (Ok(None), [false, false]),
            (Err(Error::not_allowed("refused")), [true, false]),
            (Err(Error::not_found("no route")), [true, false]),
            (Err(Error::unreachable("unknown key")), [false, false]),
        ] {
            assert_eq!([false, true].map(|several| is_refusal_binding(&answer, 5, several)), binding, "{answer:?}");
        }
    }

    #[test]
    fn small_clusters_ask_often_and_large_ones_at_a_limited_rate() {
        assert!(pause(spread(10), Duration::ZERO, 999) < Duration::from_millis(200));
        assert!(pause(spread(10), ELECTION_TIME, 500) > OUTAGE_PAUSE);
        assert!(pause(spread(5_000), Duration::ZERO, 500) > Duration::from_secs(10));
    }
}
