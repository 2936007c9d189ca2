//! Restores deleted pools. Their entries are only in the store, and no server is asked to move or delete anything.

use super::{Trash, entries::Found};
use admit::{Actor, Verb};
use api::{Error, Result, trash::TrashRestore, view::ChangeSummary};

/// Fails if an entry is a pool, and the caller could neither have created nor deleted it.
pub(super) fn check_rights(actor: &Actor, found: &Found) -> Result<()> {
    if found.definition.pool.is_none() || actor.may(Verb::Administer).is_ok() {
        return Ok(());
    }
    Err(Error::not_allowed(format!("only an administrator may restore pool {} or delete its entry", found.entry.name)))
}

impl Trash {
    pub(super) async fn restore_pool(
        &self,
        actor: &Actor,
        found: &Found,
        request: &TrashRestore,
        dry_run: bool,
    ) -> Result<ChangeSummary> {
        check_rights(actor, found)?;
        if request.path.is_some() || request.name.as_ref().is_some_and(|name| *name != found.entry.name) {
            return Err(Error::usage("a pool is restored as a whole, under its name: leave out --as and --path"));
        }
        self.shared_storage.restore(actor, &found.entry.id, dry_run).await
    }
}
