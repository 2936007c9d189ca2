//! Builds the next version of a resource's record, for the API, the reconcilers and restores.

mod db_certificate;
pub mod defaults;
pub mod promotion;

use admit::references::no_resource;
use api::{
    ClusterState, Error, Name, Timestamp,
    project::ProjectId,
    resource::{Db, Kind, Record, Spec},
    spec::validate,
};
use cluster::{Cluster, Transaction, clock, keyring};
use std::sync::Arc;

/// Finds a stored or built-in resource by kind and name.
pub fn find(state: &ClusterState, kind: Kind, name: &Name) -> api::Result<Arc<Record>> {
    let builtin = || plan::builtin(state, kind).filter(|record| record.name == *name).map(Arc::new);
    state.records.get(kind, name).cloned().or_else(builtin).ok_or_else(|| no_resource(state, kind, name))
}

/// Returns the record's database spec, or `None` for another kind of resource.
pub fn db_spec(record: &Record) -> Option<&Db> {
    if let Spec::Db(db) = &record.spec { Some(db) } else { None }
}

/// Returns the spec of the database instance with this name.
pub fn stored_db<'a>(state: &'a ClusterState, name: &Name) -> Option<&'a Db> {
    db_spec(state.records.get(Kind::Db, name)?)
}

/// Whether the project of a stored name has an image with this digest.
pub(crate) fn has_digest(state: &ClusterState, stored: &str, digest: &str) -> bool {
    state.visible_images(ProjectId::of(stored)).any(|image| image.digest == digest)
}

/// Fills in the digests of a resource's images. An image that the stored resource already had keeps its digest even if its tag
/// has moved, because only an upgrade changes an image.
pub fn with_digests(state: &ClusterState, mut spec: Spec, before: Option<&Record>) -> api::Result<Spec> {
    let mut before = before.map(|before| before.spec.clone());
    let known: Vec<_> = before.iter_mut().flat_map(Spec::images).collect();
    for image in spec.images().into_iter().filter(|image| !known.contains(image)) {
        // The rollback of an upgrade names its old image by digest.
        let is_usable = |digest: &String| {
            // That a server has an image does not entitle every project to it.
            admit::image::may_pin(state, image) && state.reports.values().any(|report| report.images.contains(digest))
        };
        if !image.digest.as_ref().is_some_and(is_usable) {
            image.digest = Some(admit::image::find(state, &image.name)?.digest.clone());
        }
    }
    Ok(spec)
}

/// Runs admission on a record, including a trial placement of its own, and returns the record as it is to be stored.
pub fn admit_record(cluster: &Cluster, state: &ClusterState, record: Record) -> api::Result<Record> {
    let fresh = admit_content(cluster, state, record)?;
    admit::resource::check(state, &fresh, clock::now())?;
    Ok(fresh)
}

/// Runs the part of admission that does not concern the containers, jobs and ports of the resource.
pub(crate) fn admit_content(cluster: &Cluster, state: &ClusterState, record: Record) -> api::Result<Record> {
    let before = state.records.get(record.spec.kind(), &record.name).map(AsRef::as_ref);
    let mut record = plan::admit_record(state, db_certificate::with_certificate(cluster, state, record)?, before)?;
    if let Spec::Autoscaler(rule) = &mut record.spec {
        *rule = plan::autoscale::admit(state, &record.name, rule.clone())?;
    }
    let mut fresh = admit::secret_values::check(record, before, cluster.keys())?;
    admit::https::check_expiry(state, &fresh.spec, before.map(|before| &before.spec), clock::now())?;
    // A version whose encryption key was abandoned cannot be restored.
    fresh.history.retain_mut(|old| old.sealed_values().iter().all(|value| cluster.keys().open(value).is_ok()));
    admit::resource::check_total_size(state, &fresh)?;
    Ok(fresh)
}

/// Returns the admitted record that creates or updates the named resource with this spec.
pub fn upserted(cluster: &Cluster, state: &ClusterState, name: &Name, spec: Spec) -> api::Result<Record> {
    validate::check(spec.validate())?;
    let before = state.records.get(spec.kind(), name).map(AsRef::as_ref);
    let spec = with_digests(state, keyring::encrypt_secrets(cluster, spec)?, before)?;
    let next = admit_record(cluster, state, next_version(before, name, spec, None)?)?;
    promotion::require_checked(state, &next, None)?;
    Ok(next)
}

