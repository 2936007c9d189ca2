//! The parts of resources that servers need: the list of kinds, secrets, certificates, shares and pools.

pub mod https;
pub mod pool;
mod secret;
pub mod share;

pub use crate::resource_kind::Kind;
pub use pool::Pool;
pub use secret::Secret;
pub use share::Share;

use crate::{
    collections::CollectMap as _,
    primitives::quantity::Bytes,
    spec::{ImageRef, PublishedPort},
};
use std::collections::BTreeMap;

/// A function that encrypts a value for the store.
pub type Seal<'a> = &'a dyn Fn(&[u8]) -> String;

/// The behaviour that all resource specs share. These methods depend only on the spec itself. Logic that involves other objects
/// is in the `plan` crate.
pub trait Resource: Clone {
    /// Returns all validation errors, one message each.
    fn validate(&self) -> Vec<String> {
        Vec::new()
    }

    /// Returns the spec's secrets, each under a key that is stable across versions of the spec.
    fn secrets(&mut self) -> Vec<(String, &mut Secret)> {
        Vec::new()
    }

    /// Returns the spec with its secrets encrypted, ready to be stored.
    #[must_use]
    fn sealed(mut self, seal: Seal<'_>) -> Self {
        self.secrets().into_iter().for_each(|(_, secret)| *secret = secret.clone().sealed(seal));
        self
    }

    /// Returns a copy without secrets, which is safe to show to users.
    #[must_use]
    fn redacted(&self) -> Self {
        let mut shown = self.clone();
        shown.secrets().into_iter().for_each(|(_, secret)| *secret = Secret::default());
        shown
    }

    /// Copies each secret that this spec omits from `before`, the previous version of the spec.
    #[must_use]
    fn inherit_secrets(mut self, before: &Self) -> Self {
        let mut before = before.clone();
        let known: BTreeMap<_, _> = before.secrets().into_iter().collect_map();
        for (key, secret) in self.secrets().into_iter().filter(|(_, secret)| secret.sealed.is_none()) {
            secret.sealed = known.get(&key).and_then(|known| known.sealed.clone());
        }
        self
    }

    /// Returns the published ports, if `roost publish` can change them.
    fn ports(&mut self) -> Option<&mut Vec<PublishedPort>> {
        None
    }

    /// Returns the images that the resource uses. The manager fills in their digests.
    fn images(&mut self) -> Vec<&mut ImageRef> {
        Vec::new()
    }

    /// Returns the size of the resource's content, for kinds where that is meaningful.
    fn size(&self) -> Option<Bytes> {
        None
    }
}
