//! Passes a client's stream from the request that starts an operation to the step that uses it.
//!
//! A stream cannot be stored. The operation stores a key instead, which a later manager does not find.

use base::sync::IgnorePoison as _;
use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex},
};

/// The values that wait for their steps, by key. Cheap to clone.
pub struct Handover<T>(Arc<Mutex<BTreeMap<String, T>>>);

impl<T> Default for Handover<T> {
    fn default() -> Self {
        Self(Arc::default())
    }
}

impl<T> Clone for Handover<T> {
    fn clone(&self) -> Self {
        Self(Arc::clone(&self.0))
    }
}

impl<T> Handover<T> {
    /// Keeps a value until it is taken or the returned offer is dropped.
    pub fn offer(&self, value: T) -> Offer<T> {
        let key = hex::encode(base::env::random_bytes::<12>());
        self.0.lock().ignore_poison().insert(key.clone(), value);
        Offer { key, from: self.clone() }
    }

    /// Removes and returns the value with this key.
    pub fn take(&self, key: &str) -> Option<T> {
        self.0.lock().ignore_poison().remove(key)
    }
}

/// A request's claim on a waiting value. Dropping it drops the value, unless a step has taken it.
pub struct Offer<T> {
    pub key: String,
    from: Handover<T>,
}

impl<T> Drop for Offer<T> {
    fn drop(&mut self) {
        drop(self.from.take(&self.key));
    }
}
