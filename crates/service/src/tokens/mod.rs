//! Creates, lists and finds tokens of all kinds, and implements join tokens. A join token is a secret that is shown once and
//! stored as a hash, with an expiry and a number of uses.

pub mod bearer;
pub mod record;
pub mod registry;
pub mod usage;

use crate::{state_cache::CachedState, store_codec::encode};
use api::{Error, Result, Timestamp, cluster::store_key, image::registry::Access, primitives::quantity::Span, view::Token};
use record::{JoinRecord, hash, id};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::{net::SocketAddr, sync::Arc};
use store::Write;
use wire::join_token::JoinToken;

/// The default lifetime of a join token.
const DEFAULT_LIFETIME: Span = Span::seconds(24 * 3600);
/// The maximum number of uses of one join token.
const USES_MAX: u32 = 10_000;

/// A request for a new token: its kind, permissions and lifetime.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Grant {
    /// The token's lifetime. Default: a day for joining, 90 days for the API, a year for the registry.
    #[serde(default)]
    pub valid: Option<Span>,
    /// How many servers may join with the token. Default: one.
    #[serde(default)]
    pub uses: Option<u32>,
    /// Create a registry token with this access. Servers cannot join with such a token.
    #[serde(default)]
    pub registry: Option<Access>,
    /// Create a bearer token for the API with this role.
    #[serde(default)]
    pub api: Option<api::cluster::access::ApiGrant>,
}

fn view(hash: &str, record: &JoinRecord, token: Option<String>) -> Token {
    Token { id: id(hash), token, expires: record.expires, uses_left: record.uses_left, registry: None, api: None }
}

/// Generates a token, and returns it with the store write that makes it valid.
pub fn grant(grant: &Grant, address: SocketAddr, authority: String) -> Result<(Token, Write)> {
    if let Some(asked) = &grant.api {
        if grant.uses.is_some() || grant.registry.is_some() {
            return Err(Error::usage("an API token takes neither uses nor registry: its role says what it may do"));
        }
        return bearer::grant(asked, grant.valid, address, authority);
    }
    if let Some(access) = grant.registry {
        return registry::grant(access, grant.valid);
    }
    let uses_left = grant.uses.unwrap_or(1);
    if uses_left == 0 || uses_left > USES_MAX {
        return Err(Error::usage(format!("a token for {uses_left} servers cannot be made: use 1 to {USES_MAX}")));
    }
    let secret = hex::encode(base::env::random_bytes::<20>());
    let expires = Timestamp(base::env::now_millis()).after(grant.valid.unwrap_or(DEFAULT_LIFETIME));
    let record = JoinRecord { expires, uses_left };
    let hash = hash(&secret);
    let write = Write::Put { key: format!("{}{hash}", store_key::TOKENS), value: encode(&record)? };
    Ok((view(&hash, &record, Some(JoinToken { address, authority, secret }.to_string())), write))
}

/// Lists every stored token.
pub fn list(cached: &CachedState, uses: &usage::TokenUsage) -> Vec<Token> {
    let token = |(key, value): (&String, &Arc<[u8]>)| {
        let record = serde_json::from_slice(value).ok()?;
        Some(view(key.strip_prefix(store_key::TOKENS)?, &record, None))
    };
    let registry = cached.registry_tokens.iter().map(|(hash, record)| registry::view(hash, record, None));
    let bearers = cached.api_tokens.iter().map(|(hash, record)| bearer::view(hash, record, uses.last_used(hash)));
    cached.tokens.iter().filter_map(token).chain(registry).chain(bearers).collect()
}

/// The minimum length of an id prefix that identifies a token.
const ID_MIN: usize = 4;

/// Returns the store key of the token whose id starts with `id`.
pub fn find(cached: &CachedState, id: &str) -> Result<String> {
    let wanted = format!("{}{id}", store_key::TOKENS);
    let found = cached.tokens.keys().find(|key| id.len() >= ID_MIN && key.starts_with(&wanted)).cloned();
    let registry = || cached.registry_tokens.keys().find(|hash| id.len() >= ID_MIN && hash.starts_with(id));
    let found = found.or_else(|| registry().map(|hash| format!("{}{hash}", store_key::REGISTRY_TOKENS)));
    let bearer = || cached.api_tokens.keys().find(|hash| id.len() >= ID_MIN && hash.starts_with(id));
    let found = found.or_else(|| bearer().map(|hash| format!("{}{hash}", store_key::API_TOKENS)));
    found.ok_or_else(|| Error::not_found(format!("no token {id}")).hint("see: roost token list"))
}

/// Returns a join token's store key and the write that consumes one of its uses. Rejects an unknown, used or expired token.
pub fn redeem_token(cached: &CachedState, secret: &str) -> Result<(String, Write)> {
    let refused = |why: &str| Error::not_allowed(format!("the join token is {why}")).hint("make a new one: roost token create");
    let key = format!("{}{}", store_key::TOKENS, hash(secret));
    let stored = cached.tokens.get(&key).ok_or_else(|| refused("not known here, or was used already"))?;
    let mut record: JoinRecord = serde_json::from_slice(stored).map_err(|_| refused("damaged"))?;
    if Timestamp(base::env::now_millis()) > record.expires {
        return Err(refused("expired"));
    }
    record.uses_left = record.uses_left.saturating_sub(1);
    let used = key.clone();
    let write = if record.uses_left == 0 { Write::Delete { key } } else { Write::Put { key, value: encode(&record)? } };
    Ok((used, write))
}
