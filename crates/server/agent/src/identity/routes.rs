//! The routes of a pod's identity socket and of its `docker.sock`.
//!
//! *Invariant:* a request that the pod has written is forwarded only on a connection without the server's certificate.

use crate::manager::leader::ManagerLocation;
use axum::{
    Router,
    extract::{Query, Request, State},
    response::{IntoResponse as _, Response},
    routing::get,
};
use base64::{Engine as _, engine::general_purpose::STANDARD};
use http::{HeaderMap, HeaderValue, Method, StatusCode, header};
use model::{
    Error, InstanceId, Kind, Result,
    docker::SocketAccess,
    identity::{self, IdentityKeys, IdentityRequest, IdentityToken, SiteVerdict, SiteVisit},
    reader::Reader,
};
use serde::Deserialize;
use std::{collections::BTreeMap, sync::Arc, time::Duration};
use tokio::{sync::Mutex, time::Instant};
use wire::{
    client::Client,
    server::{ApiError, Json, for_reader},
};

/// How long the manager may take to sign a token or to check a visitor.
const MANAGER_TIMEOUT: Duration = Duration::from_secs(5);
/// The number of audiences whose tokens are kept for one pod.
const AUDIENCES_MAX: usize = 16;
/// The routes that ignore the job's identity. The manager would attribute their requests to the server's address.
const NOT_FORWARDED: [&str; 3] = [model::path::JOIN, "/v1/login", "/v1/sign-in"];

struct PodIdentity {
    instance: InstanceId,
    manager: Arc<ManagerLocation>,
    /// The tokens by audience, each with the time of its request. The lock limits the pod to one such request at a time.
    tokens: Mutex<BTreeMap<String, (IdentityToken, Instant)>>,
}

/// Returns the function that builds the router of each pod.
pub fn for_pods(manager: Arc<ManagerLocation>) -> impl Fn(InstanceId, Option<SocketAccess>) -> Router + Send + Sync + 'static {
    move |instance, docker| {
        let pod = Arc::new(PodIdentity { instance, manager: Arc::clone(&manager), tokens: Mutex::default() });
        // A pod has no rights of its own here. The manager encodes the responses that are forwarded.
        for_reader(Reader::RESTRICTED, routes(pod, docker))
    }
}

fn routes(pod: Arc<PodIdentity>, docker: Option<SocketAccess>) -> Router {
    if let Some(access) = docker {
        return Router::new().fallback(move |request: Request| async move {
            pod.forward(access.audience(), super::docker::for_manager(request)?).await
        });
    }
    Router::new()
        .route(identity::TOKEN_PATH, get(token))
        .route(identity::KEYS_PATH, get(keys))
        .route(identity::SIGN_IN_PATH, get(sign_in))
        .fallback(forward)
        .with_state(pod)
}

impl PodIdentity {
    fn as_server(&self) -> Client {
        self.manager.link().client.with_timeout(MANAGER_TIMEOUT)
    }

    /// Sends a request to the manager with the pod's token for this audience.
    async fn forward(&self, audience: &str, mut request: Request) -> Result<Response, ApiError> {
        let IdentityToken { token, project, .. } = self.token(audience).await?;
        let value = |text: String| HeaderValue::try_from(text).map_err(|error| Error::failed(error.to_string()));
        request.headers_mut().insert(header::AUTHORIZATION, value(format!("Bearer {token}"))?);
        request.headers_mut().entry(model::project::HEADER).or_insert(value(project)?);
        Ok(self.manager.link().anonymous.forward(request).await?)
    }

