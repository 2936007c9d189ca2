//! Tokens of the registry: a word shown once, stored as its hash, with what it allows and an end.

use super::record::{RegistryToken, hash, id};
use crate::{state_cache::CachedState, store_codec::encode};
use api::{Result, Timestamp, cluster::store_key, image::registry::Access, primitives::quantity::Span, view::Token};
use store::Write;

/// Tells a token of the registry from one that servers join with.
const PREFIX: &str = "roost-registry-";
/// A token is good for a year when nothing is said: programs use it, and nobody types it anew each day.
const DEFAULT_LIFETIME: Span = Span::seconds(365 * 24 * 3600);

/// A new token, and the write that makes it good.
pub fn grant(access: Access, valid: Option<Span>) -> Result<(Token, Write)> {
    let text = format!("{PREFIX}{}", wire::join_token::secret());
    let record = RegistryToken { access, expires: Timestamp(base::env::now_millis()).after(valid.unwrap_or(DEFAULT_LIFETIME)) };
    let hash = hash(&text);
    let write = Write::Put { key: format!("{}{hash}", store_key::REGISTRY_TOKENS), value: encode(&record)? };
    Ok((view(&hash, &record, Some(text)), write))
}

/// A token as people see it.
pub fn view(hash: &str, record: &RegistryToken, token: Option<String>) -> Token {
    Token { id: id(hash), token, expires: record.expires, uses_left: 0, registry: Some(record.access), api: None }
}

/// What a token allows, if it is one and still good.
pub fn access(cached: &CachedState, text: &str) -> Option<Access> {
    let record = cached.registry_tokens.get(&hash(text))?;
    (Timestamp(base::env::now_millis()) <= record.expires).then_some(record.access)
}
