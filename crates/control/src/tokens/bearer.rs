//! API tokens: shown once, stored as a hash, with a role and an end.

use super::record::{BearerRecord, hash, id};
use crate::store_codec::encode;
use api::{
    Error, Result, Span, Timestamp,
    cluster::{
        access::{ApiGrant, ApiToken, Link, Role, TOKEN_PREFIX},
        store_key,
    },
    image::registry::is_repository,
    view::Token,
};
use std::net::SocketAddr;
use store::Write;

/// The default lifetime.
const DEFAULT_LIFETIME: Span = Span::seconds(90 * 86_400);
/// The longest lifetime: that of the cluster's authority.
const MAX_LIFETIME: Span = Span::seconds(3650 * 86_400);
/// Most addresses, and most repositories, of one token.
const LIST_MAX: usize = 8;
/// Most characters of a description: it stands in a table.
const DESCRIPTION_MAX: usize = 100;

/// A new token, and the write that makes it valid.
pub fn grant(request: &ApiGrant, valid: Option<Span>, manager: SocketAddr, authority: String) -> Result<(Token, Write)> {
    let valid = valid.unwrap_or(DEFAULT_LIFETIME);
    if valid.0 == 0 || valid > MAX_LIFETIME {
        return Err(Error::usage(format!("a token cannot last {valid}: use more than 0 and at most {MAX_LIFETIME}")));
    }
    let expires = Timestamp(base::env::now_millis()).after(valid);
    let record = BearerRecord { grant: admit(request.clone())?, expires, last_used: None };
    let secret = format!("{TOKEN_PREFIX}{}", hex::encode(base::env::random_bytes::<32>()));
    let mut addresses = request.addresses.clone();
    addresses.extend(Some(manager.into()).filter(|own| !request.addresses.contains(own)));
    let link = Link { token: secret.clone(), addresses, authority }.reveal();
    let hash = hash(&secret);
    let api = Some(ApiToken { grant: record.grant.clone(), last_used: None, link: Some(link) });
    let token = Token { token: Some(secret), api, ..view(&hash, &record, None) };
    Ok((token, Write::Put { key: format!("{}{hash}", store_key::API_TOKENS), value: encode(&record)? }))
}

/// Checks a grant, and fills in its default repositories.
fn admit(mut grant: ApiGrant) -> Result<ApiGrant> {
    if grant.addresses.len().max(grant.repositories.len()) > LIST_MAX {
        return Err(Error::usage(format!("a token has at most {LIST_MAX} addresses and {LIST_MAX} repositories")));
    }
    if grant.description.chars().count() > DESCRIPTION_MAX || grant.description.contains(char::is_control) {
        return Err(Error::usage(format!("a token's description is one line of at most {DESCRIPTION_MAX} characters")));
    }
    let is_pattern = |text: &str| text.strip_suffix('*').map_or(is_repository(text), |head| is_repository(&format!("{head}a")));
    if let Some(wrong) = grant.repositories.iter().find(|text| !is_pattern(text)) {
        return Err(Error::usage(format!("{wrong:?} is not a repository: write it without a tag, as in team/web or team/web*")));
    }
    match (&grant.role, grant.repositories.is_empty()) {
        (Role::Deploy(job), true) => grant.repositories.push(format!("team/{job}*")),
        (Role::Deploy(_), false) | (_, true) => {}
        // To ignore them would give more than was meant.
        (role, false) => {
            return Err(Error::usage(format!("the role {role} cannot be limited to repositories: use deploy:<job>")));
        }
    }
    Ok(grant)
}

/// A token as people see it. `used`: its last use, if that is not stored yet.
pub fn view(hash: &str, record: &BearerRecord, used: Option<Timestamp>) -> Token {
    let api = ApiToken { grant: record.grant.clone(), last_used: used.or(record.last_used), link: None };
    Token { id: id(hash), token: None, expires: record.expires, uses_left: 0, registry: None, api: Some(api) }
}
