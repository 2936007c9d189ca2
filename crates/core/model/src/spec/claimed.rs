//! The volumes that a job's slots use through Kubernetes claims.

use super::{Mount, PodTemplate};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

/// What the claims of a job change about the volumes in its template. The manager maintains it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct ClaimedVolumes {
    /// The volumes that slots mount instead of their own, in the order of the slots.
    pub substitutes: Vec<SubstituteVolume>,
    /// The volumes that no new instance may mount. Instances that have them keep running.
    pub unavailable: BTreeSet<String>,
    /// The first slot that lacks a claim. It and the slots above it get no new instance.
    pub first_unclaimed: Option<u32>,
}

/// A volume that one slot mounts instead of its own.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
pub struct SubstituteVolume {
    /// The slot number, starting at 1.
    pub slot: u32,
    /// The source in the template's `slot_mounts`.
    pub source: String,
    /// The volume's name.
    pub volume: String,
}

impl ClaimedVolumes {
    /// Returns the substitutes of one slot.
    pub fn in_slot(&self, slot: u32) -> impl Iterator<Item = &SubstituteVolume> {
        let from_slot = &self.substitutes[self.substitutes.partition_point(|one| one.slot < slot)..];
        from_slot.iter().take_while(move |one| one.slot == slot)
    }

    /// Returns the volume that a slot mounts instead of its own for this source.
    pub fn substitute(&self, slot: u32, source: &str) -> Option<&str> {
        self.in_slot(slot).find(|one| one.source == source).map(|one| one.volume.as_str())
    }

    /// Returns the substitutes of all slots.
    pub fn volumes(&self) -> impl Iterator<Item = &str> {
        self.substitutes.iter().map(|one| one.volume.as_str())
    }

    /// Returns the template of one slot, in which its substitutes are ordinary mounts. Returns `None` if it has none.
    pub fn apply(&self, template: &PodTemplate, slot: u32) -> Option<PodTemplate> {
        self.in_slot(slot).next()?;
        let mut template = template.clone();
        for container in &mut template.containers {
            for mount in std::mem::take(&mut container.slot_mounts) {
                let Some(volume) = self.substitute(slot, &mount.source) else {
                    container.slot_mounts.push(mount);
                    continue;
                };
                container.volume_sizes.remove(&mount.source);
                container.mounts.push(Mount { source: volume.to_owned(), no_copy: true, ..mount });
            }
        }
        Some(template)
    }
}
