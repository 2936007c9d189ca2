//! The totals of a project's manifests. They are kept up to date, so that a check of a limit visits no record.

use super::{Manifest, Record};

/// How much a project stores in manifests. Sizes are those of the records as JSON.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ManifestUsage {
    pub built_in_bytes: u64,
    pub custom_bytes: u64,
    pub custom_objects: u64,
}

impl ManifestUsage {
    /// Returns what one record takes, if it is a manifest.
    pub(super) fn of(record: &Record) -> Option<Self> {
        let is_custom = Manifest::of(record)?.definition.is_some();
        let bytes = serde_json::to_vec(&record.spec).map_or(0, |text| text.len() as u64);
        Some(match is_custom {
            true => Self { custom_bytes: bytes, custom_objects: 1, built_in_bytes: 0 },
            false => Self { built_in_bytes: bytes, ..Self::default() },
        })
    }

    pub(super) fn combined(self, other: Self, combine: fn(u64, u64) -> u64) -> Self {
        Self {
            built_in_bytes: combine(self.built_in_bytes, other.built_in_bytes),
            custom_bytes: combine(self.custom_bytes, other.custom_bytes),
            custom_objects: combine(self.custom_objects, other.custom_objects),
        }
    }
}
