//! The transaction log of a database in a repository.
//!
//! A *shipment* is the part of the log that was saved at one time. Consecutive shipments form a *chain*, and are numbered within
//! it. One restic snapshot has a *batch* of them.

use super::{ResticSnapshot, Series};
use crate::{Bytes, Error, Timestamp, reader::content};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The directory of a snapshot that has its shipments.
pub const DIRECTORY: &str = "log";
/// The directory of a restored volume that has the log to replay, below the Unix time at which the replay stops.
pub const REPLAY_DIRECTORY: &str = "replay";
/// The key of the tag that describes a batch as `chain:first:last:from:until` (see [`LogBatch`]).
const BATCH_TAG: &str = "log";
/// The key of a restore point's tag with the time at which its data had been copied.
const COPIED_TAG: &str = "copied";

/// Returns the path of a shipment in a snapshot. The paths sort in the order of the numbers.
pub fn item(number: u64) -> String {
    format!("{DIRECTORY}/{number:012}")
}

/// Returns the tag of a restore point that has no commit after `time`.
pub fn copied_tag(time: Timestamp) -> String {
    ResticSnapshot::tag(COPIED_TAG, time.0)
}

/// Reads the time of [`copied_tag`].
pub fn copied(saved: &ResticSnapshot) -> Option<Timestamp> {
    saved.tag_value(COPIED_TAG).map(Timestamp)
}

/// The shipments in one restic snapshot.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LogBatch {
    pub series: Series,
    /// When the chain started.
    pub chain: Timestamp,
    /// The number of the first shipment.
    pub first: u64,
    /// The number of the last shipment.
    pub last: u64,
    /// The time up to which the chain reached before this batch.
    pub from: Timestamp,
    /// The chain has every commit before this time.
    pub until: Timestamp,
}

impl LogBatch {
    /// Returns the snapshot's tags. They lack the time of a run, so that no release takes the snapshot for part of a restore point.
    pub fn tags(&self) -> Vec<String> {
        let Self { series, chain, first, last, from, until } = self;
        vec![
            ResticSnapshot::tag("backup", &series.backup),
            ResticSnapshot::tag("subject", &series.subject),
            ResticSnapshot::tag("cluster", series.cluster.0),
            ResticSnapshot::tag(BATCH_TAG, format!("{}:{first}:{last}:{}:{}", chain.0, from.0, until.0)),
        ]
    }

    /// Reads a snapshot's tags. Returns `None` if the snapshot has no log.
    pub fn from_snapshot(saved: &ResticSnapshot) -> Option<Self> {
        let text: String = saved.tag_value(BATCH_TAG)?;
        let numbers: Vec<u64> = text.split(':').map_while(|number| number.parse().ok()).collect();
        let [chain, first, last, from, until, ..] = numbers[..] else { return None };
        let series =
            Series { cluster: saved.cluster()?, backup: saved.tag_value("backup")?, subject: saved.tag_value("subject")? };
        Some(Self { series, chain: Timestamp(chain), first, last, from: Timestamp(from), until: Timestamp(until) })
    }
}

/// What a database's control script prints for `export_log`.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct LogExport {
    /// The position at which the next export starts. Only the script reads it.
    pub cursor: String,
    /// The export has every commit before this time, on the database's clock. It is a whole second.
    pub until: Timestamp,
    /// Whether the export continues the cursor that the script was given. Otherwise it is empty.
    pub continues: bool,
    pub size: Bytes,
}

/// How far a continuous backup has saved its database's log.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[schemars(rename = "BackupLogStatus")]
pub struct LogStatus {
    /// Since when the log has been saved without a gap.
    pub since: Timestamp,
    /// Every commit between `since` and this time is saved.
    pub until: Timestamp,
    /// The number of times that a part of the log has been saved since then.
    pub shipments: u64,
    /// The position in the engine's log. Absent until the first part is saved.
    pub cursor: Option<String>,
    /// The number of gaps in a row that came less than a day after the previous one, or after the start.
    pub gaps: u32,
    /// Why recent commits cannot be restored.
    #[serde(serialize_with = "content::error_with_logs")]
    pub error: Option<Error>,
}

/// The moment to which a database is restored. It gets the transactions that were committed before.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[schemars(rename = "RestoreMoment")]
pub enum Moment {
    /// This time, rounded down to a second.
    Time(Timestamp),
    /// The end of the saved log.
    Latest,
    /// The start of this revision of the database's stack. Default: the last one that was not an undo.
    Deployment(Option<u32>),
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::backup::{Point, Window};

    #[test]
    fn a_batch_is_read_from_its_tags_and_is_no_restore_point() {
        let series = Series { cluster: Timestamp(1), backup: "shop".into(), subject: "db/shop".into() };
        let batch = LogBatch { series, chain: Timestamp(2), first: 3, last: 4, from: Timestamp(5), until: Timestamp(6) };
        let saved = ResticSnapshot { id: "0123456789".into(), hostname: "s1".into(), tags: batch.tags() };
        assert_eq!(LogBatch::from_snapshot(&saved), Some(batch));
        assert!(saved.run().is_none() && Point::from_snapshots(&[saved]).is_empty());
    }

    #[test]
    fn only_windows_that_overlap_are_joined() {
        let window = |from, until| Window { from: Timestamp(from), until: Timestamp(until) };
        assert_eq!(Window::merge(vec![window(7, 9), window(2, 5), window(1, 6)]), [window(1, 6), window(7, 9)]);
    }
}
