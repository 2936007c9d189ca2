//! The rules that keep a volume with copies from having two writers. Times are milliseconds on a clock that cannot be set, and no
//! machine's time is compared with another's.
//!
//! The holder writes until its [`Tenure`] ends. It renews it with the manager, or else with a promise from *every* server that has a
//! copy. Whoever answers a renewal extends a [`Wait`] first. The manager names a new holder only after its own wait, and the new holder
//! starts only after its own.

#[cfg(test)]
mod tests;

use super::{AssignedVolume, Replication, Role};
use crate::{Name, Span};
use std::collections::BTreeSet;

/// The shortest margin. It covers the time that the kernel takes to kill the writers.
const MARGIN_MIN: Span = Span::seconds(1);

/// How long others wait for a lease. Clocks that are 5 % fast and 5 % slow differ by 10.5 %, so a tenth would not be enough.
pub fn with_margin(lease: Span) -> Span {
    Span(lease.0 + MARGIN_MIN.0.max(lease.0 / 8))
}

/// Time between two renewals, and the longest wait for an answer.
pub const fn renewal_interval(lease: Span) -> Span {
    Span(lease.0 / 5)
}

impl Replication {
    /// The age up to which a copy is within the declared loss. A holder that is cut off writes until its lease ends.
    pub fn max_copy_age(&self) -> Span {
        Span(self.rpo.0.saturating_sub(with_margin(self.lease).0))
    }
}

/// The holder's side of a lease.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct HolderLease {
    /// Its writers are killed then.
    pub deadline: u64,
}

impl HolderLease {
    /// It counts from when the request was sent, so a late answer gains nothing.
    pub fn renew(&mut self, sent: u64, lease: Span) {
        self.deadline = self.deadline.max(sent + lease.0);
    }
}

/// The side of the manager, and of a server with a copy.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TakeoverTimer {
    /// The holder may be writing until then.
    pub until: u64,
}

impl TakeoverTimer {
    /// A process that starts must assume that its predecessor has just answered a renewal.
    pub fn new(now: u64, lease: Span) -> Self {
        Self { until: now + with_margin(lease).0 }
    }

    /// Before a renewal is answered.
    pub fn extend(&mut self, now: u64, lease: Span) {
        self.until = self.until.max(Self::new(now, lease).until);
    }

    /// None: the holder has surely stopped.
    pub fn remaining(&self, now: u64) -> Option<Span> {
        (now < self.until).then(|| Span(self.until - now))
    }
}

impl AssignedVolume {
    /// Whether this server may promise the holder of this epoch not to take over.
    pub fn may_promise(&self, epoch: u64) -> bool {
        matches!(self.role, Role::Copy | Role::Target) && self.epoch == epoch
    }

    /// Whether these promises renew the lease.
    pub fn is_promised(&self, by: &BTreeSet<Name>) -> bool {
        self.copies.is_subset(by)
    }
}
