//! A store that counts and times its commits for the manager's metrics.

use service::monitoring::metrics::Meters;
use std::sync::Arc;
use store::{BoxFuture, Commit, Entry, Result, Revision, Store, StoreError, Watch};

/// Wraps a store so that its commits are recorded in `meters`.
pub fn instrument(store: Arc<dyn Store>, meters: &Arc<Meters>) -> Arc<dyn Store> {
    Arc::new(Metered { store, meters: Arc::clone(meters) })
}

struct Metered {
    store: Arc<dyn Store>,
    meters: Arc<Meters>,
}

impl Store for Metered {
    fn read(&self, prefix: &str) -> BoxFuture<'_, Result<(Revision, Vec<Entry>)>> {
        self.store.read(prefix)
    }

    fn get(&self, key: &str) -> BoxFuture<'_, Result<Option<Entry>>> {
        self.store.get(key)
    }

    fn watch(&self, prefix: &str, from: Revision) -> BoxFuture<'_, Result<Watch>> {
        self.store.watch(prefix, from)
    }

    fn commit(&self, commit: Commit) -> BoxFuture<'_, Result<Revision>> {
        Box::pin(async {
            let begun = base::env::instant();
            let done = self.store.commit(commit).await;
            let result = match &done {
                Ok(_) => "ok",
                Err(StoreError::Refused { .. }) => "conflict",
                Err(_) => "error",
            };
            self.meters.record_commit(result, begun.elapsed());
            done
        })
    }
}
