//! Obtains the credential that a registry asks for: a password (RFC 7617), or a token from its token service (the distribution
//! project's "Token Authentication Specification" and "Oauth2 Token Authentication").

use super::{
    failure::{Attempt, Failure},
    response::Reply,
    transport::{Body, Credential, Request, Service, Transport},
};
use crate::error::Error;
use base::sync::IgnorePoison as _;
use model::view::Login;
use reqwest::{
    Method, StatusCode, Url,
    header::{CONTENT_TYPE, WWW_AUTHENTICATE},
};
use serde_json::Value;
use std::{
    sync::{Mutex, MutexGuard},
    time::{Duration, Instant},
};

/// The token lifetime that the specification prescribes when the response has no `expires_in`.
const DEFAULT_LIFETIME: Duration = Duration::from_secs(60);
/// The maximum size of a token service's response, in bytes.
const TOKEN_ANSWER_MAX: u64 = 1 << 20;

/// How a registry wants clients to authenticate.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Challenge {
    Basic,
    Bearer(TokenService),
}

/// The parameters of a `Bearer` challenge: the token service's URL, and the service and scope to request.
#[derive(Clone, Debug, PartialEq, Eq)]
struct TokenService {
    realm: String,
    service: Option<String>,
    /// Scopes separated by spaces.
    scope: Option<String>,
}

struct Token {
    credential: Credential,
    requested: Instant,
    lifetime: Duration,
}

#[derive(Default)]
struct State {
    challenge: Option<Challenge>,
    token: Option<Token>,
}

/// The authentication state of one registry session. The session's threads share one token.
pub struct Authenticator<'a> {
    registry: String,
    login: Option<&'a Login>,
    /// The scope for which tokens are requested. `None` when only checking a login.
    scope: Option<String>,
    /// Whether the login may be sent to a token service over plain HTTP.
    allows_plain: bool,
    state: Mutex<State>,
}

impl<'a> Authenticator<'a> {
    pub fn new(registry: &str, login: Option<&'a Login>, scope: Option<String>, allows_plain: bool) -> Self {
        Self { registry: registry.to_owned(), login, scope, allows_plain, state: Mutex::default() }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().ignore_poison()
    }

    /// The password or identity token, which messages must not show.
    pub fn secret(&self) -> Option<&str> {
        self.login.map(|login| login.password.as_str())
    }

    /// Records the authentication challenge in `reply`. `used` is the credential that the rejected request carried. Returns
    /// whether a retry with another credential is possible.
    pub fn record_challenge(&self, reply: &Reply, used: Option<&Credential>) -> bool {
        let Some(challenge) = reply.headers(WWW_AUTHENTICATE).filter_map(parse).max_by_key(|one| *one != Challenge::Basic) else {
            return false;
        };
        let can_help = challenge != Challenge::Basic || (self.login.is_some() && used.is_none());
        let mut state = self.state();
        state.challenge = Some(challenge);
        // Another thread may have replaced the rejected token already.
        state.token.take_if(|token| Some(&token.credential) == used);
        can_help
    }

    /// The credential for the next request. A token is renewed shortly before it expires.
    pub fn credential(&self, transport: &Transport) -> Attempt<Option<Credential>> {
        let mut state = self.state();
        let service = match &state.challenge {
            None => return Ok(None),
            Some(Challenge::Basic) if self.login.is_some_and(|login| login.identity_token().is_some()) => {
                let registry = &self.registry;
                return Err(Error::request(format!("registry {registry} takes no identity token: log in with a password")).into());
            }
            Some(Challenge::Basic) => return Ok(self.login.map(basic)),
            Some(Challenge::Bearer(service)) => service.clone(),
        };
        if state.token.as_ref().is_none_or(|token| token.requested.elapsed() > token.lifetime / 10 * 9) {
            state.token = Some(self.fetch_token(transport, &service)?);
        }
        Ok(state.token.as_ref().map(|token| token.credential.clone()))
    }

    /// The error for a login that was rejected.
    pub fn rejection(&self, message: Option<String>) -> Failure {
        let registry = &self.registry;
        let text = match self.login {
            Some(login) if login.identity_token().is_some() => {
                format!("registry {registry} rejects the identity token: log in again")
            }
            Some(login) => format!("registry {registry} rejects the login of {}: name or password is wrong", login.user),
            None => return Error::denied(registry, None, message).into(),
        };
        Error::request(message.map_or_else(|| text.clone(), |message| format!("{text}; it says: {message}"))).into()
    }

