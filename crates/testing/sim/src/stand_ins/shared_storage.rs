//! A stand-in for the daemons of shares and pools. It mounts nothing, so shares and pools can be created, deleted and
//! restored, but not used.

use api::{
    Error, Name,
    resource::share::Export,
    volume::{
        Driver,
        shared_storage::{AssignedSource, Check, SourceReport, Survey},
    },
};
use base::sync::IgnorePoison as _;
use std::{
    collections::{BTreeMap, BTreeSet},
    io,
    sync::Mutex,
};

/// The shares and pools of one server.
#[derive(Default)]
pub struct UnmountedStorage {
    /// The reports of those that are assigned.
    reports: Mutex<BTreeMap<Name, SourceReport>>,
    /// The path and port of each part that has been claimed. A new pool is refused there, as in a directory with files.
    parts: Mutex<BTreeSet<(String, u16)>>,
}

impl driver::shared_storage::SharedStorage for UnmountedStorage {
    fn check(&self, check: &Check) -> api::Result<Export> {
        if let Check::Directory { driver, path, port, claim, pool, .. } = check
            && *driver != Driver::Nfs
        {
            let (mut parts, part) = (self.parts.lock().ignore_poison(), (path.clone(), *port));
            if pool.is_none() && parts.contains(&part) {
                return Err(Error::conflict(format!("{path} is not empty")));
            }
            parts.extend(claim.then_some(part));
        }
        Ok(Export::default())
    }

    fn survey(&self, pool: &Name) -> api::Result<Survey> {
        let changed = self.reports.lock().ignore_poison().get(pool).map(|report| report.changed).unwrap_or_default();
        Ok(Survey { changed, ..Survey::default() })
    }

    fn assign(&self, _: &Name, sources: &BTreeMap<Name, AssignedSource>) {
        let report = |source: &AssignedSource| SourceReport { changed: source.changed, ..SourceReport::default() };
        *self.reports.lock().ignore_poison() = sources.iter().map(|(name, source)| (name.clone(), report(source))).collect();
    }

    fn present(&self) -> BTreeSet<Name> {
        BTreeSet::new()
    }

    fn ensure(&self, name: &Name, _: bool) -> Option<SourceReport> {
        self.reports.lock().ignore_poison().get(name).cloned()
    }

    fn remove(&self, _: &Name) -> io::Result<()> {
        Ok(())
    }

    fn predates_mount(&self, _: &Name, _: u32) -> bool {
        false
    }
}
