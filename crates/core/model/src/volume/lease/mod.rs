//! The lease protocol that prevents a replicated volume from having two writers. Times are milliseconds on a monotonic clock, and
//! times from different machines are never compared.
//!
//! The holder (the server with the live data) writes until its [`HolderLease`] ends. It renews the lease with the manager, or
//! else by getting *every* server that has a copy to promise not to take over. A manager or server extends its [`TakeoverTimer`]
//! before it grants a renewal. The manager names a new holder only after the manager's timer expires, and the new holder starts
//! only after its own timer expires.
//!
//! A holder whose renewals are late asks for an *extension*. The [`Grant`] states it, so both sides count with the same
//! length. A shorter renewal never shortens a running lease.

#[cfg(test)]
mod tests;

use super::{AssignedVolume, Replication, Role};
use crate::{Name, Span, failure_detection};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// The minimum time that other nodes wait beyond the end of a lease. It covers the time that the kernel takes to kill the
/// writers.
const MARGIN_MIN: Span = Span::seconds(1);

/// No extension makes a lease longer than this, because a fail-over has to wait for its end.
pub const EXTENDED_MAX: Span = Span::seconds(20);

/// The query of a request for renewals.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RenewalQuery {
    /// By how much the holder wants its leases to be longer than normal.
    #[serde(default)]
    pub extension: Span,
}

/// The renewal of one lease.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(untagged)]
#[schemars(rename = "LeaseGrant")]
pub enum Grant {
    /// The lease of this epoch is renewed for its normal length.
    Normal(u64),
    /// The lease is renewed for longer than its normal length.
    Extended {
        /// The additional time.
        extension: Span,
    },
}

/// The renewals that a request has obtained, by volume.
pub type Grants = BTreeMap<String, Grant>;

impl Grant {
    pub const fn new(epoch: u64, extension: Span) -> Self {
        if extension.0 == 0 { Self::Normal(epoch) } else { Self::Extended { extension } }
    }

    /// Returns the length of the renewal, for a lease whose normal length is `lease`.
    pub const fn length(self, lease: Span) -> Span {
        match self {
            Self::Normal(_) => lease,
            Self::Extended { extension } => Span(lease.0.saturating_add(extension.0)),
        }
    }
}

/// Returns the extension that a holder asks for after a delay. It is in whole seconds, so a quiet cluster needs none.
pub fn wanted_extension(delay: Span) -> Span {
    Span::seconds(failure_detection::timeout(Span(0), delay).0 / 1_000)
}

/// Returns the part of an extension that a lease of this normal length can have. The lease at most triples.
pub fn limit_extension(lease: Span, extension: Span) -> Span {
    extension.min(Span(EXTENDED_MAX.0.saturating_sub(lease.0).min(lease.0.saturating_mul(2))))
}

/// Returns how long other nodes wait for a lease to expire: the lease plus a margin. Clocks that are 5 % fast and 5 % slow differ
/// by 10.5 %, so a margin of a tenth would not be enough.
pub fn with_margin(lease: Span) -> Span {
    Span(lease.0 + MARGIN_MIN.0.max(lease.0 / 8))
}

/// Returns the time between two renewals.
pub const fn renewal_interval(lease: Span) -> Span {
    Span(lease.0 / 5)
}

impl Replication {
    /// Returns the maximum age of a replica that still meets the recovery point objective. The lease is subtracted, because a
    /// server that is cut off keeps writing until its lease ends.
    pub fn max_copy_age(&self) -> Span {
        Span(self.rpo.0.saturating_sub(with_margin(self.lease).0))
    }

    /// Returns the longest extension of the lease after which a copy of this age still meets the recovery point objective. Half of
    /// the spare time is left for the margin and for the fail-over itself.
    pub fn max_extension(&self, copy_age: Span) -> Span {
        limit_extension(self.lease, Span(self.max_copy_age().0.saturating_sub(copy_age.0) / 2))
    }
}

/// The write lease, as seen by the server that has the volume's live data.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct HolderLease {
    /// The time at which the volume's writers are killed.
    pub deadline: u64,
}

impl HolderLease {
    /// Extends the lease from the time at which the request was sent, so that a late response gains no time.
    pub fn renew(&mut self, sent: u64, lease: Span) {
        self.deadline = self.deadline.max(sent + lease.0);
    }
}

/// The time that the manager, or a server with a copy, must wait before another server may take over the volume.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TakeoverTimer {
    /// The time until which the server with the live data may still be writing.
    pub until: u64,
}

impl TakeoverTimer {
    /// Starts a full wait. A process that has just started must assume that its predecessor granted a renewal a moment ago.
    pub fn new(now: u64, lease: Span) -> Self {
        Self { until: now + with_margin(lease).0 }
    }

    /// Restarts the wait. Call this before granting a renewal.
    pub fn extend(&mut self, now: u64, lease: Span) {
        self.until = self.until.max(Self::new(now, lease).until);
    }

    /// Returns the remaining wait, or `None` once the server with the live data has certainly stopped writing.
    pub fn remaining(&self, now: u64) -> Option<Span> {
        (now < self.until).then(|| Span(self.until - now))
    }
}

impl AssignedVolume {
    /// Whether this server may promise not to take over the volume. It must be a replica or a move's target, and know the same
    /// epoch as the writer that asks.
    pub fn may_promise(&self, epoch: u64) -> bool {
        matches!(self.role, Role::Copy | Role::Target) && self.epoch == epoch
    }

    /// Whether promises not to take over from the servers in `by` renew the write lease. Every server with a copy must have
    /// promised.
    pub fn is_promised(&self, by: &BTreeSet<Name>) -> bool {
        self.copies.is_subset(by)
    }
}
