//! The counts that stand in for a large job's instances in its brief view.

use super::JobView;
use crate::Name;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// Counts of all instances and waiting slots of a job, including those that its view does not list.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct JobTotals {
    /// The number of instances.
    pub instances: usize,
    /// The number of waiting slots.
    pub waiting: usize,
    /// The number of slots that wait because no server fits.
    pub unplaced: usize,
    /// The highest slot that has an instance or waits.
    pub last_slot: u32,
    /// The number of servers with an instance that should run.
    pub servers: usize,
    /// The first 20 of those servers by name, each with its number of such instances.
    pub first_servers: BTreeMap<Name, usize>,
}

impl JobTotals {
    /// The maximum length of [`Self::first_servers`].
    pub const MAX_SERVERS: usize = 20;
}

impl JobView {
    pub(super) fn instance_count(&self) -> usize {
        self.totals.as_ref().map_or(self.instances.len(), |totals| totals.instances)
    }

    pub(super) fn waiting_count(&self) -> usize {
        self.totals.as_ref().map_or(self.waiting.len(), |totals| totals.waiting)
    }

    pub(super) fn unplaced_count(&self) -> usize {
        let listed = || self.waiting.iter().filter(|waiting| waiting.is_unplaced()).count();
        self.totals.as_ref().map_or_else(listed, |totals| totals.unplaced)
    }
}
