//! Decides by how much the manager extends the leases of overloaded servers. The rules of leases are in [`api::volume::lease`].
//!
//! *Invariant:* no running lease has a longer extension than the store names under [`LEASE_EXTENSION`]. A new leader, which knows
//! none of its predecessor's grants, waits for that long.

use api::{
    Result, Span,
    cluster::store_key::LEASE_EXTENSION,
    volume::lease::{EXTENDED_MAX, limit_extension, with_margin},
};
use base::{
    env::boot_millis,
    supervise::{Scope, Signal},
    sync::IgnorePoison as _,
};
use cluster::{
    CachedState, Cluster, Write,
    codec::{decode, encode},
};
use std::{
    sync::{Arc, Mutex},
    time::Duration,
};
use tokio::time::{sleep, timeout};

/// How long the stored extension stays after the last request for one. It is longer than any extended lease with its margin.
const RETENTION: Span = Span::seconds(60);
/// The pause after a failed write.
const RETRY_PAUSE: Duration = Duration::from_secs(1);

/// The extensions that this leader may grant, and those that its predecessor may have granted. Cheap to clone.
#[derive(Clone, Default)]
pub struct LeaseExtensions {
    known: Arc<Mutex<Known>>,
    is_wanted: Signal,
}

/// Times are on the boot clock.
#[derive(Default)]
struct Known {
    /// When this leader started, and the stored extension at that time.
    inherited: (u64, Span),
    /// The extension that the store is certain to cover.
    covered: Span,
    /// The longest extension that was asked for since the key was last deleted, and the time of the last request.
    wanted: (Span, u64),
}

/// Whether every manager that could lead next honours the stored extension. One of another build may not know it.
fn is_honoured(cached: &CachedState) -> bool {
    let managers = cached.state.managers();
    let is_same = managers
        .windows(2)
        .all(|two| (&two[0].facts.version, &two[0].facts.commit) == (&two[1].facts.version, &two[1].facts.commit));
    is_same && !cached.upgrade.as_ref().is_some_and(|upgrade| upgrade.holds_format())
}

impl LeaseExtensions {
    /// Reads the predecessor's extension, and starts to keep the stored one up to date. Call it before any lease is judged.
    pub async fn start(&self, cluster: &Cluster, scope: &Scope) -> Result<()> {
        let (now, entry) = (boot_millis(), cluster.get(LEASE_EXTENSION).await?);
        let stored = entry.map(|entry| decode::<Span>(&entry.key, &entry.value)).transpose();
        let stored = stored.map_err(|error| api::Error::failed(error.to_string()))?.unwrap_or_default();
        *self.known.lock().ignore_poison() = Known { inherited: (now, stored), covered: stored, wanted: (stored, now) };
        scope.component("lease extensions", self.clone().keep_stored(cluster.clone()));
        Ok(())
    }

    /// Returns the part of a requested extension that may be granted now. It never waits: the rest is stored for a later renewal.
    pub fn allow(&self, cached: &CachedState, wanted: Span) -> Span {
        let wanted = wanted.min(EXTENDED_MAX);
        if wanted.0 == 0 || !is_honoured(cached) {
            return Span(0);
        }
        let mut known = self.known.lock().ignore_poison();
        known.wanted = (known.wanted.0.max(wanted), boot_millis());
        if wanted > known.covered {
            self.is_wanted.wake();
        }
        wanted.min(known.covered)
    }

    /// Returns how long a lease of this normal length may still run because an earlier leader has extended it.
    pub fn inherited_wait(&self, lease: Span) -> Option<Span> {
        let (started, extension) = self.known.lock().ignore_poison().inherited;
        let until = started + with_margin(Span(lease.0 + limit_extension(lease, extension).0)).0;
        Some(Span(until.saturating_sub(boot_millis()))).filter(|left| left.0 > 0 && extension.0 > 0)
    }

    /// Raises the stored extension when a longer one is wanted, and deletes it when none has been for a while. Only this task
    /// writes the key, so the writes cannot overtake each other.
    async fn keep_stored(self, cluster: Cluster) -> std::result::Result<(), String> {
        let mut wakes = self.is_wanted.listen();
        loop {
            let (covered, next) = {
                let mut known = self.known.lock().ignore_poison();
                let covered = known.covered;
                if boot_millis() >= known.wanted.1 + RETENTION.0 {
                    (known.covered, known.wanted.0) = (Span(0), Span(0));
                }
                (covered, known.wanted.0)
            };
            if next == covered {
                let _ = timeout(RETENTION.duration() / 4, wakes.changed()).await;
            } else if let Err(error) = store(&cluster, next).await {
                tracing::warn!(%error, "cannot store the extension of leases");
                sleep(RETRY_PAUSE).await;
            } else {
                self.known.lock().ignore_poison().covered = next;
            }
        }
    }
}

async fn store(cluster: &Cluster, extension: Span) -> Result<()> {
    let key = LEASE_EXTENSION.to_owned();
    let write = if extension.0 == 0 { Write::Delete { key } } else { Write::Put { key, value: encode(&extension)? } };
    cluster.write_bookkeeping(vec![write], None).await
}
