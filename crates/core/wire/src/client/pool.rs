//! The connection pool for one server. A few idle connections are kept for small requests.

use super::endpoint::{Call, Endpoint};
use crate::{
    connection::{
        io::{Connection, connect_tls, connect_unix, handshake},
        race::connect_any,
    },
    server::{Breaker, connect_in_process},
};
use axum::body::Body;
use base::{env, supervise::Scope, sync::IgnorePoison as _};
use bytes::Bytes;
use http::{Method, Response, StatusCode};
use http_body_util::{BodyExt as _, LengthLimitError, Limited};
use hyper::{
    body::Incoming,
    client::conn::http1::{self, SendRequest},
};
use hyper_util::rt::TokioIo;
use model::{Error, Result, cluster::managers::STALE_HEADER};
use std::{
    sync::{Mutex, MutexGuard},
    time::{Duration, Instant},
};
use tokio_util::sync::CancellationToken;

/// Idle connections kept for one server.
const IDLE_MAX: usize = 4;
/// How long an idle connection is kept. It is less than [`crate::server::HEADER_TIMEOUT`], after which the server closes it.
const IDLE_TIMEOUT: Duration = Duration::from_secs(25);
/// How long after a successful request its connection may be reused for a stream. It is short because a stream cannot be retried
/// if the connection is stale.
const STREAM_REUSE_WINDOW: Duration = Duration::from_millis(100);

pub(crate) type Sender = SendRequest<Body>;

pub(crate) struct Pool {
    pub endpoint: Endpoint,
    /// The tasks that drive the connections. Each ends when its connection is no longer used.
    pub tasks: Scope,
    idle: Mutex<Vec<(Sender, Instant)>>,
    /// When [`Self::offer_to_stream`] last allowed a streaming request to reuse an idle connection.
    offered: Mutex<Option<Instant>>,
    /// Aborts all connections when it is cancelled.
    pub closed: Option<CancellationToken>,
    notices: Mutex<Notices>,
}

/// What the responses so far have said about the manager that sent them.
#[derive(Default)]
pub(crate) struct Notices {
    /// The value of the last [`STALE_HEADER`].
    pub stale_age: Option<Duration>,
    pub ignores_stale: bool,
    pub misdirected: bool,
    /// The delay that the last response with the status 429 asked for.
    pub retry_after: Option<Duration>,
}

/// A failed request, with whether it is safe to retry.
struct RequestFailure {
    can_retry: bool,
    error: Error,
}

impl Pool {
    pub fn new(endpoint: Endpoint) -> Self {
        Self {
            endpoint,
            tasks: Scope::new(),
            idle: Mutex::default(),
            offered: Mutex::default(),
            closed: None,
            notices: Mutex::default(),
        }
    }

