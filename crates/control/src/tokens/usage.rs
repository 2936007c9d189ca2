//! Soft state of API tokens in use: when each was last seen, what it has uploaded, and the signal that ends its connections.

use super::record::{BearerRecord, hash};
use crate::state_cache::CachedState;
use api::{Error, Result, Timestamp};
use base::{supervise::Signal, sync::IgnorePoison as _};
use std::{
    collections::{HashMap, VecDeque},
    sync::{Arc, Mutex, MutexGuard},
};
use tokio_util::sync::CancellationToken;

/// Uploads remembered for one token: many more than the pushes under way have layers.
const UPLOADS_MAX: usize = 4096;

/// By the token's hash.
#[derive(Default)]
pub struct TokenUsage(Mutex<HashMap<String, Usage>>);

#[derive(Default)]
struct Usage {
    last: Timestamp,
    ended: CancellationToken,
    uploads: VecDeque<String>,
}

/// A caller with a valid token.
#[derive(Clone)]
pub struct Bearer {
    pub hash: String,
    pub record: Arc<BearerRecord>,
    /// Cancelled when the token is revoked or expires.
    pub ended: CancellationToken,
}

impl TokenUsage {
    fn lock(&self) -> MutexGuard<'_, HashMap<String, Usage>> {
        self.0.lock().ignore_poison()
    }

    /// Checks a token, and notes its use. A first use wakes `look`, whose reconciler then watches the token's end.
    pub fn authenticate(&self, cached: &CachedState, secret: &str, reconciler: &Signal) -> Result<Bearer> {
        let refused = |why: String| Error::not_allowed(why).hint("ask an administrator for a new one");
        let (hash, now) = (hash(secret), Timestamp(base::env::now_millis()));
        let record = cached.api_tokens.get(&hash).cloned();
        let record = record.ok_or_else(|| refused("the token is no API token of this cluster, or was revoked".to_owned()))?;
        if now >= record.expires {
            return Err(refused(format!("the token expired at {}", record.expires)));
        }
        let mut all = self.lock();
        let entry = all.entry(hash.clone()).or_insert_with(|| {
            reconciler.wake();
            Usage::default()
        });
        entry.last = now;
        Ok(Bearer { hash, record, ended: entry.ended.clone() })
    }

    /// When this process last saw a token.
    pub fn last_used(&self, hash: &str) -> Option<Timestamp> {
        self.lock().get(hash).map(|entry| entry.last)
    }

    /// Ends the connections of tokens that are revoked or expired. Returns the next expiry of a token in use.
    pub fn close_invalid_connections(&self, cached: impl FnOnce() -> CachedState, now: Timestamp) -> Option<Timestamp> {
        let mut all = self.lock();
        // Read under the lock: an older world would not know a token that was made and used meanwhile.
        let tokens = cached().api_tokens;
        let valid_until = |hash: &String| tokens.get(hash).map(|record| record.expires).filter(|expires| *expires > now);
        all.iter_mut()
            .filter(|(hash, _)| valid_until(hash).is_none())
            .for_each(|(_, entry)| std::mem::take(&mut entry.ended).cancel());
        all.retain(|hash, _| tokens.contains_key(hash));
        all.keys().filter_map(valid_until).min()
    }

    /// The holder of a token has proved that it has this blob.
    pub fn record_upload(&self, hash: &str, digest: &str) {
        if let Some(entry) = self.lock().get_mut(hash) {
            entry.uploads.push_front(digest.to_owned());
            entry.uploads.truncate(UPLOADS_MAX);
        }
    }

    /// Whether it has.
    pub fn has_uploaded(&self, hash: &str, digest: &str) -> bool {
        self.lock().get(hash).is_some_and(|entry| entry.uploads.iter().any(|known| known == digest))
    }
}
