//! Tracks the addresses that have left all TCP routes, until their unanswered conntrack entries are due for deletion. This module
//! does no I/O.
//!
//! A connection attempt to a dead backend leaves an entry for two minutes. The client's repeated SYNs follow that entry, and so does
//! any later connection from the same port, whatever the rules say by then.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::Ipv4Addr,
    time::{Duration, Instant},
};

/// How long a removed backend has to answer the attempts that it has already got. Deleting the entry of one that it is just
/// answering would break that connection. It is also the shortest time between two deletions, each of which walks the whole table.
const ANSWER_TIME: Duration = Duration::from_secs(1);

/// The present backends of the TCP routes, and those that were removed recently.
#[derive(Default)]
pub struct RemovedBackends {
    present: BTreeSet<Ipv4Addr>,
    /// When each address was removed.
    removed: BTreeMap<Ipv4Addr, Instant>,
    last_taken: Option<Instant>,
}

impl RemovedBackends {
    /// Records the backends that the kernel's rules have had since `now`.
    pub fn update(&mut self, present: BTreeSet<Ipv4Addr>, now: Instant) {
        self.removed.retain(|address, _| !present.contains(address));
        self.removed.extend(self.present.difference(&present).map(|address| (*address, now)));
        self.present = present;
    }

    /// Returns and forgets the removed backends that have had their time to answer.
    pub fn take_due(&mut self, now: Instant) -> BTreeSet<Ipv4Addr> {
        let is_due = |since: Instant| since + ANSWER_TIME <= now;
        if !self.last_taken.is_none_or(is_due) {
            return BTreeSet::new();
        }
        let due: BTreeSet<_> = self.removed.iter().filter(|(_, since)| is_due(**since)).map(|(address, _)| *address).collect();
        if !due.is_empty() {
            self.removed.retain(|address, _| !due.contains(address));
            self.last_taken = Some(now);
        }
        due
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn hosts(hosts: &[u8]) -> BTreeSet<Ipv4Addr> {
        hosts.iter().map(|host| Ipv4Addr::new(10, 88, 1, *host)).collect()
    }

    #[test]
    fn a_backend_is_due_once_after_its_time_to_answer_unless_it_returns() {
        let (mut backends, start) = (RemovedBackends::default(), base::env::instant());
        let at = |millis| start + Duration::from_millis(millis);
        backends.update(hosts(&[2, 3, 4]), at(0));
        backends.update(hosts(&[4]), at(0));
        backends.update(hosts(&[3]), at(500));
        assert_eq!(backends.take_due(at(999)), hosts(&[]));
        assert_eq!(backends.take_due(at(1_000)), hosts(&[2]));
        assert_eq!(backends.take_due(at(1_500)), hosts(&[]), "the last deletion is too recent");
        assert_eq!(backends.take_due(at(2_000)), hosts(&[4]));
        assert_eq!(backends.take_due(at(9_000)), hosts(&[]));
    }
}
