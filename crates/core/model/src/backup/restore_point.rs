//! Restore points. A restore point consists of one restic snapshot per server. Tags link the snapshots, so the repository is
//! self-describing.

use crate::{Bytes, Error, Name, Result, Timestamp, collections::CollectMap as _};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::{collections::BTreeMap, str::FromStr};

/// The number of digits in a short snapshot id, as restic prints it.
pub(super) const SHORT_ID_LEN: usize = 8;

/// A snapshot as restic lists it.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct ResticSnapshot {
    pub id: String,
    /// The server that created the snapshot.
    pub hostname: String,
    /// The snapshot's tags. Roost's own have the form `roost.KEY=VALUE`.
    pub tags: Vec<String>,
}

impl ResticSnapshot {
    /// Formats a tag as `roost.KEY=VALUE`.
    pub fn tag(key: &str, value: impl std::fmt::Display) -> String {
        format!("roost.{key}={value}")
    }

    pub(super) fn tag_value<T: FromStr>(&self, key: &str) -> Option<T> {
        let prefix = Self::tag(key, "");
        self.tags.iter().find_map(|tag| tag.strip_prefix(&prefix)?.parse().ok())
    }

    /// Returns the creation time of the cluster that saved the snapshot, or `None` if Roost did not create it.
    pub fn cluster(&self) -> Option<Timestamp> {
        self.tag_value("cluster").map(Timestamp)
    }

    /// Returns the time of the backup run and the backup that it belongs to, or `None` if Roost did not create the snapshot.
    pub fn run(&self) -> Option<(Timestamp, Series)> {
        let cluster = self.cluster()?;
        Some((
            Timestamp(self.tag_value("time")?),
            Series { cluster, backup: self.tag_value("backup")?, subject: self.tag_value("subject")? },
        ))
    }
}

/// Identifies the restore points that belong to one backup of one cluster.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "BackupSeries")]
pub struct Series {
    /// The cluster's creation time. It identifies the cluster, because clusters often have the same name.
    pub cluster: Timestamp,
    /// The backup's name.
    pub backup: String,
    /// The object that the backup saves.
    pub subject: String,
}

impl Series {
    /// Returns the tags that every snapshot of a run carries.
    pub fn tags(&self, time: Timestamp) -> Vec<String> {
        let names = [ResticSnapshot::tag("backup", &self.backup), ResticSnapshot::tag("subject", &self.subject)];
        [names, [ResticSnapshot::tag("cluster", self.cluster.0), ResticSnapshot::tag("time", time.0)]].concat()
    }
}

/// The times to which a database can be restored. Both ends are whole seconds, and are included.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "RestoreWindow")]
pub struct Window {
    /// The earliest time.
    pub from: Timestamp,
    /// The latest time.
    pub until: Timestamp,
}

impl Window {
    /// Joins the windows that overlap, and returns all in order.
    pub fn merge(mut all: Vec<Self>) -> Vec<Self> {
        all.sort();
        let mut merged: Vec<Self> = Vec::new();
        for window in all {
            match merged.last_mut() {
                Some(last) if window.from <= last.until => last.until = last.until.max(window.until),
                _ => merged.push(window),
            }
        }
        merged
    }
}

impl std::fmt::Display for Window {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{} to {}", self.from, self.until)
    }
}

/// A restore point: the data that one backup run saved.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "RestorePoint")]
pub struct Point {
    /// The short id of the run's last restic snapshot.
    pub id: String,
    /// When the run started.
    pub time: Timestamp,
    /// The backup and cluster that the restore point belongs to.
    pub series: Series,
    /// The size before compression and deduplication.
    pub size: Bytes,
    /// Whether all of the run's snapshots are present.
    pub complete: bool,
    /// The server that took the backup run's last snapshot. That snapshot contains the images and the cluster's state.
    pub lead: Name,
    /// The restic snapshot of each server.
    pub parts: BTreeMap<Name, String>,
    /// Whether the restore point is exempt from expiry, because it is the last one with data that a volume has since lost.
    #[serde(default)]
    pub held: bool,
    /// Whether a proof or a repair has found that some of the restore point's data is lost.
    #[serde(default)]
    pub damaged: bool,
    /// The times to which the saved log can bring the restore point's database.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub window: Option<Window>,
}

impl Point {
    /// Returns the tag that marks the last snapshot of a backup run. A run without this tag was interrupted and is not a restore
    /// point.
    pub fn closing_tag(parts: usize) -> String {
        ResticSnapshot::tag("parts", parts)
    }

    /// Groups restic snapshots into restore points, oldest first.
    pub fn from_snapshots(snapshots: &[ResticSnapshot]) -> Vec<Self> {
        let mut runs: BTreeMap<_, Vec<&ResticSnapshot>> = BTreeMap::new();
        for (run, saved) in snapshots.iter().filter_map(|saved| Some((saved.run()?, saved))) {
            runs.entry(run).or_default().push(saved);
        }
        runs.into_iter().filter_map(|((time, series), parts)| Self::from_run(time, series, &parts)).collect()
    }

    fn from_run(time: Timestamp, series: Series, parts: &[&ResticSnapshot]) -> Option<Self> {
        let (last, expected) = parts.iter().find_map(|part| Some((part, part.tag_value::<usize>("parts")?)))?;
        let server = |part: &ResticSnapshot| Name::parse("server", &part.hostname).ok();
        Some(Self {
            id: last.id.get(..SHORT_ID_LEN)?.to_owned(),
            time,
            series,
            size: Bytes(parts.iter().filter_map(|part| part.tag_value("size")).fold(0, u64::saturating_add)),
            complete: parts.len() == expected,
            lead: server(last)?,
            parts: parts.iter().filter_map(|part| Some((server(part)?, part.id.clone()))).collect_map(),
            held: false,
            damaged: false,
            window: None,
        })
    }

    /// Returns the restore point with this id. The error lists the others.
    pub fn find(all: &[Self], id: &str) -> Result<Self> {
        all.iter().find(|point| point.id == id).cloned().ok_or_else(|| Error {
            details: all.iter().map(Self::summary).collect(),
            ..Error::not_found(format!("no restore point {id:?}"))
        })
    }

    /// Whether the restore point is complete, and not known to be damaged.
    pub const fn is_intact(&self) -> bool {
        self.complete && !self.damaged
    }

    /// Returns a one-line description of the restore point.
    pub fn summary(&self) -> String {
        let Self { id, time, size, series, .. } = self;
        let state = match (self.damaged, self.complete) {
            (true, _) => ", damaged",
            (false, true) => "",
            (false, false) => ", incomplete",
        };
        format!("{id}  {time}  {size}, of the cluster founded {}{state}", series.cluster)
    }
}
