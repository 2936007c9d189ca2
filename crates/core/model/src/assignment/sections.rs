//! Sections: the parts of an assignment that change independently of each other, each with its own generation.
//!
//! The part of a built-in section consists of fields of [`Assignment`]. The part of any other section is its
//! [`AssignedSection::desired`] value.

use super::Assignment;
use crate::{
    plan::Lease,
    volume::{
        AssignedVolume,
        database_lease::{self, DatabaseLease},
    },
};
use ipnet::Ipv4Net;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::{collections::BTreeSet, net::Ipv4Addr};

/// The section for bridges, links between servers, published ports and allow lists.
pub const NETWORKS: &str = "networks";
/// The section for DNS records.
pub const NAMES: &str = "names";
/// The section for projected configs and secrets, and the keys that decrypt them.
pub const FILES: &str = "files";
/// The section for volumes.
pub const VOLUMES: &str = "volumes";
/// The key in the report of [`VOLUMES`] that has the size limits of slots' volumes, by name. No volume can have this name.
pub const SLOT_VOLUME_SIZES: &str = ".sizes";
/// The section for shares and pools.
pub const SHARES: &str = "shares";
/// The section for the images of the server's pods.
pub const IMAGES: &str = "images";

/// The section with the store's revision at the last change of the server's pods, volumes or files. It belongs to the numbering.
const REVISION: &str = "revision";

/// The sections that every assignment has.
pub const BUILT_IN: [&str; 6] = [NETWORKS, NAMES, FILES, VOLUMES, SHARES, IMAGES];

/// One section's entry in an assignment.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct AssignedSection {
    /// The generation of the assignment in which the section's part last changed. The first assignment on a connection counts as
    /// a change of every section.
    pub generation: u64,
    /// The desired value of a section that has no field of its own in the assignment.
    #[serde(default, skip_serializing_if = "Value::is_null")]
    pub desired: Value,
}

impl Assignment {
    /// Gives this assignment the number `generation`. A section keeps the generation that it had in `last`, the assignment that
    /// was sent before, unless its part has changed.
    pub fn number(&mut self, generation: u64, last: Option<&Self>) {
        self.generation = generation;
        for name in self.section_names() {
            let unchanged = last.filter(|last| !self.section_differs(&name, last));
            let kept = unchanged.and_then(|last| last.sections.get(&name)).map(|section| section.generation);
            self.sections.entry(name).or_default().generation = kept.unwrap_or(generation);
        }
    }

    /// Records the store's revision, unless the pods, volumes and files are as in `last`. The agent presents it at its next hello,
    /// which shows whether the store has lost that change. Call it before [`Self::number`].
    pub fn note_revision(&mut self, revision: u64, last: Option<&Self>) {
        let differs =
            |last: &Self| self.pods != last.pods || [VOLUMES, FILES].iter().any(|name| self.section_differs(name, last));
        if last.is_none_or(differs) {
            self.sections.entry(REVISION.to_owned()).or_default().desired = revision.into();
        }
    }

    /// Returns the revision that [`Self::note_revision`] has recorded, or 0.
    pub fn revision(&self) -> u64 {
        self.section_value(REVISION).and_then(Value::as_u64).unwrap_or(0)
    }

    /// Copies all generations and the revision from `last`, so that the two assignments are equal unless their content differs.
    pub fn copy_generations(&mut self, last: &Self) {
        self.generation = last.generation;
        match last.sections.get(REVISION) {
            Some(section) => self.sections.insert(REVISION.to_owned(), section.clone()),
            None => self.sections.remove(REVISION),
        };
        for name in self.section_names() {
            let generation = last.section_generation(&name);
            self.sections.entry(name).or_default().generation = generation;
        }
    }

    /// Returns a section's generation. An older manager does not number sections, and each then has the assignment's generation.
    pub fn section_generation(&self, name: &str) -> u64 {
        self.sections.get(name).map_or(self.generation, |section| section.generation)
    }

    /// Returns the desired value of a section that has no field of its own, or `None` if the assignment has none.
    pub fn section_value(&self, name: &str) -> Option<&Value> {
        self.sections.get(name).map(|section| &section.desired).filter(|value| !value.is_null())
    }

    /// Returns the names of the volumes that have a database's lease.
    pub fn database_volumes(&self) -> impl Iterator<Item = &String> {
        self.section_value(database_lease::SECTION).and_then(Value::as_object).into_iter().flat_map(serde_json::Map::keys)
    }

