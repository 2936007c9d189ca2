//! The size and identity of each volume in a snapshot. They are stored as tags, so retention needs only the list of snapshots.

use super::ResticSnapshot;
use crate::{Bytes, Timestamp};
use serde::{Deserialize, Serialize};

/// The tag that counts a snapshot's volumes. Snapshots of earlier releases lack it.
const COUNT_TAG: &str = "volumes";
/// The key of the tag that describes one volume as `name:bytes:files:digest:born:record` (see [`VolumeStats`]). Unknown values
/// are empty.
const VOLUME_TAG: &str = "volume";

/// Statistics of one volume in a restic snapshot.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct VolumeStats {
    /// The volume's name.
    pub name: String,
    /// The total size of the volume's files.
    pub size: Bytes,
    /// The number of entries that are not directories. Earlier releases did not count them.
    pub files: Option<u64>,
    /// The first digits of a digest over the volume's file names, contents and metadata.
    pub digest: String,
    /// The birth time of the volume's directory in nanoseconds, if the file system records one.
    pub born: Option<u64>,
    /// When the volume's record in the cluster's store was created, if it has one. Unlike the volume's directory, the record
    /// survives moves and failovers.
    pub record: Option<Timestamp>,
}

impl VolumeStats {
    /// The tags that describe all volumes of a snapshot.
    pub fn tags(all: &[Self]) -> Vec<String> {
        let text = |number: Option<u64>| number.map(|number| number.to_string()).unwrap_or_default();
        let tag = |Self { name, size, files, digest, born, record }: &Self| {
            let [files, born, record] = [*files, *born, record.map(|time| time.0)].map(text);
            ResticSnapshot::tag(VOLUME_TAG, format!("{name}:{}:{files}:{digest}:{born}:{record}", size.0))
        };
        all.iter().map(tag).chain([ResticSnapshot::tag(COUNT_TAG, all.len())]).collect()
    }

    /// Reads the volumes from a snapshot's tags. Returns None if the tags do not describe all of them.
    pub fn from_snapshot(saved: &ResticSnapshot) -> Option<Vec<Self>> {
        let prefix = ResticSnapshot::tag(VOLUME_TAG, "");
        let all: Vec<_> = saved.tags.iter().filter_map(|tag| Self::parse(tag.strip_prefix(&prefix)?)).collect();
        (saved.tag_value::<usize>(COUNT_TAG)? == all.len()).then_some(all)
    }

    fn parse(text: &str) -> Option<Self> {
        let [name, size, files, digest, born, record, ..] = text.split(':').collect::<Vec<_>>()[..] else { return None };
        Some(Self {
            name: name.to_owned(),
            size: Bytes(size.parse().ok()?),
            files: files.parse().ok(),
            digest: digest.to_owned(),
            born: born.parse().ok(),
            record: record.parse().ok().map(Timestamp),
        })
    }
}
