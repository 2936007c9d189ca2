//! A stand-in for the daemons of shares and pools. It accepts every directory and mounts nothing, so shares and pools can be
//! created and deleted, but not used.

use api::{
    Name,
    resource::share::Export,
    volume::shared_storage::{AssignedSource, Check, SourceReport, Survey},
};
use base::sync::IgnorePoison as _;
use std::{
    collections::{BTreeMap, BTreeSet},
    io,
    sync::Mutex,
};

/// The reports of the shares and pools that are assigned to one server.
#[derive(Default)]
pub struct UnmountedStorage(Mutex<BTreeMap<Name, SourceReport>>);

impl driver::shared_storage::SharedStorage for UnmountedStorage {
    fn check(&self, _: &Check) -> api::Result<Export> {
        Ok(Export::default())
    }

    fn survey(&self, pool: &Name) -> api::Result<Survey> {
        let changed = self.0.lock().ignore_poison().get(pool).map(|report| report.changed).unwrap_or_default();
        Ok(Survey { changed, ..Survey::default() })
    }

    fn assign(&self, _: &Name, sources: &BTreeMap<Name, AssignedSource>) {
        let report = |source: &AssignedSource| SourceReport { changed: source.changed, ..SourceReport::default() };
        *self.0.lock().ignore_poison() = sources.iter().map(|(name, source)| (name.clone(), report(source))).collect();
    }

    fn present(&self) -> BTreeSet<Name> {
        BTreeSet::new()
    }

    fn ensure(&self, name: &Name, _: bool) -> Option<SourceReport> {
        self.0.lock().ignore_poison().get(name).cloned()
    }

    fn remove(&self, _: &Name) -> io::Result<()> {
        Ok(())
    }

    fn predates_mount(&self, _: &Name, _: u32) -> bool {
        false
    }
}
