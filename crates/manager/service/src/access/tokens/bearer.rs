//! API tokens: bearer tokens with a role and an expiry. The secret is shown once, and only its hash is stored.

use super::NewToken;
use api::{
    ClusterState, Error, Result, Span, Timestamp,
    cluster::{
        access::{ApiAddress, ApiGrant, ApiToken, Link, Role, TOKEN_PREFIX},
        store_key,
    },
    image::registry::is_repository,
    view::Token,
};
use cluster::{
    codec::encode,
    token_record::{BearerRecord, hash, id},
};
use std::net::SocketAddr;

/// The default lifetime of an API token.
const DEFAULT_LIFETIME: Span = Span::seconds(90 * 86_400);
/// The maximum lifetime of an API token, which equals that of the cluster's certificate authority.
const MAX_LIFETIME: Span = Span::seconds(3650 * 86_400);
/// The maximum number of addresses of one token, and also of its repositories.
const LIST_MAX: usize = 8;
/// The maximum length of a token's description, in characters. Descriptions are shown in a table.
const DESCRIPTION_MAX: usize = 100;

/// Returns when a new token with this lifetime expires.
pub(super) fn expiry(valid: Option<Span>) -> Result<Timestamp> {
    let valid = valid.unwrap_or(DEFAULT_LIFETIME);
    if valid.0 == 0 || valid > MAX_LIFETIME {
        return Err(Error::usage(format!("a token cannot last {valid}: use more than 0 and at most {MAX_LIFETIME}")));
    }
    Ok(Timestamp(base::env::now_millis()).after(valid))
}

/// Generates an API token.
pub(super) fn grant(state: &ClusterState, record: &BearerRecord, managers: &[SocketAddr], authority: String) -> Result<NewToken> {
    let request = &record.grant;
    let secret = format!("{TOKEN_PREFIX}{}", hex::encode(base::env::random_bytes::<32>()));
    let mut addresses = request.addresses.clone();
    addresses.extend(managers.iter().copied().map(ApiAddress::from).filter(|own| !request.addresses.contains(own)));
    let link = Link { token: secret.clone(), addresses, authority }.reveal();
    let mut new = with_hash(state, record, &hash(&secret))?;
    new.view.token = Some(secret);
    new.view.api = new.view.api.map(|api| ApiToken { link: Some(link), ..api });
    Ok(new)
}

/// Returns a token that is stored under this hash, without a secret.
pub(super) fn with_hash(state: &ClusterState, record: &BearerRecord, hash: &str) -> Result<NewToken> {
    Ok(NewToken {
        view: view(state, hash, record, None),
        key: format!("{}{hash}", store_key::API_TOKENS),
        record: encode(record)?,
    })
}

/// Validates a grant, and fills in the default repositories of a deploy token.
pub(super) fn admit(mut grant: ApiGrant) -> Result<ApiGrant> {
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
    match (&grant.role, &grant.user) {
        (role @ (Role::User | Role::Project(_)), None) => {
            return Err(Error::usage(format!("a token with the role {role} belongs to a user: add --user")));
        }
        (role @ (Role::Admin | Role::Read | Role::Metrics), Some(_)) => {
            return Err(Error::usage(format!("a user's token cannot have the role {role}"))
                .hint("leave out --role, or limit the token to viewer, operator, deployer, owner or auditor"));
        }
        _ => {}
    }
    match (&grant.role, grant.repositories.is_empty()) {
        (Role::Deploy(job), true) => grant.repositories.push(format!("team/{}*", job.local())),
        (Role::Deploy(_), false) | (_, true) => {}
        // Ignoring the repositories would give the token more access than the user intended.
        (role, false) => {
            return Err(Error::usage(format!("the role {role} cannot be limited to repositories: use deploy:<job>")));
        }
    }
    Ok(grant)
}

/// Returns the API view of a stored token, without its secret. `used` is the time of its last use, if that is not stored yet.
pub fn view(state: &ClusterState, hash: &str, record: &BearerRecord, used: Option<Timestamp>) -> Token {
    let project = match &record.grant.role {
        Role::Deploy(target) if !target.project().is_default() => state.projects.name_of(target.project()).map(str::to_owned),
        _ => None,
    };
    let grant = ApiGrant { role: record.grant.role.local(), ..record.grant.clone() };
    let api = ApiToken { grant, project, stack: record.stack, last_used: used.or(record.last_used), link: None };
    Token {
        id: id(hash),
        token: None,
        expires: record.expires,
        uses_left: 0,
        worker: false,
        registry: None,
        api: Some(api),
        metadata: None,
    }
}
