//! Tags that say where the data of a backup came from, which the sizes and identities of its volumes cannot show.
//!
//! A run derives them from the operations that have finished since the previous run, and copies those of earlier runs. A missing
//! tag is safe: a restore point is then held, or a restore asks for `--point`.

use api::{
    Name, Timestamp,
    backup::{Point, ResticSnapshot, Series, VolumeStats},
};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

/// What a finished promotion of a database's replica reports about the data.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct PromotionResult {
    /// The server of the former primary.
    pub from: Name,
    /// Whether the replica was compared with the former primary, and had all of its transactions.
    pub lossless: bool,
}

/// The promotions of one database.
pub struct Promotions {
    /// The database's volume.
    pub volume: String,
    /// When the database was created. Earlier restore points are of another database of the same name.
    pub created: Timestamp,
    /// When each promotion ended, with its result. Those of earlier releases have no result.
    pub finished: Vec<(Timestamp, Option<PromotionResult>)>,
}

impl Promotions {
    /// Whether the data that `server` saved at `time` has since changed its server only through lossless promotions.
    fn continues(&self, server: &Name, time: Timestamp) -> bool {
        let since = || self.finished.iter().filter(|(at, _)| *at > time);
        let first = since().min_by_key(|(at, _)| *at).and_then(|(_, result)| result.as_ref());
        self.created <= time
            && first.is_some_and(|result| result.from == *server)
            && since().all(|(_, result)| result.as_ref().is_some_and(|result| result.lossless))
    }
}

/// Returns the tag of a restore point whose volume of this name continues the volume `old` of `server`.
pub(super) fn continuation_tag(server: &str, old: &VolumeStats) -> String {
    ResticSnapshot::tag("continues", format!("{}:{server}:{}", old.name, old.born.unwrap_or_default()))
}

/// Returns the tag of a restore point that was saved after the user had restored the backup's subject in place. It names the
/// backup's creation time, so that it does not count for a later backup of the same name.
pub(super) fn settled_tag(created: Timestamp) -> String {
    ResticSnapshot::tag("settled", created.0)
}

/// The backup that saves a new restore point.
#[derive(Clone, Copy)]
pub struct Writer<'a> {
    pub series: &'a Series,
    /// When the backup was added.
    pub created: Timestamp,
    /// Whether the backup's whole subject has been restored in place from this repository.
    pub is_settled: bool,
}

/// Returns the tags for a new restore point.
pub fn tags(snapshots: &[ResticSnapshot], writer: Writer<'_>, databases: &[Promotions]) -> Vec<String> {
    let Writer { series, created, is_settled } = writer;
    let own: Vec<_> = snapshots.iter().filter(|saved| saved.run().is_some_and(|(_, of)| of == *series)).cloned().collect();
    let earlier: BTreeSet<&String> = own.iter().flat_map(|saved| &saved.tags).collect();
    let (mut all, mut seen) = (BTreeSet::new(), BTreeSet::new());
    for point in Point::from_snapshots(&own).iter().rev() {
        for (server, stats) in volumes_of(point, &own) {
            let (tag, is_last) = (continuation_tag(server.as_str(), &stats), seen.insert(stats.name.clone()));
            let is_promoted = is_last && databases.iter().any(|db| db.volume == stats.name && db.continues(server, point.time));
            if is_promoted || earlier.contains(&tag) {
                all.insert(tag);
            }
        }
    }
    if is_settled || earlier.contains(&settled_tag(created)) {
        all.insert(settled_tag(created));
    }
    all.into_iter().collect()
}

/// Returns the volumes of a restore point, each with the server that saved it.
pub(super) fn volumes_of<'a>(point: &'a Point, snapshots: &[ResticSnapshot]) -> Vec<(&'a Name, VolumeStats)> {
    let mut all = Vec::new();
    for (server, id) in &point.parts {
        let volumes = snapshots.iter().find(|saved| saved.id == *id).and_then(VolumeStats::from_snapshot).unwrap_or_default();
        all.extend(volumes.into_iter().map(|stats| (server, stats)));
    }
    all
}

/// Returns the tags of the last snapshot of a restore point, which has those of this module.
pub(super) fn tags_of<'a>(point: &Point, snapshots: &'a [ResticSnapshot]) -> &'a [String] {
    let last = snapshots.iter().find(|saved| point.parts.get(&point.lead) == Some(&saved.id));
    last.map(|saved| saved.tags.as_slice()).unwrap_or_default()
}
