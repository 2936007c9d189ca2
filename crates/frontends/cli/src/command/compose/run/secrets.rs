//! Keeps the secrets of a run from reaching the services that the run does not apply.

use super::with_suffix;
use crate::{command::compose::up::Change, stack_client};
use api::{
    Name, Result,
    object::{ObjectKind, ObjectRef},
    resource::Kind,
    spec::Source,
    stack::{Action, StackRequest},
};
use compose::translate::references;
use sha2::{Digest as _, Sha256};
use std::collections::BTreeSet;
use wire::client::Client;

/// Renames each secret that has another value than the one that such a service uses. The next `up` removes it.
pub async fn separate(client: &Client, change: &mut Change) -> Result<()> {
    let others = change.deployed.jobs.iter().filter(|job| change.applied().all(|own| own.name != job.spec.name));
    let used = others.flat_map(|job| references(&job.spec.template));
    let shared: BTreeSet<ObjectRef> = used.filter(|object| object.kind == ObjectKind::Other(Kind::Secret)).collect();
    let translation = &mut change.loaded.translation;
    let objects: Vec<_> = translation.resources.iter().filter(|object| shared.contains(&object.reference())).cloned().collect();
    if objects.is_empty() {
        return Ok(());
    }
    let keep =
        change.deployed.objects.iter().filter(|kept| objects.iter().all(|own| own.reference() != **kept)).cloned().collect();
    let plan =
        stack_client::preview(client, &translation.stack, StackRequest { objects, keep, ..StackRequest::default() }).await?;
    for object in &mut translation.resources {
        if plan.changes.iter().any(|one| one.action == Action::Change && one.object.path() == object.reference().path()) {
            let old = Name::parse("secret", &object.name)?;
            let new = with_suffix(&old, &format!("-run-{}", &hex::encode(Sha256::digest(&object.name))[..8]))?;
            let containers = translation.jobs.iter_mut().flat_map(|job| &mut job.definition.template.containers);
            for file in
                containers.flat_map(|one| &mut one.files).filter(|file| matches!(&file.from, Source::Secret(own) if *own == old))
            {
                file.from = Source::Secret(new.clone());
            }
            object.name = new.to_string();
        }
    }
    Ok(())
}
