//! The usage history that each agent keeps on its own disk, and from which the manager answers requests.

use crate::{Span, Timestamp};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// The agent's path that takes a [`StepQuery`] and returns a [`ServerHistory`].
pub const PATH: &str = "/v1/history";
/// The file in a web server's container that gets a line for each response. The line has the site's stored name, the status, the
/// seconds of the whole request, and the seconds until each tried backend sent its headers.
pub const RESPONSE_LOG: &str = "/dev/shm/responses";
/// The generated file that only a web server's container has. Its name stays, because agents of release 0.2.0 look for it.
pub const WEBSERVER_FILE: &str = "router.conf";
/// The key of a row without values, which shows that a web server's responses were being counted.
pub const SITES_COUNTED: &str = "sites";

/// The positions in [`Row::cells`]. They are part of the stored format.
pub mod column {
    pub const DISK: usize = 0;
    pub const CPU: usize = 1;
    pub const MEMORY: usize = 2;
    pub const DISK_IO: usize = 3;
    pub const RECEIVED: usize = 4;
    pub const SENT: usize = 5;
    pub const COUNT: usize = 6;

    // A site has these columns instead.
    pub const REQUESTS: usize = 0;
    pub const ERRORS: usize = 1;
    /// The total is the sum of the responses' seconds, and the peak is the slowest response.
    pub const LATENCY: usize = 2;
}

/// The length of a step.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Resolution {
    Minute,
    FiveMinutes,
    Hour,
}

impl Resolution {
    /// All resolutions, the finest first.
    pub const ALL: [Self; 3] = [Self::Minute, Self::FiveMinutes, Self::Hour];

    pub const fn step(self) -> Span {
        Span::seconds(match self {
            Self::Minute => 60,
            Self::FiveMinutes => 300,
            Self::Hour => 3_600,
        })
    }

    /// Returns how long steps of this length are kept.
    pub const fn retention(self) -> Span {
        Span::seconds(match self {
            Self::Minute => 6 * 3_600,
            Self::FiveMinutes => 48 * 3_600,
            Self::Hour => 30 * 86_400,
        })
    }

    /// Returns how many steps are kept, including the current one.
    pub const fn capacity(self) -> u64 {
        self.retention().0 / self.step().0 + 1
    }

    /// Returns the number of the step that contains a time. Steps are counted from the Unix epoch.
    pub const fn number(self, at: Timestamp) -> u64 {
        at.0 / self.step().0
    }
}

/// Selects consecutive steps, and rows in them.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct StepQuery {
    pub resolution: Resolution,
    /// The number of the last step. Default: the current one by the server's clock.
    pub last: Option<u64>,
    pub count: u64,
    /// The keys of the rows, which are objects' paths such as `job/web`.
    pub keys: BTreeSet<String>,
}

/// One server's answer to a [`StepQuery`].
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct ServerHistory {
    /// The time on the server's clock.
    pub now: Timestamp,
    /// The steps that have a selected row or are incomplete.
    pub steps: Vec<Step>,
    /// Whether the last attempt to write the history to disk failed.
    pub is_unsaved: bool,
}

/// What one server measured in one step.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Step {
    pub number: u64,
    /// The time for which the agent measured.
    pub seconds: f32,
    /// Whether rows were left out because of the size limit, or lost in a damaged file.
    pub is_incomplete: bool,
    pub rows: BTreeMap<String, Row>,
}

/// The usage of one object on one server in one step. The field names are short because each stored row repeats them.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Row {
    /// A bit for each minute of the step in which the object was measured.
    #[serde(rename = "m")]
    pub minutes: u64,
    /// For each [`column`]: the total, which is the sum of each sample times its seconds, and the highest sample.
    #[serde(rename = "c")]
    pub cells: Vec<(f32, f32)>,
    /// The revisions of a job's instances.
    #[serde(rename = "r", default, skip_serializing_if = "Vec::is_empty")]
    pub revisions: Vec<u32>,
}

impl Row {
    /// The most revisions that a row records.
    pub const REVISIONS_MAX: usize = 16;

    /// Adds the measurements of another period.
    pub fn add(&mut self, other: &Self) {
        self.minutes |= other.minutes;
        self.cells.resize(self.cells.len().max(other.cells.len()), (0.0, 0.0));
        for (own, (total, peak)) in self.cells.iter_mut().zip(&other.cells) {
            *own = (own.0 + total, own.1.max(*peak));
        }
        other.revisions.iter().for_each(|revision| self.add_revision(*revision));
    }

    pub fn add_revision(&mut self, revision: u32) {
        if self.revisions.len() < Self::REVISIONS_MAX && !self.revisions.contains(&revision) {
            self.revisions.push(revision);
        }
    }

    pub fn total(&self, column: usize) -> f32 {
        self.cells.get(column).map_or(0.0, |(total, _)| *total)
    }
}
