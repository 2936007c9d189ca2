//! Finds the restore points that must not expire because they have the last copy of a volume's data.

use super::lineage;
use api::{
    Name, Span,
    backup::{Hold, Loss, Point, ResticSnapshot, Subject, VolumeStats},
};
use std::collections::BTreeMap;

/// A volume counts as emptied when its size or its number of files shrinks by more than this factor.
const SHRINK_FACTOR: u64 = 10;
/// A volume below this size counts as emptied only when nothing is left, because a single edit can shrink it by `SHRINK_FACTOR`.
const SHRINK_BYTES_MIN: u64 = 64 << 10;
const SHRINK_FILES_MIN: u64 = 20;
/// How long a cluster backup keeps the last restore point of a deleted volume from expiring. Volumes are deleted routinely in a
/// cluster, so without this limit no restore point would expire.
const DELETED_VOLUME_HOLD: Span = Span::seconds(30 * 86_400);

/// A restore point with its volumes, indexed by volume name and then by server.
pub(super) struct Inventory<'a> {
    pub point: &'a Point,
    volumes: BTreeMap<String, BTreeMap<Name, VolumeStats>>,
    /// The tags that say which earlier volumes these continue.
    tags: Vec<String>,
}

/// A detected loss of data: the hold that keeps the last restore point with the data from expiring, and the later restore point
/// (the witness) that shows the loss.
pub(super) struct Finding<'a> {
    pub hold: Hold,
    pub witness: &'a Point,
}

impl<'a> Inventory<'a> {
    pub fn new(point: &'a Point, snapshots: &[ResticSnapshot]) -> Self {
        let mut volumes: BTreeMap<_, BTreeMap<_, _>> = BTreeMap::new();
        for (server, stats) in lineage::volumes_of(point, snapshots) {
            volumes.entry(stats.name.clone()).or_default().insert(server.clone(), stats);
        }
        Self { point, volumes, tags: lineage::tags_of(point, snapshots).to_vec() }
    }

    fn volumes_named(&self, name: &str) -> impl Iterator<Item = (&Name, &VolumeStats)> {
        self.volumes.get(name).into_iter().flatten()
    }

    /// Returns how the volume `old` of this restore point was lost, and the later restore point that shows the loss. Returns
    /// `None` if a later one still has the volume's data.
    fn loss(&self, server: &Name, old: &VolumeStats, later: &[&Self]) -> Option<(Loss, &'a Point)> {
        let continuation = lineage::continuation_tag(server.as_str(), old);
        let successor = later.iter().find_map(|next| {
            let (_, new) = next
                .volumes_named(&old.name)
                .find(|(holder, new)| is_same_volume(old, new, *holder == server) || next.tags.contains(&continuation))?;
            Some((new, next.point))
        });
        if successor.is_some_and(|(new, _)| !has_shrunk(old, new))
            || later.iter().any(|next| next.volumes_named(&old.name).any(|(_, new)| new.digest == old.digest))
        {
            return None;
        }
        let is_new = |holder: &Name| holder == server || self.volumes_named(&old.name).all(|(former, _)| former != holder);
        let replaced = later.iter().find(|next| next.volumes_named(&old.name).any(|(holder, _)| is_new(holder)));
        // If a server is missing from an incomplete restore point, that does not show that the server's volume is gone.
        let gone = later.iter().find(|next| next.point.complete || next.point.parts.contains_key(server));
        match (successor, gone, replaced) {
            (Some((_, point)), ..) => Some((Loss::Emptied, point)),
            (None, None, _) => None,
            (None, Some(_), Some(next)) => Some((Loss::Replaced, next.point)),
            (None, Some(next), None) => Some((Loss::Gone, next.point)),
        }
    }
}

/// Whether `old` and `new` describe the same volume, rather than two different volumes with the same name.
fn is_same_volume(old: &VolumeStats, new: &VolumeStats, is_same_server: bool) -> bool {
    match (old.record.zip(new.record), old.born.zip(new.born)) {
        (Some((old, new)), _) if old == new => true,
        (_, Some((old, new))) => is_same_server && old == new,
        (records, None) => is_same_server && records.is_none(),
    }
}

fn has_data(stats: &VolumeStats) -> bool {
    stats.size.0 > 0 || stats.files.is_some_and(|files| files > 0)
}

fn has_shrunk(old: &VolumeStats, new: &VolumeStats) -> bool {
    let fell = |old: u64, new: u64, least: u64| old > 0 && new == 0 || old >= least && new < old / SHRINK_FACTOR;
    fell(old.size.0, new.size.0, SHRINK_BYTES_MIN)
        || old.files.zip(new.files).is_some_and(|(old, new)| fell(old, new, SHRINK_FILES_MIN))
}

/// Finds every loss of data between the restore points of one backup. Both `points` and the result are ordered oldest first.
pub(super) fn find_losses<'a>(points: &[&Inventory<'a>]) -> Vec<Finding<'a>> {
    let mut all = Vec::new();
    for (at, inventory) in points.iter().enumerate() {
        let point = inventory.point;
        for (server, old) in inventory.volumes.values().flatten().filter(|(_, stats)| has_data(stats)) {
            let Some((loss, witness)) = inventory.loss(server, old, &points[at + 1..]) else { continue };
            let is_limited = loss == Loss::Gone && point.series.subject == Subject::Cluster.to_string();
            let (volume, server, until) =
                (old.name.clone(), server.clone(), is_limited.then(|| point.time.after(DELETED_VOLUME_HOLD)));
            let hold = Hold { point: point.id.clone(), time: point.time, volume, server, size: old.size, loss, until };
            all.push(Finding { hold, witness });
        }
    }
    all
}

/// Whether other holds make this one unnecessary, so that its restore point may expire. For a volume that is emptied repeatedly,
/// such as a queue, only the newest and the largest restore point are held.
pub(super) fn is_superseded(hold: &Hold, all: &[Hold]) -> bool {
    let others =
        || all.iter().filter(|other| (other.loss, &other.volume, &other.server) == (hold.loss, &hold.volume, &hold.server));
    hold.loss == Loss::Emptied
        && others().any(|other| other.time > hold.time)
        && others().any(|other| other.size.0 > hold.size.0 || other.size == hold.size && other.time < hold.time)
}
