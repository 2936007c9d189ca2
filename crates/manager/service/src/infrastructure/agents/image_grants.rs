//! The images that workers may fetch: those of their instances, and those of the work that this manager has asked of them.

use api::{ClusterState, Name};
use base::sync::IgnorePoison as _;
use std::{
    collections::BTreeSet,
    sync::{Arc, Mutex, Weak},
};

/// Permits a server to fetch images until it is dropped.
pub struct ImageGrant {
    server: Name,
    digests: BTreeSet<String>,
}

/// The grants of the builds and backups in progress. They are not stored, because that work ends with the manager.
#[derive(Default)]
pub struct ImageGrants(Mutex<Vec<Weak<ImageGrant>>>);

impl ImageGrants {
    pub fn grant(&self, server: &Name, digests: BTreeSet<String>) -> Arc<ImageGrant> {
        let grant = Arc::new(ImageGrant { server: server.clone(), digests });
        let mut all = self.0.lock().ignore_poison();
        all.retain(|known| known.strong_count() > 0);
        all.push(Arc::downgrade(&grant));
        grant
    }

    /// Returns the digests of all images that a worker may fetch now.
    pub fn allowed(&self, state: &ClusterState, worker: &Name) -> BTreeSet<String> {
        let mut digests = admit::worker::needed_images(state, worker);
        let all = self.0.lock().ignore_poison();
        for grant in all.iter().filter_map(Weak::upgrade).filter(|grant| grant.server == *worker) {
            digests.extend(grant.digests.iter().cloned());
        }
        digests
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_grant_is_for_one_server_and_ends_with_its_work() {
        let (grants, state) = (ImageGrants::default(), ClusterState::default());
        let count = |server: &str| grants.allowed(&state, &server.parse().unwrap()).len();
        let grant = grants.grant(&"s2".parse().unwrap(), ["sha256:00".to_owned()].into());
        assert_eq!((count("s2"), count("s3")), (1, 0));
        drop(grant);
        assert_eq!(count("s2"), 0);
    }
}
