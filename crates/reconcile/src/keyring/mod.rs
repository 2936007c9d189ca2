//! Rotates the key that encrypts secrets, one durable step at a time. After each step, the key file can decrypt everything in the
//! store.
//!
//! Only this reconciler creates and deletes keys, so a cancelled API request cannot leave a key written to the file but not to
//! the store.

use crate::{
    Control, clock,
    http::write::{Decision, change},
    keyring::{self, with_keys},
    store_codec::store_error,
};
use api::{
    Result,
    cluster::{
        event::ObjectKind,
        keyring::{Keyring, Request},
        store_key,
    },
};
use base::reconcile::Outcome;
use std::time::Duration;
use store::Commit;
use wire::encryption::{Keys, SealKey, recovery};

/// The longest time between two passes. A change in the store triggers one earlier.
const PERIOD: Duration = Duration::from_secs(86_400);
/// The number of store entries that are re-encrypted per commit, chosen so that they fit even if each has the maximum size.
const BATCH: usize = store::MAX_COMMIT_BYTES / store::MAX_VALUE - 1;

pub fn start(control: &Control) {
    if keyring::is_locked(control) {
        control.events.record(
            ObjectKind::Cluster,
            store_key::KEYRING,
            "the manager lacks the key of secrets, see: roost secret key recover",
        );
    }
    let own = control.clone();
    control
        .scope
        .component("key ring", async move { base::reconcile::run(&own.wake_planner, PERIOD, || advance_rotation(&own)).await });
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

async fn advance_rotation(control: &Control) -> Outcome {
    let ring = control.cache.current().state.keyring;
    let done = match next_step(&ring, &control.secrets) {
        None => return Outcome::Done,
        Some(Step::Create) => create_key(control).await,
        Some(Step::Reseal) => reseal(control, &ring).await,
        Some(Step::Delete) => with_keys(control, move |keys| keys.retain(&ring.keys)).await,
    };
    let done = done.inspect_err(|error| tracing::warn!(%error, "the rotation of the key of secrets cannot take its next step"));
    done.map_or(Outcome::Failed, |()| Outcome::RequeueAfter(Duration::ZERO))
}

/// Creates a new encryption key. If the key is written to the key file but its id never reaches the store, it has encrypted no
/// stored value, and is later deleted with the old key.
async fn create_key(control: &Control) -> Result<()> {
    let key = SealKey::random();
    let id = key.id();
    with_keys(control, move |keys| {
        let before = keys.ids();
        // Remove the key again on failure, so that a full disk does not add one key per attempt.
        keys.add(&key.to_hex()).inspect_err(|_| drop(keys.retain(&before)))
    })
    .await?;
    let held = control.secrets.ids();
    edit(control, |ring| {
        ring.keys.retain(|old| held.contains(old));
        ring.keys.push(id.clone());
        (ring.created, ring.requested) = (clock::now(), None);
    })
    .await
}

async fn reseal(control: &Control, ring: &Keyring) -> Result<()> {
    let all = keyring::scan_encrypted(control, ring).await?;
    let pending: Vec<_> = all.into_iter().filter_map(|(entry, moved)| Some((entry, moved.value?))).collect();
    for batch in pending.chunks(BATCH) {
        let mut commit = Commit { guards: vec![control.leader.guard()], writes: Vec::new() };
        for (entry, value) in batch {
            commit = commit.if_unchanged(&entry.key, entry.revision).put(&entry.key, value.clone());
        }
        control.store.commit(commit).await.map_err(store_error)?;
    }
    let old = &ring.keys[..ring.keys.len().saturating_sub(1)];
    edit(control, |ring| ring.keys.retain(|id| !old.contains(id))).await?;
    control.events.record(ObjectKind::Cluster, store_key::KEYRING, "secrets are encrypted with a new key");
    Ok(())
}

/// Applies `edit` to the stored key ring. The same commit encrypts the ring's keys for the recovery passphrase, so every state of
/// the store can be recovered.
async fn edit(control: &Control, edit: impl Fn(&mut Keyring)) -> Result<()> {
    let changed = change(control, false, |cached| {
        let mut ring = Keyring::clone(&cached.state.keyring);
        edit(&mut ring);
        let keys = control.secrets.export(&ring.keys);
        ring.recovery = ring.recovery.map(|before| recovery::wrap(&before, &keys)).transpose()?;
        Decision { guards: vec![control.leader.guard()], ..Decision::default() }.put(cached, store_key::KEYRING.to_owned(), &ring)
    });
    changed.await.map(drop)
}

#[cfg(test)]
mod tests;
