//! Removes the sites that a project has on shared web servers.

use crate::records;
use api::{
    Result,
    cluster::event::EventReason,
    object::ObjectRef,
    project::ProjectId,
    resource::{Kind, Spec},
};
use cluster::Transaction;

/// Stages the removal of all sites of a project from the web servers of the default project.
pub fn stage_removal(txn: &mut Transaction, project: ProjectId) -> Result<()> {
    let state = txn.state();
    for record in admit::sites::shared_with(&state, project) {
        let Spec::Webserver(stored) = &record.spec else { continue };
        let mut next = stored.clone();
        next.sites.retain(|_, site| site.project != project);
        if next.sites.len() < stored.sites.len() {
            txn.event(ObjectRef::new(Kind::Webserver, &record.name), EventReason::Changed, "the sites of a project were removed");
            txn.put(&records::next_version(Some(record.as_ref()), &record.name, next.into(), None)?)?;
        }
    }
    Ok(())
}
