//! Serialises the work on each repository, because restic fails on a lock instead of waiting for it.

use base::sync::IgnorePoison as _;
use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex},
};
use tokio::sync::OwnedMutexGuard;

/// The locks of the repositories that are in use, by location.
#[derive(Default)]
pub struct Repositories(Mutex<BTreeMap<String, Arc<tokio::sync::Mutex<()>>>>);

impl Repositories {
    /// Waits until a repository is free, and locks it. Callers are served in the order of their arrival.
    pub async fn lock(&self, location: &str) -> OwnedMutexGuard<()> {
        self.lock_of(location).lock_owned().await
    }

    fn lock_of(&self, location: &str) -> Arc<tokio::sync::Mutex<()>> {
        let mut all = self.0.lock().ignore_poison();
        all.retain(|_, lock| Arc::strong_count(lock) > 1);
        Arc::clone(all.entry(location.trim_end_matches('/').to_owned()).or_default())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures_util::FutureExt as _;

    #[tokio::test]
    async fn a_repository_has_one_user_at_a_time() {
        let all = Repositories::default();
        let first = all.lock("/srv/a").await;
        assert!(all.lock("/srv/a/").now_or_never().is_none());
        assert!(all.lock("/srv/b").now_or_never().is_some());
        drop(first);
        assert!(all.lock("/srv/a/").now_or_never().is_some());
    }
}
