//! A session with one registry: the choice between TLS and plain HTTP, and requests that carry the right credential.

use super::{
    auth::Authenticator,
    failure::{Attempt, Cause, Failure, is_temporary},
    response::Reply,
    retry::{Retrier, Schedule},
    tls,
    transport::{Credential, PING_TIMEOUT, Request, Service, Transport, is_loopback},
};
use crate::{
    error::{Error, Result},
    registry::options::RegistryOptions,
};
use driver::image::Progress;
use model::{image::registry::external::RegistryConnection, view::Login};
use oci_client::Reference;
use reqwest::{Method, StatusCode, Url};
use std::{collections::BTreeSet, path::PathBuf};

/// Which protocols may be used.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Security {
    /// TLS with a verified certificate. A registry on a loopback address may also use plain HTTP.
    Verified,
    /// TLS without verification, or plain HTTP if that fails.
    Insecure,
    /// Only plain HTTP.
    Plain,
}

/// An image in a registry, and how that registry is reached.
pub struct Endpoint<'a> {
    /// The registry, the repository, and the tag or digest.
    pub reference: Reference,
    /// The protocols that may be used.
    pub security: Security,
    /// The login. Without one, requests are anonymous.
    pub login: Option<&'a Login>,
    /// The cluster's settings for the registry.
    pub connection: &'a RegistryConnection,
    /// Whether failed lookups, such as manifest requests, are retried. Blob transfers are always retried.
    pub repeats_lookups: bool,
}

impl<'a> Endpoint<'a> {
    /// Creates the endpoint for the registry that `reference` names, as opposed to a mirror.
    pub const fn new(reference: Reference, insecure: bool, login: Option<&'a Login>, connection: &'a RegistryConnection) -> Self {
        let security = if insecure { Security::Insecure } else { Security::Verified };
        Self { reference, security, login, connection, repeats_lookups: true }
    }
}

/// A connection to a registry that has responded to the version check (`GET /v2/`).
pub struct Session<'a> {
    /// The registry's name for messages.
    name: String,
    /// The URL of `/v2/`, with the scheme that worked.
    base: Url,
    transport: Transport,
    auth: Authenticator<'a>,
    retrier: Retrier<'a>,
}

impl<'a> Session<'a> {
    /// Sends the version check, `GET /v2/`. Tokens will be requested for `scope`.
    pub fn open(
        options: &RegistryOptions,
        endpoint: Endpoint<'a>,
        scope: Option<String>,
        progress: Progress<'a>,
    ) -> Result<Self> {
        let Endpoint { reference, security, login, connection, repeats_lookups } = endpoint;
        let (registry, host) = (reference.registry(), reference.resolve_registry());
        let hosts = BTreeSet::from([registry, host]);
        let dirs: Vec<PathBuf> =
            options.certificate_dirs.iter().flat_map(|dir| hosts.iter().map(|host| dir.join(host))).collect();
        let tls = tls::client_config(&dirs, connection.ca.as_deref(), security != Security::Insecure)?;
        let transport = Transport::new(&tls, connection)?;
        let (name, retrier) = (format!("registry {registry}"), Retrier::new(options.first_pause, repeats_lookups, progress));
        let (base, reply) = retrier.run(Schedule::Lookup, |_| match ping(&transport, &name, host, security)? {
            (_, reply) if is_temporary(reply.status()) => Err(reply.into_failure(None)),
            answered => Ok(answered),
        })?;
        let allows_plain = security != Security::Verified || base.scheme() == "http";
        let auth = Authenticator::new(registry, login, scope, allows_plain);
        auth.record_challenge(&reply, None);
        Ok(Self { name, base, transport, auth, retrier })
    }

    /// The URL of a path below `/v2/`.
    pub fn url(&self, path: &str) -> Result<Url> {
        self.base
            .join(&format!("./{path}"))
            .map_err(|error| Error::request(format!("{path:?} is not a valid path in a registry: {error}")))
    }

    /// Retries `attempt` according to `schedule`. The registry has already responded once, so [`Error::Unreachable`] is reported
    /// as the retryable [`Error::Remote`].
    pub fn retry<T>(&self, schedule: Schedule, attempt: impl Fn(usize) -> Attempt<T>) -> Result<T> {
        self.retrier.run(schedule, attempt).map_err(|error| match error {
            Error::Unreachable(message) => Error::Remote(message),
            error => error,
        })
    }

