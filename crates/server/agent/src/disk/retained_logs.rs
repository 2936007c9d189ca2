//! Decides when the logs of removed instances are pruned.

use super::accounting::{DiskSpace, Size};
use crate::{engine::context::AgentContext, logs::previous};
use model::primitives::quantity::Timestamp;
use std::{
    sync::atomic::Ordering,
    time::{Duration, Instant},
};

/// How often logs are checked for their age while no instance is removed.
const PRUNE_INTERVAL: Duration = Duration::from_secs(600);

/// Prunes the retained logs after instances have been removed, periodically, and whenever the disk is nearly full.
#[derive(Default)]
pub struct LogPruner {
    /// The value of [`AgentContext::log_removals`] at the last pruning, and the time of the next periodic one.
    last: Option<(u64, Instant)>,
}

impl LogPruner {
    /// Prunes the logs if that is due, and returns whether it was. It blocks.
    pub fn prune_if_due(&mut self, ctx: &AgentContext, space: &DiskSpace) -> bool {
        let (removals, now) = (ctx.log_removals.load(Ordering::Acquire), base::env::instant());
        if !space.is_nearly_full() && self.last.is_some_and(|(known, due)| known == removals && now < due) {
            return false;
        }
        self.last = Some((removals, now + PRUNE_INTERVAL));
        // Free twice the threshold, so that the disk is not nearly full again a moment later.
        let wanted =
            if space.is_nearly_full() { space.low_threshold().saturating_add(space.low_threshold()) } else { Size::default() };
        let missing = wanted.saturating_sub(space.free);
        let disk = previous::Disk { total_bytes: space.total.bytes, missing_bytes: missing.bytes, missing_files: missing.files };
        if let Err(error) = previous::prune(&ctx.retained_logs_dir(), disk, Timestamp(base::env::now_millis())) {
            tracing::warn!(%error, "cannot delete the logs of a removed instance");
        }
        true
    }
}
