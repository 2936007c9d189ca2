//! Keeps the metadata of sites in step with the records of their web servers, whichever request writes those.

use super::Transaction;
use api::{
    Result,
    collections::CollectMap as _,
    object::{ObjectKind, ObjectRef},
    resource::{Record, Site},
};
use std::collections::BTreeMap;

impl Transaction {
    /// Stages the metadata of the sites that differ between two versions of a record. The second has just been staged.
    pub(super) fn update_sites(&mut self, before: Option<&Record>, after: Option<&Record>) -> Result<()> {
        let mut old: BTreeMap<ObjectRef, &Site> = before.into_iter().flat_map(Record::site_objects).collect_map();
        for (object, site) in after.into_iter().flat_map(Record::site_objects) {
            if old.remove(&object) != Some(site) {
                self.update_site(&object)?;
            }
        }
        old.keys().try_for_each(|object| self.update_site(object))
    }

    fn update_site(&mut self, site: &ObjectRef) -> Result<()> {
        let entries = self.staged.state.site_entries(&site.name);
        let (exists, is_listed) = (!entries.is_empty(), entries.iter().any(|(_, entry)| entry.owner.is_some()));
        self.update_metadata(site, exists)?;
        if !exists || is_listed {
            return Ok(());
        }
        // A host name that has left its stack's web server may remain on another one.
        self.edit_metadata(site, |own| own.owner = own.owner.take().filter(|owner| owner.kind != ObjectKind::Stack))
    }
}