    fn fetch_token(&self, transport: &Transport, service: &TokenService) -> Attempt<Token> {
        let name = format!("the token service of registry {}", self.registry);
        let realm = Url::parse(&service.realm).map_err(|_| Error::content(format!("{name} has an invalid URL")))?;
        if self.login.is_some() && realm.scheme() != "https" && !self.allows_plain {
            return Err(Error::content(format!("registry {} wants the password sent in the clear", self.registry)).into());
        }
        let (request, credential) = self.token_request(realm, service);
        let requested = base::env::instant();
        let reply = transport.send(&request, &Service { name: &name, url: &request.url, credential: credential.as_ref() })?;
        match reply.status() {
            status if status.is_success() => {}
            StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN => return Err(self.rejection(reply.message(self.secret()))),
            _ => return Err(reply.into_failure(self.secret())),
        }
        let answer: Value = serde_json::from_slice(&reply.bytes(TOKEN_ANSWER_MAX, "an answer")?).unwrap_or_default();
        let token =
            ["token", "access_token"].iter().find_map(|field| answer.get(field)?.as_str().filter(|token| !token.is_empty()));
        let token = token.ok_or_else(|| Error::content(format!("{name} answered without a token")))?;
        let lifetime = answer.get("expires_in").and_then(Value::as_u64).filter(|seconds| *seconds > 0);
        Ok(Token {
            credential: Credential::Bearer(token.to_owned()),
            requested,
            lifetime: lifetime.map_or(DEFAULT_LIFETIME, Duration::from_secs),
        })
    }

    /// Builds the token request: a POST to exchange an identity token, or a GET to exchange a password.
    fn token_request(&self, realm: Url, service: &TokenService) -> (Request<'static>, Option<Credential>) {
        let mut scopes: Vec<&str> = self.scope.as_deref().into_iter().collect();
        scopes.extend(
            service.scope.iter().flat_map(|scope| scope.split(' ')).filter(|scope| Some(*scope) != self.scope.as_deref()),
        );
        let joined = scopes.join(" ");
        let mut pairs: Vec<(&str, &str)> = service.service.iter().map(|name| ("service", name.as_str())).collect();
        let mut url = realm.clone();
        let Some(token) = self.login.and_then(Login::identity_token) else {
            pairs.extend(scopes.iter().map(|scope| ("scope", *scope)));
            pairs.extend(self.login.map(|login| ("account", login.user.as_str())));
            url.query_pairs_mut().extend_pairs(pairs);
            return (Request::new(Method::GET, url), self.login.map(basic));
        };
        pairs.extend([
            ("grant_type", "refresh_token"),
            ("refresh_token", token),
            ("client_id", "roost"),
            ("scope", joined.as_str()),
        ]);
        // A form body uses the same encoding as a URL query.
        url.query_pairs_mut().clear().extend_pairs(pairs);
        let request = Request::new(Method::POST, realm).header(CONTENT_TYPE, "application/x-www-form-urlencoded");
        (Request { body: Body::Secret(url.query().unwrap_or_default().to_owned()), ..request }, None)
    }
}

fn basic(login: &Login) -> Credential {
    Credential::Basic { user: login.user.clone(), password: login.password.clone() }
}

/// Parses a `WWW-Authenticate` header. `Bearer` is preferred if the registry also offers `Basic`.
fn parse(header: &str) -> Option<Challenge> {
    let known = http_auth::parse_challenges(header).ok()?.into_iter().filter_map(|challenge| {
        let find = |wanted: &str| {
            let found = challenge.params.iter().find(|(name, _)| name.eq_ignore_ascii_case(wanted));
            found.map(|(_, value)| value.to_unescaped())
        };
        match challenge.scheme.to_ascii_lowercase().as_str() {
            "basic" => Some(Challenge::Basic),
            "bearer" => {
                Some(Challenge::Bearer(TokenService { realm: find("realm")?, service: find("service"), scope: find("scope") }))
            }
            _ => None,
        }
    });
    known.max_by_key(|challenge| *challenge != Challenge::Basic)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn challenges_are_parsed_and_a_token_is_preferred() {
        let bearer = r#"Bearer realm="https://auth.example/token",service="registry.example""#;
        let service = TokenService {
            realm: "https://auth.example/token".to_owned(),
            service: Some("registry.example".to_owned()),
            scope: None,
        };
        assert_eq!(parse(bearer), Some(Challenge::Bearer(service.clone())));
        assert_eq!(parse(&format!(r#"{bearer}, Basic realm="x""#)), Some(Challenge::Bearer(service)));
        assert_eq!(parse(r#"Basic realm="roost", charset="UTF-8""#), Some(Challenge::Basic));
        assert_eq!(parse("Negotiate"), None);
    }
}
