//! The middleware on both sides of authorisation that writes the audit log and applies the rate limits.

use crate::http::forwarded;
use admit::{
    Actor,
    access::{self, Verb, kubernetes::NO_NAMESPACE},
    audit::{Coverage, is_about_project, is_from_host, kubernetes_project, named_object, recorded_path, shortened},
    rate_limit::{self, RateLimit},
};
use api::{
    Error,
    cluster::audit::{ANONYMOUS, AuditChain, AuditRecord, AuditResult, OpenRequest},
    project,
};
use axum::{
    extract::{ConnectInfo, Request, State},
    http::{StatusCode, header},
    middleware::Next,
    response::{IntoResponse as _, Response},
};
use base::sync::IgnorePoison as _;
use cluster::{Cluster, audit};
use std::{
    net::SocketAddr,
    sync::{Arc, Mutex},
    time::Duration,
};
use wire::{
    identity::{DockerClient, Principal},
    server::{ApiError, Json},
};

/// The state of the middleware.
pub struct Recorder {
    cluster: Cluster,
    started: tokio::time::Instant,
    requests: Mutex<RateLimit>,
    sign_ins: Mutex<RateLimit>,
    attempts: Mutex<RateLimit>,
}

impl Recorder {
    pub fn new(cluster: &Cluster) -> Arc<Self> {
        Arc::new(Self {
            cluster: cluster.clone(),
            started: base::env::timer(),
            requests: Mutex::new(RateLimit::REQUESTS),
            sign_ins: Mutex::new(RateLimit::SIGN_INS),
            attempts: Mutex::new(RateLimit::RECORDED_ATTEMPTS),
        })
    }

    /// Counts a request for its user, or else its credential, or else its address. Returns the time to wait, if any.
    fn count(&self, limit: &Mutex<RateLimit>, record: &AuditRecord) -> Option<Duration> {
        let address = record.address.as_ref().filter(|_| record.actor == ANONYMOUS).and_then(|text| text.parse().ok());
        let caller = record.user.as_ref().map(|user| format!("user:{user}")).or_else(|| address.map(rate_limit::source));
        limit.lock().ignore_poison().take(caller.as_ref().unwrap_or(&record.actor), self.started.elapsed()).err()
    }

    /// Returns the response for a caller that has reached its limit of requests, or of failed sign-ins.
    fn limit(&self, record: &AuditRecord, is_failed_sign_in: bool) -> Option<Response> {
        if is_from_host(record) {
            return None;
        }
        let wait = self.count(if is_failed_sign_in { &self.sign_ins } else { &self.requests }, record)?;
        let error = match is_failed_sign_in {
            true => Error::not_allowed("too many sign-ins from this address have failed"),
            false => Error::unreachable("this client has sent too many requests").hint("wait a moment, and repeat the command"),
        };
        let seconds = wait.as_millis().div_ceil(1000).to_string();
        Some((StatusCode::TOO_MANY_REQUESTS, [(header::RETRY_AFTER, seconds)], Json(error)).into_response())
    }

    fn record_attempt(&self, record: &AuditRecord) {
        if self.count(&self.attempts, record).is_none() && self.cluster.check_room().is_ok() {
            audit::record(&self.cluster, AuditChain::Attempt, record);
        } else {
            audit::skip(&self.cluster, AuditChain::Attempt);
        }
    }
}

/// A request without a response yet. It is recorded as interrupted if it is dropped.
struct Exchange {
    recorder: Arc<Recorder>,
    request: Arc<OpenRequest>,
    verb: Verb,
    /// The coverage of a request to the registry. In the API it depends on the caller, who is not known at first.
    coverage: Option<Coverage>,
    has_credentials: bool,
    is_answered: bool,
}

impl Exchange {
    fn new(recorder: Arc<Recorder>, request: &Request, verb: Verb, project: Option<String>) -> Self {
        let (route, has_header) = (request.uri().path(), request.headers().contains_key(header::AUTHORIZATION));
        let actor = match request.extensions().get::<Principal>().filter(|_| !has_header) {
            Some(Principal::Root) => "root".to_owned(),
            Some(Principal::Server { name, .. }) => format!("server:{name}"),
            _ => ANONYMOUS.to_owned(),
        };
        let received = AuditRecord {
            actor,
            address: request.extensions().get::<ConnectInfo<SocketAddr>>().map(|peer| peer.0.ip().to_canonical().to_string()),
            project: project.or_else(|| kubernetes_project(route)),
            objects: named_object(route).into_iter().collect(),
            verb: if access::is_open_path(route) { "sign-in" } else { verb.word() }.to_owned(),
            method: shortened(request.method().as_str()),
            path: recorded_path(route),
            ..AuditRecord::default()
        };
        let has_key = request.extensions().get::<DockerClient>().is_some();
        let has_credentials = has_header || has_key || access::is_open_path(route) || access::is_join_path(route);
        Self {
            recorder,
            request: Arc::new(OpenRequest::new(received)),
            verb,
            coverage: None,
            has_credentials,
            is_answered: false,
        }
    }

