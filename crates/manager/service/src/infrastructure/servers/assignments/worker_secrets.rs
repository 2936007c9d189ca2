//! Re-encrypts the secrets in a worker's assignment with a key that only that worker gets.

use api::assignment::{Assignment, ProjectedText};
use std::{collections::BTreeMap, sync::Arc};
use wire::encryption::Keys;

/// The secrets of a worker's last assignment, so that only changed ones are encrypted again.
#[derive(Default)]
pub(super) struct WorkerSecrets {
    key_ids: Vec<String>,
    /// The worker's ciphertexts by the stored ones.
    texts: BTreeMap<Arc<str>, Arc<str>>,
}

impl WorkerSecrets {
    /// Replaces an assignment's keys and secrets. A value that the manager cannot read stays as it is, and is unreadable for the
    /// worker too.
    pub(super) fn reseal(&mut self, assignment: &mut Assignment, keys: &Keys, fingerprint: &str) {
        let own = keys.for_worker(&assignment.keyring, fingerprint);
        assignment.keyring = own.ids();
        let last = std::mem::replace(self, Self { key_ids: own.ids(), texts: BTreeMap::new() });
        let Some(key) = own.newest() else { return };
        for content in assignment.given.values_mut() {
            let ProjectedText::Sealed(text) = &mut content.text else { continue };
            let known = last.texts.get(&**text).filter(|_| last.key_ids == self.key_ids).cloned();
            if let Some(resealed) = known.or_else(|| keys.reseal_with(text, &key).ok().map(Arc::from)) {
                self.texts.insert(std::mem::replace(text, Arc::clone(&resealed)), resealed);
            }
        }
    }
}
