//! Finds the custom resources that have changed between two revisions, at the cost of the changes.

use api::resource::{Kind, Records};
use kubemap::status::{CustomObjects, Item};

/// The records and the version of the definition from which objects were last rendered.
pub struct CustomSource {
    pub(super) records: Records,
    pub(super) version: u64,
}

/// The difference between two lists of objects.
#[derive(Default)]
pub struct CustomChanges<'a> {
    pub written: Vec<Item<'a>>,
    pub deleted: Vec<String>,
}

impl CustomSource {
    /// Returns `None` if the definition has changed, which can affect every object.
    pub(super) fn changes<'a>(&self, objects: &CustomObjects<'a>, now: &'a Records) -> Option<CustomChanges<'a>> {
        let mut changes = (self.version == objects.version).then(CustomChanges::default)?;
        let (old, new) = (self.records.map(Kind::Manifest), now.map(Kind::Manifest));
        for key in api::primitives::diff::changed_keys(&old, &new) {
            let before = old.get(key).and_then(|record| objects.name_of(record));
            let after = now.get(Kind::Manifest, key).and_then(|record| objects.item(record));
            changes.deleted.extend(before.filter(|name| after.as_ref().is_none_or(|item| item.name != *name)).map(str::to_owned));
            changes.written.extend(after);
        }
        Some(changes)
    }
}
