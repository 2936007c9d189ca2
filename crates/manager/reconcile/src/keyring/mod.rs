//! Rotates the key that encrypts secrets, one durable step at a time. After each step, the key file can decrypt everything in the
//! store.
//!
//! Only this reconciler creates and deletes keys, so a cancelled API request cannot leave a key written to the file but not to
//! the store.

use admit::Actor;
use api::{
    Result,
    cluster::{
        event::EventReason,
        keyring::{Keyring, Request},
    },
};
use base::{reconcile::Outcome, supervise::Scope};
use cluster::{
    Cluster, Transaction, clock,
    keyring::{self, with_keys},
};
use service::access::secret_keys::event_object;
use std::time::Duration;
use wire::encryption::{Keys, SealKey, recovery};

/// The longest time between two passes. A change in the store triggers one earlier.
const PERIOD: Duration = Duration::from_secs(86_400);
/// The number of store entries that are re-encrypted per commit, chosen so that they fit even if each has the maximum size.
const BATCH: usize = cluster::MAX_COMMIT_BYTES / cluster::MAX_VALUE - 1;
static ACTOR: Actor = Actor::system("keyring");

pub fn start(scope: &Scope, cluster: &Cluster) {
    if keyring::is_locked(cluster) {
        let message = "the manager lacks the key of secrets, see: roost secret key recover";
        cluster.record(&ACTOR, event_object(), EventReason::KeyMissing, message);
    }
    let own = cluster.clone();
    scope.component("key ring", async move { base::reconcile::run(own.changed(), PERIOD, || advance_rotation(&own)).await });
}

enum Step {
    /// Writes a new key to the key file, then adds its id to the store.
    Create,
    /// Re-encrypts every value with the current key, then removes the other keys from the store.
    Reseal,
    /// Deletes the keys that the stored key ring does not list from the key file.
    Delete,
}

fn next_step(ring: &Keyring, keys: &Keys) -> Option<Step> {
    if ring.keys.is_empty() || !keys.has(&ring.keys) && ring.requested != Some(Request::Force) {
        return None;
    }
    if ring.requested.is_some() {
        return Some(Step::Create);
    }
    if ring.keys.len() > 1 { Some(Step::Reseal) } else { (!keys.is_exactly(&ring.keys)).then_some(Step::Delete) }
}

async fn advance_rotation(cluster: &Cluster) -> Outcome {
    let ring = cluster.state().keyring;
    let done = match next_step(&ring, cluster.keys()) {
        None => return Outcome::Done,
        Some(Step::Create) => create_key(cluster).await,
        Some(Step::Reseal) => reseal(cluster, &ring).await,
        Some(Step::Delete) => with_keys(cluster, move |keys| keys.retain(&ring.keys)).await,
    };
    let done = done.inspect_err(|error| tracing::warn!(%error, "the rotation of the key of secrets cannot take its next step"));
    done.map_or(Outcome::Failed, |()| Outcome::RequeueAfter(Duration::ZERO))
}

/// Creates a new encryption key. If the key is written to the key file but its id never reaches the store, it has encrypted no
/// stored value, and is later deleted with the old key.
async fn create_key(cluster: &Cluster) -> Result<()> {
    let key = SealKey::random();
    let id = key.id();
    with_keys(cluster, move |keys| {
        let before = keys.ids();
        // Remove the key again on failure, so that a full disk does not add one key per attempt.
        keys.add(&key.to_hex()).inspect_err(|_| drop(keys.retain(&before)))
    })
    .await?;
    let held = cluster.keys().ids();
    edit(cluster, |ring| {
        ring.keys.retain(|old| held.contains(old));
        ring.keys.push(id.clone());
        (ring.created, ring.requested) = (clock::now(), None);
    })
    .await
}

async fn reseal(cluster: &Cluster, ring: &Keyring) -> Result<()> {
    let all = keyring::scan_encrypted(cluster, ring).await?;
    let pending: Vec<_> = all.into_iter().filter_map(|(entry, moved)| Some((entry, moved.value?))).collect();
    // A commit of a replicated store may be no larger than one value.
    for batch in pending.chunks(if cluster.replication().is_some() { 1 } else { BATCH }) {
        let stage = |txn: &mut Transaction| {
            batch.iter().try_for_each(|(entry, value)| {
                txn.require_revision(entry.key.as_str(), entry.revision);
                txn.put_encoded(entry.key.as_str(), value.clone())
            })
        };
        cluster.transact(&ACTOR, false, stage).await?;
    }
    let old = &ring.keys[..ring.keys.len().saturating_sub(1)];
    edit(cluster, |ring| ring.keys.retain(|id| !old.contains(id))).await?;
    cluster.record(&ACTOR, event_object(), EventReason::KeyRotated, "secrets are encrypted with a new key");
    Ok(())
}

/// Applies `edit` to the stored key ring. The same commit encrypts the ring's keys for the recovery passphrase, so every state of
/// the store can be recovered.
async fn edit(cluster: &Cluster, edit: impl Fn(&mut Keyring) + Sync) -> Result<()> {
    let changed = cluster.transact(&ACTOR, false, |txn| {
        let mut ring = Keyring::clone(&txn.state().keyring);
        edit(&mut ring);
        let keys = cluster.keys().export(&ring.keys);
        ring.recovery = ring.recovery.map(|before| recovery::wrap(&before, &keys)).transpose()?;
        txn.put(&ring)
    });
    changed.await.map(drop)
}

#[cfg(test)]
mod tests;
