//! Lists the earlier versions of configs and secrets, and restores one as a new version.

use super::{ResourceId, Resources};
use crate::{
    managed::databases::rotation::check_restored_secret,
    state::records::{find, next_version},
};
use admit::Actor;
use api::{Error, Result, cluster::event::EventReason, resource::Record, view::ChangeSummary};

impl Resources {
    /// Returns the retained versions of a config or secret, oldest first and without secret values.
    pub fn versions(&self, id: &ResourceId) -> Result<Vec<Record>> {
        let record = find(&self.cluster.state(), id.kind, &id.name)?;
        Ok(record.history.iter().chain([&*record]).map(Record::redacted).collect())
    }

    /// Stores an earlier version of a config or secret as its next one. The default is the version before the current one.
    pub async fn rollback(&self, actor: &Actor, id: &ResourceId, version: Option<u64>, dry_run: bool) -> Result<ChangeSummary> {
        let (word, name) = (id.kind.as_str(), &id.name);
        let changed = self.cluster.transact(actor, dry_run, |txn| {
            let state = txn.state();
            let now = find(&state, id.kind, name)?;
            admit::manifests::check_not_owned(&state, &id.object())?;
            if version == Some(now.generation) {
                txn.note(format!("{word} {name} is at version {} already", now.generation));
                return Ok(());
            }
            let mut earlier = find_earlier_version(&now, version)?.clone();
            earlier.sealed_values().iter().try_for_each(|value| self.cluster.keys().open(value).map(drop))?;
            check_restored_secret(&state, self.cluster.keys(), &now, &earlier)?;
            let next = next_version(Some(&now), name, earlier.spec, None)?;
            admit::resource::check_total_size(&state, &next)?;
            txn.note(format!("restore version {} of {word} {name} as version {}", earlier.generation, next.generation));
            txn.event(id.object(), EventReason::RolledBack, "rolled back");
            txn.put(&next)
        });
        changed.await
    }
}

fn find_earlier_version(record: &Record, version: Option<u64>) -> Result<&Record> {
    record.history.iter().rfind(|old| version.is_none_or(|version| old.generation == version)).ok_or_else(|| {
        let (kind, name) = (record.spec.kind(), &record.name);
        let which = version.map_or_else(|| "earlier version".to_owned(), |version| format!("version {version}"));
        Error::not_found(format!("{} {name} has no {which}", kind.as_str()))
            .hint(format!("see: {}", kind.command("history", name)))
    })
}
