//! The rules for tokens that belong to a user.

use admit::{Actor, Verb, access::Caller};
use api::{
    Error, Result, Span, Timestamp,
    cluster::{access::ApiGrant, store_key},
};
use cluster::{CachedState, Transaction, token_record::BearerRecord};
use std::sync::Arc;

/// The maximum number of tokens of one user. One commit must be able to delete them all.
const TOKENS_MAX: usize = 500;

/// Returns the user's token that the caller has presented.
fn presented<'a>(actor: &Actor, cached: &'a CachedState) -> Option<&'a Arc<BearerRecord>> {
    let (Caller::Token(id), Some(_)) = (&actor.caller, &actor.user) else { return None };
    let mut own = cached.api_tokens.iter().filter(|(_, record)| record.grant.user == actor.user);
    own.find(|(hash, _)| hash.starts_with(id.as_str())).map(|(_, record)| record)
}

fn covers(own: &ApiGrant, other: &ApiGrant) -> bool {
    own.user == other.user && own.role.covers(&other.role)
}

/// Removes the tokens that the caller may not list or revoke from a copy of the state.
pub(super) fn managed_by(actor: &Actor, mut cached: CachedState) -> CachedState {
    if actor.may(Verb::Tokens).is_err() {
        let own = presented(actor, &cached).cloned();
        let all = std::mem::take(&mut cached.api_tokens).into_iter();
        cached.api_tokens = all.filter(|(_, record)| own.as_ref().is_some_and(|own| covers(&own.grant, &record.grant))).collect();
        cached.tokens.clear();
        cached.registry_tokens.clear();
    }
    cached
}

/// Checks that the caller may create a token, and returns when it must expire at the latest. Administrators have no limit.
pub(super) fn latest_expiry(
    actor: &Actor,
    cached: &CachedState,
    asked: Option<&ApiGrant>,
    valid: Option<Span>,
) -> Result<Option<Timestamp>> {
    if actor.may(Verb::Tokens).is_ok() {
        return Ok(None);
    }
    let Some((own, asked)) = presented(actor, cached).zip(asked).filter(|(own, asked)| covers(&own.grant, asked)) else {
        return Err(Error::not_allowed("this token may only create tokens for its own user, with no more rights than its own"));
    };
    if !asked.addresses.iter().all(|address| own.grant.addresses.contains(address)) {
        return Err(Error::not_allowed("only administrators add addresses to the manager's certificate"));
    }
    if valid.is_some_and(|valid| valid > own.expires.since(Timestamp(base::env::now_millis()))) {
        return Err(Error::not_allowed(format!("a new token cannot outlast this one, which expires at {}", own.expires)));
    }
    Ok(Some(own.expires))
}

/// Returns the store key and the expiry of each token of a user.
pub(crate) fn tokens_of(cached: &CachedState, user: &str) -> Vec<(String, Timestamp)> {
    let own = cached.api_tokens.iter().filter(|(_, record)| record.grant.user.as_deref() == Some(user));
    own.map(|(hash, record)| (format!("{}{hash}", store_key::API_TOKENS), record.expires)).collect()
}

/// Checks that a user may get another token, and deletes the user's expired ones.
pub(super) fn make_room(txn: &mut Transaction, user: &str) -> Result<()> {
    let (cached, now) = (txn.cached(), Timestamp(base::env::now_millis()));
    if !api::user::is_person(user) {
        return Err(Error::usage(format!("{user} cannot have a token: groups and jobs have only roles")));
    }
    if !cached.state.users.contains_key(user) {
        return Err(Error::not_found(format!("no user {user}")).hint("see: roost user list"));
    }
    let (valid, expired): (Vec<_>, Vec<_>) = tokens_of(&cached, user).into_iter().partition(|(_, expires)| *expires > now);
    if valid.len() >= TOKENS_MAX {
        return Err(Error::conflict(format!("{user} has {TOKENS_MAX} tokens: revoke one first")).hint("see: roost token list"));
    }
    expired.into_iter().try_for_each(|(key, _)| txn.delete(key))
}
