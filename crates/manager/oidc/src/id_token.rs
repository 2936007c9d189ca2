//! Verifies an ID token.

use api::{Error, Kind, Result, cluster::sso::SsoSettings};
use base64::{Engine as _, engine::general_purpose::URL_SAFE_NO_PAD};
use openidconnect::{
    ClientId, IssuerUrl, Nonce,
    core::{CoreIdToken, CoreIdTokenVerifier, CoreJsonWebKeySet},
};
use serde_json::Value;
use std::time::{Duration, UNIX_EPOCH};

/// The maximum length of a subject in OpenID Connect.
const MAX_SUBJECT: usize = 255;

fn invalid(cause: impl std::error::Error) -> Error {
    Error::from_chain(Kind::NotAllowed, "the identity provider's ID token is not valid", &cause)
}

/// The device flow has no nonce: the manager receives the token directly from the provider.
fn any_nonce(_: Option<&Nonce>) -> Result<(), String> {
    Ok(())
}

/// Returns the claims of a valid token.
pub(crate) fn verify(text: &str, keys: CoreJsonWebKeySet, settings: &SsoSettings) -> Result<Value> {
    let issuer = IssuerUrl::new(settings.issuer.clone()).map_err(invalid)?;
    // The verifier of a public client refuses unsigned tokens and shared keys, whatever algorithms are allowed.
    let verifier = CoreIdTokenVerifier::new_public_client(ClientId::new(settings.client_id.clone()), issuer, keys)
        .allow_any_alg()
        .set_other_audience_verifier_fn(|_| true)
        .set_time_fn(|| (UNIX_EPOCH + Duration::from_millis(base::env::now_millis())).into());
    // The parser's message may quote the token.
    let token: CoreIdToken = text.parse().map_err(|_| Error::not_allowed("the identity provider's ID token is malformed"))?;
    let claims = token.claims(&verifier, any_nonce).map_err(invalid)?;
    if claims.authorized_party().is_some_and(|party| party.as_str() != settings.client_id) {
        return Err(Error::not_allowed("the identity provider's ID token was issued to another client"));
    }
    // Zitadel also lists the project and its other clients. The token must then say that it was issued to this client.
    if claims.authorized_party().is_none() && claims.audiences().iter().any(|audience| **audience != settings.client_id) {
        return Err(Error::not_allowed("the identity provider's ID token has several audiences, but no claim azp")
            .hint("an administrator must make the client the token's only audience"));
    }
    let subject = claims.subject().as_str();
    if subject.is_empty() || subject.len() > MAX_SUBJECT {
        return Err(Error::not_allowed("the identity provider's ID token has no valid subject"));
    }
    let payload = URL_SAFE_NO_PAD.decode(text.split('.').nth(1).unwrap_or_default()).map_err(invalid)?;
    serde_json::from_slice(&payload).map_err(invalid)
}