    fn chain_for(&self, result: AuditResult) -> Option<AuditChain> {
        let coverage = self.coverage.unwrap_or_else(|| Coverage::of_api(self.verb, &self.request.record()));
        coverage.chain_for(result, self.request.recorded.get().is_some())
    }

    async fn finish(mut self, mut response: Response) -> Response {
        self.is_answered = true;
        let (record, is_admitted) = (audit::final_record(&self.request), self.request.admitted.get().is_some());
        let result = match response.status().as_u16() {
            401 | 403 | 429 => AuditResult::Refused,
            // A project in which the caller has no role is answered like a missing one.
            _ if !is_admitted => AuditResult::Refused,
            400.. => AuditResult::Failed,
            _ => AuditResult::Accepted,
        };
        let Some(chain) = self.chain_for(result) else { return response };
        // Credentials are checked first, so valid ones work from an address that has reached its limit.
        let is_failed_sign_in = result == AuditResult::Refused && self.has_credentials && record.actor == ANONYMOUS;
        if is_failed_sign_in || !is_admitted {
            response = self.recorder.limit(&record, is_failed_sign_in).unwrap_or(response);
        }
        let record = AuditRecord { result, status: Some(response.status().as_u16()), ..record };
        if chain == AuditChain::Attempt {
            self.recorder.record_attempt(&record);
        } else {
            audit::record_now(&self.recorder.cluster, chain, &record).await;
        }
        response
    }
}

impl Drop for Exchange {
    fn drop(&mut self) {
        let result = AuditResult::Interrupted;
        if !self.is_answered && self.chain_for(result).is_some() {
            self.recorder.record_attempt(&AuditRecord { result, ..audit::final_record(&self.request) });
        }
    }
}

/// The middleware outside authorisation, which sees every response.
pub async fn record(State(recorder): State<Arc<Recorder>>, mut request: Request, next: Next) -> Response {
    let restored = forwarded::restore_caller(&recorder.cluster, &mut request);
    let route = access::route(request.method().as_str(), request.uri().path());
    let selected = request.headers().get(project::HEADER).and_then(|value| value.to_str().ok());
    let selected = selected.filter(|_| route.per_project && is_about_project(request.uri().path()));
    let named = request.uri().path().strip_prefix(project::PATH).and_then(|rest| rest.strip_prefix('/'));
    let exchange = Exchange::new(recorder, &request, route.verb, selected.or(named).map(shortened));
    let response = match restored {
        Ok(()) => audit::within(Arc::clone(&exchange.request), next.run(request)).await,
        Err(error) => ApiError(error).into_response(),
    };
    exchange.finish(response).await
}

/// The middleware inside authorisation, which sees the requests that are about to proceed.
pub async fn proceed(State(recorder): State<Arc<Recorder>>, mut request: Request, next: Next) -> Response {
    let Some(open) = audit::current_request() else { return next.run(request).await };
    // The empty list of a namespace in which the caller has no role counts as a refusal.
    if request
        .extensions()
        .get::<Actor>()
        .is_some_and(|actor| actor.scope == NO_NAMESPACE && !actor.is_admin() && actor.account().is_none())
    {
        return next.run(request).await;
    }
    audit::mark_admitted();
    let record = open.record();
    let coverage = Coverage::of_api(access::route(request.method().as_str(), request.uri().path()).verb, &record);
    if coverage != Coverage::Never
        && !access::is_join_path(&open.received.path)
        && let Some(refusal) = recorder.limit(&record, false)
    {
        return refusal;
    }
    if coverage == Coverage::Refusals {
        return audit::outside(next.run(request)).await;
    }
    if let Coverage::Before(chain) = coverage {
        let _ = open.recorded.set(());
        audit::record_now(&recorder.cluster, chain, &record).await;
    }
    if let Some(actor) = request.extensions_mut().get_mut::<Actor>() {
        actor.request = Some(open);
    }
    next.run(request).await
}

/// The middleware in front of the registry, whose handler authorises requests itself.
pub async fn record_registry(State(recorder): State<Arc<Recorder>>, request: Request, next: Next) -> Response {
    let verb = if request.method().is_safe() { Verb::Pull } else { Verb::Push };
    let mut exchange = Exchange::new(recorder, &request, verb, None);
    exchange.coverage = Some(Coverage::of_registry(request.method().as_str(), request.uri().path(), exchange.has_credentials));
    let response = audit::within(Arc::clone(&exchange.request), next.run(request)).await;
    exchange.finish(response).await
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_users_tokens_share_a_limit_and_hosts_have_none() {
        let recorder = Recorder::new(&cluster::sample::cluster().await);
        let allowed = |actor: &str, user: Option<&str>| {
            let record = AuditRecord { actor: actor.to_owned(), user: user.map(str::to_owned), ..AuditRecord::default() };
            (0..6_000).take_while(|_| recorder.limit(&record, false).is_none()).count()
        };
        assert_eq!([allowed("token:a", Some("alice")), allowed("token:b", Some("alice"))], [5_000, 0]);
        assert_eq!([allowed("token:c", None), allowed("root", None), allowed("server:s2", None)], [5_000, 6_000, 6_000]);
        tokio::time::advance(Duration::from_secs(1)).await;
        assert_eq!(allowed("token:b", Some("alice")), 500);
    }
}