    /// Returns the lease of the database whose data is in this volume.
    pub fn database_lease(&self, volume: &str) -> Option<DatabaseLease> {
        DatabaseLease::deserialize(self.section_value(database_lease::SECTION)?.get(volume)?).ok()
    }

    /// Returns the entry that has a volume's write lease: that of its database, or else its own.
    pub fn leased_volume(&self, name: &str) -> Option<AssignedVolume> {
        self.database_lease(name).map(|lease| lease.volume).or_else(|| self.volumes.get(name).cloned())
    }

    /// Whether a section's part differs between this assignment and `other`. Generations are not compared.
    pub fn section_differs(&self, name: &str, other: &Self) -> bool {
        match name {
            NETWORKS => {
                self.network != other.network
                    || self.networks != other.networks
                    || self.routes != other.routes
                    || self.names.redirects != other.names.redirects
                    || self.allow_lists().ne(other.allow_lists())
            }
            NAMES => self.names != other.names || self.network != other.network,
            FILES => self.given != other.given || self.keyring != other.keyring,
            VOLUMES => self.volumes != other.volumes || self.section_differs(database_lease::SECTION, other),
            SHARES => self.shared != other.shared,
            IMAGES => self.image_digests() != other.image_digests(),
            _ => self.section_value(name) != other.section_value(name),
        }
    }

    fn section_names(&self) -> BTreeSet<String> {
        self.sections.keys().cloned().chain(BUILT_IN.map(str::to_owned)).collect()
    }

    /// Returns the addresses and the allow list of each pod that has such a list.
    fn allow_lists(&self) -> impl Iterator<Item = (Ipv4Addr, &[Lease], &[Ipv4Net])> {
        let pods = self.pods_with(|template| !template.allow.is_empty());
        pods.map(|(_, pod, template)| (pod.address, pod.leases.as_slice(), template.allow.as_slice()))
    }

    fn image_digests(&self) -> BTreeSet<&str> {
        let containers = self.templates.values().flat_map(|template| &template.containers);
        containers.flat_map(|container| container.images()).filter_map(|image| image.digest.as_deref()).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;
    use std::sync::Arc;

    /// Returns an assignment as a manager that does not number sections writes it.
    fn unnumbered() -> Assignment {
        let network = json!({
            "number": 1, "underlay": "192.0.2.1", "subnet": "10.70.1.0/24", "range": "10.70.0.0/16", "vni": 7,
            "domain": "internal", "peers": [],
        });
        let assignment = json!({
            "generation": 3, "server": "s1", "network": network, "pods": {}, "templates": {}, "names": {"names": {}},
            "routes": [],
        });
        crate::json::from_value(assignment).unwrap()
    }

    fn numbered(generation: u64, last: Option<&Assignment>, change: impl FnOnce(&mut Assignment)) -> Assignment {
        let mut assignment = unnumbered();
        change(&mut assignment);
        assignment.number(generation, last);
        assignment
    }

    fn add_quota(assignment: &mut Assignment) {
        assignment.sections.entry("quota".to_owned()).or_default().desired = json!(5);
    }

    #[test]
    fn an_assignment_without_sections_is_read_and_written_as_before() {
        let assignment = unnumbered();
        assert_eq!(BUILT_IN.map(|name| assignment.section_generation(name)), [3; 6]);
        assert_eq!(crate::json::to_value(&assignment).unwrap().get("sections"), None);
    }

    #[test]
    fn only_a_section_whose_part_changed_gets_the_new_generation() {
        let first = numbered(10, None, add_quota);
        assert!(first.sections.len() == 7 && first.sections.values().all(|section| section.generation == 10));
        let second = numbered(11, Some(&first), |assignment| {
            add_quota(assignment);
            Arc::make_mut(&mut assignment.names).names.insert("web".to_owned(), Vec::new());
        });
        let changed = second.sections.iter().filter(|(_, section)| section.generation == 11);
        assert_eq!(changed.map(|(name, _)| name.as_str()).collect::<Vec<_>>(), [NAMES]);
        assert_eq!((second.generation, second.section_generation("quota")), (11, 10));
    }

    #[test]
    fn copied_generations_leave_only_differences_of_content() {
        let last = numbered(11, Some(&numbered(10, None, |_| ())), add_quota);
        let mut fresh = unnumbered();
        fresh.copy_generations(&last);
        assert_ne!(fresh, last, "a section was removed");
        add_quota(&mut fresh);
        fresh.copy_generations(&last);
        assert_eq!(fresh, last);
    }
}
