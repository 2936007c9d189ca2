//! Refuses a store from before projects in which a name starts like a project's prefix. Such an object would belong to a project
//! that does not exist.

use api::{Error, Result, cluster::store_key, object::ObjectRef, project::ProjectId, spec::PodTemplate};
use serde::Deserialize;
use std::collections::BTreeSet;

/// The first format in which the prefixes are reserved.
pub const SINCE_FORMAT: u32 = 4;
/// The number of objects that the error names.
const MAX_LISTED: usize = 20;

#[derive(Deserialize)]
struct Workload {
    template: PodTemplate,
}

/// Checks all the keys and values of a store.
pub fn check<'a>(entries: impl Iterator<Item = (&'a str, &'a [u8])>) -> Result<()> {
    let (mut found, is_reserved) = (BTreeSet::new(), |name: &str| !ProjectId::of(name).is_default());
    for (key, value) in entries {
        let is_recent = key == store_key::FORMAT && serde_json::from_slice::<u32>(value).is_ok_and(|own| own >= SINCE_FORMAT);
        if is_recent || key.starts_with(store_key::PROJECTS) {
            return Ok(());
        }
        let Some(ObjectRef { kind, name, .. }) = ObjectRef::of_store_key(key) else { continue };
        if is_reserved(&name) {
            found.insert(format!("{kind} {name}"));
        }
        // A volume that a mount has created has no record.
        if let Ok(Workload { template }) = serde_json::from_slice(value) {
            let mounts = template.containers.iter().flat_map(|container| &container.mounts);
            found.extend(mounts.filter(|mount| is_reserved(&mount.source)).map(|mount| format!("volume {}", mount.source)));
        }
    }
    if found.is_empty() {
        return Ok(());
    }
    let listed = found.into_iter().take(MAX_LISTED).collect::<Vec<_>>().join(", ");
    Err(Error::conflict(format!(
        "names that start with 0p, six hex digits and -- are now reserved for projects: use the previous version of Roost to \
         rename or delete {listed}"
    )))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn accepts(entries: &[(&str, &str)]) -> bool {
        check(entries.iter().map(|entry| (entry.0, entry.1.as_bytes()))).is_ok()
    }

    #[test]
    fn only_a_prefix_from_before_projects_is_refused() {
        let mounting = r#"{"template": {"containers": [
            {"name": "main", "image": {"name": "web"}, "mounts": [{"source": "0p3fa91c--data", "target": "/data"}]}
        ]}}"#;
        for entry in [("image/0p3fa91c--web:1", "{}"), ("noun/secret/0p3fa91c--key", "{}"), ("job/web", mounting)] {
            assert!(!accepts(&[entry]) && !accepts(&[entry, ("format", "3")]), "{entry:?}");
            assert!(accepts(&[entry, ("format", "4")]) && accepts(&[entry, ("project/shop", "{}")]), "{entry:?}");
        }
        assert!(accepts(&[("job/0p3fa91c-web", "{}"), ("job/0p000000--web", "{}"), ("job/a0p3fa91c--web", "{}")]));
    }
}