    pub fn notices(&self) -> MutexGuard<'_, Notices> {
        self.notices.lock().ignore_poison()
    }

    pub fn record_notices(&self, answer: &Response<Incoming>) {
        let seconds = answer.headers().get(STALE_HEADER).and_then(|value| value.to_str().ok()?.parse::<u64>().ok());
        let mut notices = self.notices();
        notices.stale_age = seconds.map(Duration::from_secs).or(notices.stale_age);
        if answer.status() == StatusCode::TOO_MANY_REQUESTS {
            let delay =
                answer.headers().get(http::header::RETRY_AFTER).and_then(|value| value.to_str().ok()?.parse::<u64>().ok());
            notices.retry_after = delay.map(Duration::from_secs);
        }
        notices.misdirected |= answer.status() == StatusCode::MISDIRECTED_REQUEST;
    }

    /// Lets a stream that starts immediately afterwards reuse an idle connection.
    pub fn offer_to_stream(&self) {
        *self.offered.lock().ignore_poison() = Some(env::instant());
    }

    /// Returns an idle connection if [`Self::offer_to_stream`] was called just before, or else a new connection.
    pub async fn connect_for_stream(&self) -> Result<Sender> {
        let offered = self.offered.lock().ignore_poison().take();
        match offered.filter(|at| at.elapsed() < STREAM_REUSE_WINDOW).and_then(|_| self.take_idle()) {
            Some(sender) => Ok(sender),
            None => self.connect().await,
        }
    }

    async fn dial(&self) -> Result<Connection> {
        let io: Connection = match &self.endpoint {
            Endpoint::Unix(path) => Box::new(connect_unix(path).await?),
            Endpoint::Tls(remote) => Box::new(connect_tls(remote).await?),
            Endpoint::AnyOf(first, others) => connect_any(std::iter::once(first).chain(others).collect()).await?.1,
            Endpoint::Dialled(remote, dial) => Box::new(handshake(remote, dial().await?).await?),
            Endpoint::InProcess { router, address, .. } => connect_in_process(router.clone(), *address, &self.tasks)?,
            Endpoint::Linked(linked) => linked.connect().await.map_err(|error| linked.explain(error))?,
        };
        Ok(io)
    }

    async fn dial_until(&self, closed: &CancellationToken) -> Result<Connection> {
        let io = closed.run_until_cancelled(self.dial()).await;
        let io = io.ok_or_else(|| Error::unreachable(format!("{} is no longer in use", self.endpoint.name())))??;
        let breaker = Breaker::default();
        breaker.arm(closed);
        Ok(Box::new(breaker.guard(io)))
    }

    /// Opens a new connection.
    pub async fn connect(&self) -> Result<Sender> {
        // Boxing keeps the handshake's state out of the future of every request.
        let io = match &self.closed {
            Some(closed) => Box::pin(self.dial_until(closed)).await?,
            None => Box::pin(self.dial()).await?,
        };
        let opened = http1::handshake(TokioIo::new(io)).await;
        let (sender, connection) =
            opened.map_err(|e| Error::unreachable(format!("{} does not speak HTTP: {e}", self.endpoint.name())))?;
        self.tasks.job(async move {
            if let Err(error) = connection.with_upgrades().await {
                tracing::debug!(%error, "connection broke off");
            }
        });
        Ok(sender)
    }

    /// Sends a small request over an idle connection, or a new one. If the idle connection is stale, the request is retried once
    /// on a new one, provided that it was not sent or is a `GET`.
    pub async fn exchange(&self, call: &Call, body: Bytes) -> Result<(StatusCode, Bytes)> {
        if let Some(kept) = self.take_idle() {
            match self.try_exchange(kept, call, body.clone()).await {
                Err(RequestFailure { can_retry: true, error }) => tracing::debug!(%error, "kept connection was stale"),
                Err(RequestFailure { error, .. }) => return Err(error),
                Ok(answer) => return Ok(answer),
            }
        }
        let fresh = self.connect().await?;
        self.try_exchange(fresh, call, body).await.map_err(|broken| broken.error)
    }

    async fn try_exchange(&self, mut sender: Sender, call: &Call, body: Bytes) -> Result<(StatusCode, Bytes), RequestFailure> {
        let idempotent = call.method == Method::GET;
        let broken = |error| RequestFailure { can_retry: idempotent, error };
        let request =
            self.endpoint.request(call, Body::from(body)).map_err(|error| RequestFailure { can_retry: false, error })?;
        let answer = sender.try_send_request(request).await.map_err(|mut unsent| RequestFailure {
            can_retry: idempotent || unsent.take_message().is_some(),
            error: self.endpoint.connection_error(call, unsent.error()),
        })?;
        self.record_notices(&answer);
        let answer = collect(call, &self.endpoint, answer).await.map_err(broken)?;
        self.put_idle(sender);
        Ok(answer)
    }

    fn take_idle(&self) -> Option<Sender> {
        let now = env::instant();
        let mut idle = self.lock();
        idle.retain(|(sender, since)| sender.is_ready() && now.duration_since(*since) < IDLE_TIMEOUT);
        idle.pop().map(|(sender, _)| sender)
    }

    fn put_idle(&self, sender: Sender) {
        let mut idle = self.lock();
        if idle.len() < IDLE_MAX && !sender.is_closed() {
            idle.push((sender, env::instant()));
        }
    }

    fn lock(&self) -> MutexGuard<'_, Vec<(Sender, Instant)>> {
        self.idle.lock().ignore_poison()
    }
}

/// Reads a whole response up to the call's limit.
pub(crate) async fn collect(call: &Call, endpoint: &Endpoint, answer: Response<Incoming>) -> Result<(StatusCode, Bytes)> {
    let status = answer.status();
    match Limited::new(answer.into_body(), call.max_response).collect().await {
        Ok(body) => Ok((status, body.to_bytes())),
        Err(error) if error.is::<LengthLimitError>() => {
            Err(Error::failed(format!("the answer to {call} is longer than {} MiB", call.max_response >> 20)))
        }
        Err(error) => Err(match error.downcast_ref::<hyper::Error>() {
            Some(error) => endpoint.connection_error(call, error),
            None => Error::unreachable(format!("the answer to {call} broke off: {error}")),
        }),
    }
}
