//! In-memory state of the API tokens in use: each token's last use, the blobs it has uploaded, and the signal that closes its
//! connections.

use admit::Actor;
use api::{Error, Result, Timestamp, project::ProjectId};
use base::{supervise::Signal, sync::IgnorePoison as _};
use cluster::{
    CachedState,
    token_record::{BearerRecord, hash},
};
use std::{
    collections::{BTreeMap, HashMap, VecDeque},
    sync::{Arc, Mutex, MutexGuard},
};
use tokio_util::sync::CancellationToken;

/// The maximum number of uploads remembered for one token. This is far more than the number of layers in concurrent pushes.
const UPLOADS_MAX: usize = 4096;

/// The usage of each API token, keyed by the token's hash.
#[derive(Default)]
pub struct TokenUsage(Mutex<HashMap<String, Usage>>);

#[derive(Default)]
struct Usage {
    last: Timestamp,
    ended: CancellationToken,
    uploads: VecDeque<String>,
    /// The rights with which a user's token has made requests, each with the signal that closes those connections.
    rights: BTreeMap<ProjectId, Vec<(Actor, CancellationToken)>>,
}

/// A caller that has presented a valid API token.
#[derive(Clone)]
pub struct Bearer {
    pub hash: String,
    pub record: Arc<BearerRecord>,
    /// Cancelled when the token is revoked or expires.
    pub ended: CancellationToken,
}

impl Bearer {
    /// Returns the identity and the permissions that the token gives.
    pub fn actor(&self) -> Actor {
        let mut actor = Actor::token(cluster::token_record::id(&self.hash), &self.record.grant);
        actor.deploys_stack = self.record.stack;
        if actor.user.is_none() {
            actor.opened_by = self.session_owner().map(Arc::from);
        }
        actor
    }
}

impl TokenUsage {
    fn lock(&self) -> MutexGuard<'_, HashMap<String, Usage>> {
        self.0.lock().ignore_poison()
    }

    /// Authenticates an API token and records its use. The first use wakes `reconciler`, which then watches for the token's
    /// expiry or revocation.
    pub fn authenticate(&self, cached: &CachedState, secret: &str, reconciler: &Signal) -> Result<Bearer> {
        self.authenticate_hash(cached, hash(secret), reconciler)
    }

    pub(super) fn authenticate_hash(&self, cached: &CachedState, hash: String, reconciler: &Signal) -> Result<Bearer> {
        let refused = |why: String| Error::not_allowed(why).hint("ask an administrator for a new one");
        let now = Timestamp(base::env::now_millis());
        let record = cached.api_tokens.get(&hash).filter(|record| !record.is_code()).cloned();
        let record = record.ok_or_else(|| refused("the token is not an API token of this cluster, or was revoked".to_owned()))?;
        if now >= record.expires {
            return Err(refused(format!("the token expired at {}", record.expires)));
        }
        let mut all = self.lock();
        let entry = all.entry(hash.clone()).or_insert_with(|| {
            reconciler.wake();
            Usage::default()
        });
        entry.last = now;
        if record.session.is_some() && record.lags_behind(now) {
            reconciler.wake();
        }
        Ok(Bearer { hash, record, ended: entry.ended.clone() })
    }

    /// Returns the signal that a token has ended, or that its user has lost one of the rights of `actor`.
    pub fn rights_ended(&self, bearer: &Bearer, actor: &Actor, reconciler: &Signal) -> CancellationToken {
        let mut all = self.lock();
        let Some(entry) = all.get_mut(&bearer.hash).filter(|_| actor.user.is_some()) else { return bearer.ended.clone() };
        let known = entry.rights.entry(actor.scope.project()).or_default();
        if let Some((_, ended)) = known.iter().find(|(rights, _)| rights == actor) {
            return ended.clone();
        }
        let ended = bearer.ended.child_token();
        known.push((actor.clone(), ended.clone()));
        // The role may have been lowered since the request read it.
        reconciler.wake();
        ended
    }

    /// Returns when this process last authenticated the token.
    pub fn last_used(&self, hash: &str) -> Option<Timestamp> {
        self.lock().get(hash).map(|entry| entry.last)
    }

    /// Closes the connections of tokens that are revoked or expired, or whose user has lost a right. Returns the next expiry of
    /// a token in use, or of the groups of its user.
    pub fn close_invalid_connections(&self, cached: impl FnOnce() -> CachedState, now: Timestamp) -> Option<Timestamp> {
        let mut all = self.lock();
        // Read the state under the lock, because an earlier state could lack a token that was created and used in the meantime.
        let cached = cached();
        let (tokens, state) = (&cached.api_tokens, &cached.state);
        let valid_until = |hash: &String| tokens.get(hash).map(|record| record.expires).filter(|expires| *expires > now);
        all.iter_mut()
            .filter(|(hash, _)| valid_until(hash).is_none())
            .for_each(|(_, entry)| std::mem::take(&mut entry.ended).cancel());
        all.retain(|hash, _| tokens.contains_key(hash));
        for known in all.values_mut().flat_map(|entry| entry.rights.values_mut()) {
            known.iter().filter(|(actor, _)| !actor.is_current(state, now)).for_each(|(_, ended)| ended.cancel());
            known.retain(|(_, ended)| !ended.is_cancelled());
        }
        let users = all.keys().filter_map(|hash| state.users.get(tokens.get(hash)?.grant.user.as_ref()?));
        let groups = users.filter_map(|user| user.external.as_ref()).map(|identity| identity.expires).filter(|at| *at > now);
        all.keys().filter_map(valid_until).chain(groups).min()
    }

    /// Records that a token has uploaded a blob, which proves that the client has the blob's content.
    pub fn record_upload(&self, hash: &str, digest: &str) {
        if let Some(entry) = self.lock().get_mut(hash) {
            entry.uploads.push_front(digest.to_owned());
            entry.uploads.truncate(UPLOADS_MAX);
        }
    }

    /// Whether the token has recently uploaded the blob with this digest.
    pub fn has_uploaded(&self, hash: &str, digest: &str) -> bool {
        self.lock().get(hash).is_some_and(|entry| entry.uploads.iter().any(|known| known == digest))
    }
}