/// Stages the creation or update of the named resource with this spec. Stages nothing if it fails, so the caller may try another
/// spec.
pub fn stage_upsert(txn: &mut Transaction, cluster: &Cluster, name: &Name, spec: Spec) -> api::Result<()> {
    admit::resource_rights::check(&txn.state(), txn.actor(), name, &spec)?;
    let next = upserted(cluster, &txn.state(), name, spec)?;
    txn.put(&next)
}

/// Checks that the actor may delete a resource, that it is not built in, and that nothing uses it.
pub fn check_removable(state: &ClusterState, actor: &admit::Actor, record: &Record) -> api::Result<()> {
    let (kind, name, word) = (record.spec.kind(), &record.name, record.spec.kind().as_str());
    admit::resource_rights::check_removal(state, actor, record)?;
    if state.records.get(kind, name).is_none() {
        return Err(Error::usage(format!("{word} {name} comes with the cluster, and stays as long as it")));
    }
    let Some(user) = plan::resource_users(state, kind, name).into_iter().next() else { return Ok(()) };
    Err(Error::conflict(format!("{word} {name} is used by {user}")).hint(format!("see: {}", kind.command("show", name))))
}

/// Builds the next version of a record. Fails if `generation` is set and does not match the stored one.
pub fn next_version(before: Option<&Record>, name: &Name, spec: Spec, generation: Option<u64>) -> api::Result<Record> {
    let (word, now) = (spec.kind().as_str(), clock::now());
    let version = before.map_or(0, |before| before.generation);
    match generation {
        Some(0) if version > 0 => {
            return Err(Error::conflict(format!("there is {} {name} already", spec.kind().with_article()))
                .hint(format!("see: {}", spec.kind().command("show", name))));
        }
        Some(asked) if asked != version => {
            return Err(Error::conflict(format!("{word} {name} was changed meanwhile"))
                .with_reason(api::Reason::Outdated)
                .hint("check its current state, and repeat the command"));
        }
        _ => {}
    }
    let has_other_image = |before: &Record| before.spec.proxy_image() != spec.proxy_image();
    Ok(Record {
        name: name.clone(),
        image_changed: before.and_then(|before| if has_other_image(before) { Some(now) } else { before.image_changed }),
        history: before.map(|before| history(before, &spec)).unwrap_or_default(),
        generation: version + 1,
        created: before.map_or(now, |before| before.created),
        // Each version gets a distinct timestamp, because agents use it to tell versions apart.
        changed: before.map_or(now, |before| now.max(Timestamp(before.changed.0 + 1))),
        spec: match before {
            Some(before) => spec.inherit_secrets(&before.spec),
            None => spec,
        },
    })
}

/// The maximum number of earlier versions retained for a config or secret.
const HISTORY_MAX: usize = 4;

/// Returns the earlier versions to store with `next`. Drops the oldest if the record would be too large for the store.
fn history(before: &Record, next: &Spec) -> Vec<Record> {
    if !Kind::VERSIONED.contains(&next.kind()) {
        return Vec::new();
    }
    let mut all: Vec<_> = before.history.iter().cloned().chain([before.without_history()]).collect();
    let fits = |all: &[Record]| cluster::codec::encode(&(all, next)).is_ok_and(|text| text.len() < cluster::MAX_VALUE / 8 * 7);
    while all.len() > HISTORY_MAX || !all.is_empty() && !fits(&all) {
        all.remove(0);
    }
    all
}

#[cfg(test)]
mod tests {
    use super::*;
    use api::resource::Config;

    #[test]
    fn an_update_requires_the_expected_generation() {
        let name = Name::parse("config", "nginx").unwrap();
        let spec = Spec::from(Config { text: "a".into() });
        let next = |before: Option<&Record>, generation| next_version(before, &name, spec.clone(), generation);
        let first = next(None, Some(0)).unwrap();
        assert_eq!((first.generation, first.created), (1, first.changed));
        let second = next(Some(&first), None).unwrap();
        assert_eq!((second.generation, second.created), (2, first.created));
        assert!(second.changed > first.changed);
        assert_eq!(next(Some(&first), Some(0)).unwrap_err().kind, api::Kind::Conflict);
        assert_eq!(next(Some(&second), Some(1)).unwrap_err().kind, api::Kind::Conflict);
        assert_eq!(next(None, Some(3)).unwrap_err().kind, api::Kind::Conflict);
        assert!(next(Some(&second), Some(2)).is_ok());
    }
}
