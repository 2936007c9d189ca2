//! Deletes entries of the trash for good, with their definitions.

use super::{
    SYSTEM, Trash,
    entries::{self, Found},
    pool::check_rights,
};
use admit::{Actor, Verb};
use api::{
    Error, Name, Result,
    project::{ProjectId, ProjectScope},
    trash::{DefinitionKey, POLICY_KEY, TrashEmpty, TrashEntry, TrashKind},
    view::ChangeSummary,
};
use cluster::clock;
use plan::storage::trash;
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

/// The number of definitions that one commit deletes.
const BATCH_SIZE: usize = 500;

/// Fails if a server may have kept entries that a request covers.
fn check_complete(unreachable: &[Name]) -> Result<()> {
    let Some(server) = unreachable.first() else { return Ok(()) };
    Err(Error::unreachable(format!("server {server} does not answer, so it keeps its entries of the trash"))
        .detail("the entries on the servers that answer are deleted"))
}

fn describe(found: &Found) -> String {
    let TrashEntry { id, kind, name, deleted_project, .. } = found.view();
    if kind == TrashKind::Pool {
        return format!("forget pool {name} ({id}): its files stay in its directories, but Roost can never use them again");
    }
    let of = deleted_project.map(|project| format!(" of the deleted project {project}")).unwrap_or_default();
    format!("delete {} {name}{of} ({id}) for good", kind.as_str())
}

impl Trash {
    /// Deletes entries of the caller's project.
    pub async fn empty(&self, actor: &Actor, request: &TrashEmpty, dry_run: bool) -> Result<ChangeSummary> {
        actor.may(Verb::Deploy)?;
        if request.all != request.entries.is_empty() {
            return Err(Error::usage("either name entries, or set all"));
        }
        let listing = self.entries(actor, ProjectScope::One(actor.scope.project())).await;
        request.entries.iter().try_for_each(|text| listing.named(text).map(drop))?;
        let (mut selected, others): (Vec<Found>, Vec<Found>) = listing.found.into_iter().partition(|found| {
            (request.all || request.entries.iter().any(|text| found.is_named(text)))
                && request.until.is_none_or(|until| found.entry.deleted <= until)
        });
        let refusals = Vec::from_iter(selected.iter().filter_map(|found| check_rights(actor, found).err()));
        if let Some(refusal) = refusals.first().filter(|_| !request.all) {
            return Err(refusal.clone());
        }
        selected.retain(|found| check_rights(actor, found).is_ok());
        let mut summary = Vec::from_iter(selected.iter().map(describe));
        let unchanged = summary.is_empty();
        summary.extend(refusals.into_iter().map(|refusal| refusal.message));
        if summary.is_empty() {
            summary.push("the trash is empty".to_owned());
        }
        if !dry_run {
            let has_only_ids =
                !request.all && request.entries.iter().all(|text| selected.iter().any(|one| one.entry.id == *text));
            // A container that has moved away and back has several entries with one definition, which goes with the last.
            let needed = BTreeSet::from_iter(others.iter().filter(|one| one.definition.server.is_some()).map(Found::key));
            selected.iter_mut().filter(|one| needed.contains(&one.key())).for_each(|one| one.definition = Arc::default());
            let own = self.clone();
            self.volumes.run_detached(async move { own.delete(&selected).await }).await?;
            check_complete(if has_only_ids { &[] } else { &listing.unreachable })?;
        }
        Ok(ChangeSummary { summary, unchanged, ..ChangeSummary::default() })
    }

    /// Deletes all entries and definitions of a project that is being deleted.
    pub(crate) async fn empty_project(&self, actor: &Actor, project: ProjectId) -> Result<()> {
        let mut listing = self.entries(actor, ProjectScope::One(project)).await;
        listing.found.retain(|found| !found.is_orphan);
        self.delete(&listing.found).await?;
        let state = self.cluster.state();
        let keys = Vec::from_iter(state.trash.iter().filter(|(_, one)| project.owns(&one.name)).map(|(key, _)| key.clone()));
        self.forget(&keys).await?;
        check_complete(&listing.unreachable)
    }

    pub(super) async fn delete(&self, selected: &[Found]) -> Result<()> {
        let mut by_server = BTreeMap::<&Name, Vec<&Found>>::new();
        for found in selected {
            if let Some(pool) = &found.definition.pool {
                // No server is asked, so the files of the parts stay.
                let ids = pool.entries.iter().chain([&found.entry.id]);
                self.forget(&Vec::from_iter(ids.map(|id| DefinitionKey::Entry(id).key()))).await?;
            } else {
                by_server.entry(&found.server).or_default().push(found);
            }
        }
        for (server, own) in by_server {
            let references = Vec::from_iter(own.iter().map(|found| found.reference()));
            let keys = Vec::from_iter(own.iter().filter(|found| found.definition.server.is_some()).map(|found| found.key()));
            self.call_agent::<()>(server, "delete", &references).await?;
            self.forget(&keys).await?;
        }
        Ok(())
    }

    async fn forget(&self, keys: &[String]) -> Result<()> {
        for batch in keys.chunks(BATCH_SIZE) {
            self.cluster.transact(&SYSTEM, false, |txn| batch.iter().try_for_each(|key| txn.delete(key))).await?;
        }
        Ok(())
    }

    /// Deletes the definitions that have expired, and the entries in shares and pools that are due.
    pub async fn expire(&self) -> Result<()> {
        let (state, now) = (self.cluster.state(), clock::now());
        if !trash::expired_definitions(&state, now).is_empty() || trash::settled_policy(&state) != *state.trash_policy {
            let pruned = self.cluster.transact(&SYSTEM, false, |txn| {
                let state = txn.state();
                trash::expired_definitions(&state, now).into_iter().take(BATCH_SIZE).try_for_each(|key| txn.delete(key))?;
                let policy = trash::settled_policy(&state);
                if policy == *state.trash_policy { Ok(()) } else { txn.put_at(POLICY_KEY, &policy) }
            });
            pruned.await?;
        }
        let (due, mut outcome): (BTreeSet<&str>, _) = (trash::expired_shared_entries(&state, now), Ok(()));
        let mut shared = entries::shared(&state);
        shared.retain(|found| due.contains(found.entry.id.as_str()));
        // One pool that is down must not keep the entries of the others.
        for found in shared.chunks(1) {
            outcome = self.delete(found).await.and(outcome);
        }
        outcome
    }
}
