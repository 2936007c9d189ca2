//! Builds the next version of a resource's record, for the API, the reconcilers and restores.

pub mod promotion;

use crate::{Control, admit, clock, http::write::Decision, keyring, state_cache::CachedState};
use api::{
    ClusterState, Error, Name, Timestamp,
    cluster::store_key,
    resource::{Kind, Record, Spec},
    spec::validate,
};

/// Fills in the digests of a resource's images. An image that the stored resource already had keeps its digest even if its tag
/// has moved, because only an upgrade changes an image.
pub fn with_digests(state: &ClusterState, mut spec: Spec, before: Option<&Record>) -> api::Result<Spec> {
    let mut before = before.map(|before| before.spec.clone());
    let known: Vec<_> = before.iter_mut().flat_map(Spec::images).collect();
    for image in spec.images().into_iter().filter(|image| !known.contains(image)) {
        // The rollback of an upgrade names its old image by digest.
        if !image.digest.as_ref().is_some_and(|digest| state.reports.values().any(|report| report.images.contains(digest))) {
            image.digest = Some(admit::image::find(state, &image.name)?.digest.clone());
        }
    }
    Ok(spec)
}

/// Runs admission on a record, and returns the record as it is to be stored.
pub fn admit_record(control: &Control, state: &ClusterState, record: Record) -> api::Result<Record> {
    let before = state.records.get(record.spec.kind(), &record.name).map(AsRef::as_ref);
    let record = crate::database::with_certificate(control, state, record)?;
    let mut fresh = admit::secret_values::check(plan::admit_record(state, record, before)?, before, &control.secrets)?;
    // A version whose encryption key was abandoned cannot be restored.
    fresh.history.retain_mut(|old| old.sealed_values().iter().all(|value| control.secrets.open(value).is_ok()));
    admit::resource::check_total_size(state, &fresh)?;
    admit::resource::check(state, &fresh, clock::now())?;
    Ok(fresh)
}

/// Returns the store writes that create or update the named resource with this spec.
pub fn upsert(control: &Control, cached: &CachedState, name: &Name, spec: Spec) -> api::Result<Decision> {
    let kind = spec.kind();
    validate::check(spec.validate())?;
    let before = cached.state.records.get(kind, name).map(AsRef::as_ref);
    let spec = with_digests(&cached.state, keyring::encrypt_secrets(control, spec)?, before)?;
    let next = admit_record(control, &cached.state, next_version(before, name, spec, None)?)?;
    promotion::require_checked(&cached.state, &next, None)?;
    Decision::default().put(cached, store_key::for_resource(kind, name), &next)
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
            return Err(
                Error::conflict(format!("{word} {name} was changed meanwhile")).hint("look at it, and repeat the command")
            );
        }
        _ => {}
    }
    Ok(Record {
        name: name.clone(),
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
    let fits = |all: &[Record]| crate::store_codec::encode(&(all, next)).is_ok_and(|text| text.len() < store::MAX_VALUE / 8 * 7);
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
