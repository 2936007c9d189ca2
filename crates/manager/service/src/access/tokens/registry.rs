//! Registry tokens. The secret is shown once, and its hash is stored with an access level and an expiry.

use super::NewToken;
use api::{Result, Timestamp, cluster::store_key, image::registry::Access, primitives::quantity::Span, view::Token};
use cluster::{
    CachedState,
    codec::encode,
    token_record::{RegistryToken, hash, id},
};

/// The prefix that distinguishes registry tokens from join tokens.
const PREFIX: &str = "roost-registry-";
/// The default lifetime of a registry token. It is a year because these tokens are configured in programs, not typed in every
/// day.
const DEFAULT_LIFETIME: Span = Span::seconds(365 * 24 * 3600);

/// Generates a registry token.
pub(super) fn grant(access: Access, valid: Option<Span>) -> Result<NewToken> {
    let text = format!("{PREFIX}{}", wire::join_token::secret());
    let record = RegistryToken { access, expires: Timestamp(base::env::now_millis()).after(valid.unwrap_or(DEFAULT_LIFETIME)) };
    let hash = hash(&text);
    let key = format!("{}{hash}", store_key::REGISTRY_TOKENS);
    Ok(NewToken { view: view(&hash, &record, Some(text)), key, record: encode(&record)? })
}

/// Returns the API view of a registry token. `token` is the secret, which is available only at creation.
pub fn view(hash: &str, record: &RegistryToken, token: Option<String>) -> Token {
    Token {
        id: id(hash),
        token,
        expires: record.expires,
        uses_left: 0,
        worker: false,
        registry: Some(record.access),
        api: None,
        metadata: None,
    }
}

/// Returns the access that a registry token grants, or `None` if the token is unknown or has expired.
pub fn access(cached: &CachedState, text: &str) -> Option<Access> {
    let record = cached.registry_tokens.get(&hash(text))?;
    (Timestamp(base::env::now_millis()) <= record.expires).then_some(record.access)
}
