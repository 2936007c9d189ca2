//! Restore points. One is a restic snapshot for each server, and tags tie them together, so the repository describes itself.

use crate::{Bytes, Error, Name, Result, Timestamp};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::{collections::BTreeMap, str::FromStr};

/// Digits of an id, as restic shows them.
const SHORT_ID_LEN: usize = 8;

/// A snapshot as restic lists it.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct ResticSnapshot {
    /// Its id.
    pub id: String,
    /// The server that made it.
    pub hostname: String,
    /// Ours are `roost.KEY=VALUE`.
    pub tags: Vec<String>,
}

impl ResticSnapshot {
    /// A tag of ours.
    pub fn tag(key: &str, value: impl std::fmt::Display) -> String {
        format!("roost.{key}={value}")
    }

    pub(super) fn tag_value<T: FromStr>(&self, key: &str) -> Option<T> {
        let prefix = Self::tag(key, "");
        self.tags.iter().find_map(|tag| tag.strip_prefix(&prefix)?.parse().ok())
    }

    /// The series and the time of its run. None: Roost did not make it.
    pub fn run(&self) -> Option<(Timestamp, Series)> {
        let cluster = Timestamp(self.tag_value("cluster")?);
        Some((
            Timestamp(self.tag_value("time")?),
            Series { cluster, backup: self.tag_value("backup")?, subject: self.tag_value("subject")? },
        ))
    }
}

/// The restore points that one backup of one cluster has made.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "BackupSeries")]
pub struct Series {
    /// When the cluster was founded. Clusters often have the same name.
    pub cluster: Timestamp,
    /// The backup's name.
    pub backup: String,
    /// What it saves.
    pub subject: String,
}

impl Series {
    /// The tags of every snapshot of a run.
    pub fn tags(&self, time: Timestamp) -> Vec<String> {
        let names = [ResticSnapshot::tag("backup", &self.backup), ResticSnapshot::tag("subject", &self.subject)];
        [names, [ResticSnapshot::tag("cluster", self.cluster.0), ResticSnapshot::tag("time", time.0)]].concat()
    }
}

/// What one run has saved.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "RestorePoint")]
pub struct Point {
    /// The short id of its last restic snapshot.
    pub id: String,
    /// When the run began.
    pub time: Timestamp,
    /// Whose it is.
    pub series: Series,
    /// Its size before compression and deduplication.
    pub size: Bytes,
    /// Nothing is missing from it.
    pub complete: bool,
    /// The server of its last snapshot, which has the images and the cluster's state.
    pub lead: Name,
    /// The restic snapshot of each server.
    pub parts: BTreeMap<Name, String>,
    /// It does not expire, because it is the last one with the data of a volume.
    #[serde(default)]
    pub held: bool,
}

impl Point {
    /// The tag of a run's last snapshot. A run without one was interrupted, and is no restore point.
    pub fn closing_tag(parts: usize) -> String {
        ResticSnapshot::tag("parts", parts)
    }

    /// The restore points among some snapshots, oldest first.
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
            parts: parts.iter().filter_map(|part| Some((server(part)?, part.id.clone()))).collect(),
            held: false,
        })
    }

    /// The one with this id, or the newest if there is no doubt about it.
    pub fn choose(all: &[Self], id: Option<&str>) -> Result<Self> {
        let newest = all.last().ok_or_else(|| Error::not_found("the repository has no restore point of this"))?;
        let error = match id {
            Some(id) => match all.iter().find(|point| point.id == id) {
                Some(point) => return Ok(point.clone()),
                None => Error::not_found(format!("no restore point {id:?}")),
            },
            None if all.iter().any(|point| point.series.cluster != newest.series.cluster) => {
                Error::usage("the repository has restore points of several clusters: choose one with --point")
            }
            None if !newest.complete => Error::usage("the newest restore point is incomplete: choose one with --point"),
            None => return Ok(newest.clone()),
        };
        Err(Error { details: all.iter().map(Self::summary).collect(), ..error })
    }

    /// One line about it.
    pub fn summary(&self) -> String {
        let (Self { id, time, size, series, .. }, state) = (self, if self.complete { "" } else { ", incomplete" });
        format!("{id}  {time}  {size}, of the cluster founded {}{state}", series.cluster)
    }
}