    /// Sends a request. If the registry responds with an authentication challenge, as it does for an expired token, the request
    /// is sent once more.
    pub fn send(&self, request: &Request<'_>) -> Attempt<Reply> {
        let send = |credential: Option<&Credential>| {
            self.transport.send(request, &Service { name: &self.name, url: &self.base, credential })
        };
        let credential = self.auth.credential(&self.transport)?;
        let reply = send(credential.as_ref())?;
        // Ignore challenges from other hosts after a redirect, because they must not decide where the login is sent.
        let is_challenge = reply.status() == StatusCode::UNAUTHORIZED && reply.url().origin() == self.base.origin();
        if !is_challenge || !self.auth.record_challenge(&reply, credential.as_ref()) {
            return Ok(reply);
        }
        drop(reply);
        send(self.auth.credential(&self.transport)?.as_ref())
    }

    /// Converts a response with an unexpected status to a failure, with the password masked.
    pub fn status_failure(&self, reply: Reply) -> Failure {
        reply.into_failure(self.auth.secret())
    }

    /// Returns the registry's message from an error response, with the password masked.
    pub fn message(&self, reply: Reply) -> Option<String> {
        reply.message(self.auth.secret())
    }

    /// Checks that the token service issues a token for the login, or that the registry accepts the password.
    pub fn check_login(&self) -> Result<()> {
        self.retry(Schedule::Lookup, |_| {
            if let Some(Credential::Bearer(_)) = self.auth.credential(&self.transport)? {
                return Ok(());
            }
            let reply = self.send(&Request::new(Method::GET, self.base.clone()))?;
            match reply.status() {
                status if status.is_success() => Ok(()),
                StatusCode::UNAUTHORIZED => Err(self.auth.rejection(None)),
                StatusCode::FORBIDDEN => Err(self.auth.rejection(self.message(reply))),
                _ => Err(self.status_failure(reply)),
            }
        })
    }
}

/// Sends the version check over each allowed protocol until one gets a response. Returns the base URL and that response.
fn ping(transport: &Transport, name: &str, host: &str, security: Security) -> Attempt<(Url, Reply)> {
    let url =
        |scheme: &str| Url::parse(&format!("{scheme}://{host}/v2/")).map_err(|error| Error::request(format!("{name}: {error}")));
    let get = |scheme: &str| -> Attempt<(Url, Reply)> {
        let request = Request { timeout: PING_TIMEOUT, ..Request::new(Method::GET, url(scheme)?) };
        let reply = transport.send(&request, &Service { name, url: &request.url, credential: None })?;
        // A host may redirect every plain HTTP request to HTTPS. The HTTPS URL then becomes the base URL.
        let is_upgraded =
            reply.url().scheme() == "https" && reply.url().host() == request.url.host() && reply.url().path() == "/v2/";
        Ok((if is_upgraded { reply.url().clone() } else { request.url }, reply))
    };
    let tls_first = match security {
        Security::Plain => return get("http"),
        Security::Verified if !is_loopback(&url("https")?) => return get("https"),
        Security::Verified => false,
        Security::Insecure => true,
    };
    // A server that receives plain HTTP on a TLS port responds with status 400 or closes the connection.
    let is_answer =
        |outcome: &Attempt<(Url, Reply)>| outcome.as_ref().is_ok_and(|(_, reply)| reply.status() != StatusCode::BAD_REQUEST);
    let has_cause = |outcome: &Attempt<(Url, Reply)>, cause: Cause| outcome.as_ref().is_err_and(|failure| failure.cause == cause);
    let first = get(if tls_first { "https" } else { "http" });
    if is_answer(&first) || has_cause(&first, Cause::NoAddress) || (!tls_first && has_cause(&first, Cause::NoResponse)) {
        return first;
    }
    let second = get(if tls_first { "http" } else { "https" });
    if is_answer(&second) {
        return second;
    }
    let (tls, plain) = if tls_first { (first, second) } else { (second, first) };
    if has_cause(&tls, Cause::NotTls) { plain } else { tls }
}
