//! Join tokens, which have an expiry and a number of uses.

use super::{Grant, NewToken};
use api::{Error, Result, Span, Timestamp, cluster::store_key, view::Token};
use cluster::{
    CachedState, Transaction,
    codec::encode,
    token_record::{JoinRecord, hash, id},
};
use std::net::SocketAddr;
use wire::join_token::JoinToken;

/// The default lifetime of a join token.
const DEFAULT_LIFETIME: Span = Span::seconds(24 * 3600);
/// The maximum number of uses of one join token.
const USES_MAX: u32 = 10_000;

fn view(hash: &str, record: &JoinRecord, token: Option<String>) -> Token {
    Token {
        id: id(hash),
        token,
        expires: record.expires,
        uses_left: record.uses_left,
        worker: record.worker,
        registry: None,
        api: None,
        metadata: None,
    }
}

/// Generates a join token.
pub(super) fn grant(grant: &Grant, address: SocketAddr, others: Vec<SocketAddr>, authority: String) -> Result<NewToken> {
    let uses_left = grant.uses.unwrap_or(1);
    if uses_left == 0 || uses_left > USES_MAX {
        return Err(Error::usage(format!("a token for {uses_left} servers cannot be made: use 1 to {USES_MAX}")));
    }
    let secret = hex::encode(base::env::random_bytes::<20>());
    let expires = Timestamp(base::env::now_millis()).after(grant.valid.unwrap_or(DEFAULT_LIFETIME));
    let record = JoinRecord { expires, uses_left, worker: grant.worker };
    let hash = hash(&secret);
    let view = view(&hash, &record, Some(JoinToken { address, authority, secret, others, manager: false }.to_string()));
    Ok(NewToken { view, key: format!("{}{hash}", store_key::TOKENS), record: encode(&record)? })
}

/// Returns the stored join tokens.
pub(super) fn views(cached: &CachedState) -> impl Iterator<Item = Token> {
    cached
        .tokens
        .iter()
        .filter_map(|(key, value)| Some(view(key.strip_prefix(store_key::TOKENS)?, &serde_json::from_slice(value).ok()?, None)))
}

/// Returns a join token's store key and record. Rejects an unknown, used or expired token.
pub fn check(cached: &CachedState, secret: &str) -> Result<(String, JoinRecord)> {
    let refused = |why: &str| Error::not_allowed(format!("the join token is {why}")).hint("make a new one: roost token create");
    let key = format!("{}{}", store_key::TOKENS, hash(secret));
    let stored = cached.tokens.get(&key).ok_or_else(|| refused("not known here, or was used already"))?;
    let record: JoinRecord = serde_json::from_slice(stored).map_err(|_| refused("damaged"))?;
    if Timestamp(base::env::now_millis()) > record.expires {
        return Err(refused("expired"));
    }
    Ok((key, record))
}

/// Stages one use of a join token.
pub fn stage_use(txn: &mut Transaction, secret: &str) -> Result<()> {
    match check(&txn.cached(), secret)? {
        (key, JoinRecord { uses_left: 0 | 1, .. }) => txn.delete(key),
        (key, record) => txn.put_at(key, &JoinRecord { uses_left: record.uses_left - 1, ..record }),
    }
}