    /// Returns a token with at least half of its lifetime left. Without a manager, any that has not expired will do.
    async fn token(&self, audience: &str) -> Result<IdentityToken> {
        let mut tokens = self.tokens.lock().await;
        let kept = tokens.get(audience).cloned();
        if let Some((token, _)) = kept.as_ref().filter(|(token, at)| at.elapsed().as_secs() < token.expires_in / 2) {
            return Ok(token.clone());
        }
        let (request, at) = (IdentityRequest { instance: self.instance, audience: audience.to_owned() }, base::env::timer());
        let token: IdentityToken = match self.as_server().send(Method::POST, identity::AGENT_TOKEN_PATH, &request).await {
            Err(error) if error.kind == Kind::Unreachable => {
                return kept.filter(|(token, at)| at.elapsed().as_secs() < token.expires_in).map(|(token, _)| token).ok_or(error);
            }
            answer => answer?,
        };
        if kept.is_none() && tokens.len() >= AUDIENCES_MAX {
            tokens.pop_first();
        }
        tokens.insert(request.audience, (token.clone(), at));
        Ok(token)
    }
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct TokenQuery {
    audience: Option<String>,
}

async fn token(State(pod): State<Arc<PodIdentity>>, Query(query): Query<TokenQuery>) -> Result<String, ApiError> {
    if query.audience.as_deref().and_then(SocketAccess::of_audience).is_some() {
        return Err(Error::not_allowed("this audience is reserved for docker.sock").into());
    }
    Ok(pod.token(query.audience.as_deref().unwrap_or(identity::DEFAULT_AUDIENCE)).await?.token)
}

async fn keys(State(pod): State<Arc<PodIdentity>>) -> Result<Json<IdentityKeys>, ApiError> {
    // The first token creates the key, so a verifier that starts before its clients does not cache an empty set.
    pod.token(identity::DEFAULT_AUDIENCE).await.ok();
    Ok(Json(pod.manager.link().anonymous.with_timeout(MANAGER_TIMEOUT).get(identity::KEYS_PATH).await?))
}

async fn forward(State(pod): State<Arc<PodIdentity>>, request: Request) -> Result<Response, ApiError> {
    if NOT_FORWARDED.iter().any(|prefix| request.uri().path().starts_with(prefix)) {
        return Err(Error::not_allowed("a container cannot join or sign in through its identity socket").into());
    }
    pod.forward(identity::API_AUDIENCE, request).await
}

/// Answers the `auth_request` of Nginx, which admits a visitor only after a status of 2xx.
async fn sign_in(State(pod): State<Arc<PodIdentity>>, headers: HeaderMap) -> Result<Response, ApiError> {
    let text = |name: &str| headers.get(name).and_then(|value| value.to_str().ok()).unwrap_or_default().to_owned();
    let verdict = match presented_token(&text("authorization")) {
        Some(token) => {
            let visit = SiteVisit { instance: pod.instance, site: text(identity::SITE_HEADER), token };
            pod.as_server().send(Method::POST, identity::AGENT_SIGN_IN_PATH, &visit).await?
        }
        None => SiteVerdict::Unknown,
    };
    Ok(match verdict {
        SiteVerdict::Admitted(user) => (StatusCode::NO_CONTENT, [(identity::USER_HEADER, user)]).into_response(),
        SiteVerdict::Unknown => (StatusCode::UNAUTHORIZED, [(header::WWW_AUTHENTICATE, "Basic realm=\"Roost\"")]).into_response(),
        SiteVerdict::Denied => StatusCode::FORBIDDEN.into_response(),
    })
}

/// Returns the bearer token or the basic password in an `Authorization` header.
fn presented_token(header: &str) -> Option<String> {
    let (scheme, value) = header.split_once(' ')?;
    match scheme.to_ascii_lowercase().as_str() {
        "bearer" => Some(value.trim().to_owned()),
        "basic" => Some(String::from_utf8(STANDARD.decode(value.trim()).ok()?).ok()?.split_once(':')?.1.to_owned()),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_token_is_the_bearer_or_the_password() {
        for header in ["Bearer abc", "bearer  abc", "Basic bWU6YWJj"] {
            assert_eq!(presented_token(header).as_deref(), Some("abc"), "{header}");
        }
        for header in ["", "abc", "Basic YWJj", "Basic !", "Digest abc"] {
            assert_eq!(presented_token(header), None, "{header}");
        }
    }
}
