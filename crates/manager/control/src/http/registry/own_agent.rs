//! Forwards requests to the agent on the manager's server, whose content store backs the registry.
//!
//! An agent that is busy or restarting accepts no connection for some seconds. Clients such as skopeo abandon a whole push at the
//! first error, so the registry waits for the agent instead of failing.

use api::{Kind, image::registry::OciError};
use axum::{
    body::{Body, HttpBody as _},
    extract::Request,
    response::Response,
};
use base::{backoff::Backoff, sync::IgnorePoison as _};
use futures_util::{StreamExt as _, stream};
use service::images::registry::registry_error;
use std::{
    sync::{Arc, Mutex},
    time::Duration,
};
use wire::client::Client;

/// How long a request waits for the agent. It is less than the 60 s after which Roost's own client gives up a download.
const MAX_WAIT: Duration = Duration::from_secs(40);
const FIRST_DELAY: Duration = Duration::from_millis(100);
const MAX_DELAY: Duration = Duration::from_secs(2);

/// Forwards a request, and repeats it while the agent is unreachable and nothing of the body has been read.
pub async fn forward(agent: &Client, request: Request) -> Result<Response, OciError> {
    let (parts, body) = request.into_parts();
    let is_empty = body.is_end_stream();
    let unread = UnreadBody(Arc::new(Mutex::new(Some(body))));
    let (deadline, mut backoff) = (base::env::timer() + MAX_WAIT, Backoff::new(FIRST_DELAY, MAX_DELAY));
    loop {
        let body = if is_empty { Body::empty() } else { unread.lend() };
        let error = match agent.forward(Request::from_parts(parts.clone(), body)).await {
            Ok(response) => return Ok(response),
            Err(error) => error,
        };
        if error.kind != Kind::Unreachable || !unread.is_whole() || base::env::timer() >= deadline {
            return Err(registry_error(error));
        }
        tokio::time::sleep(backoff.next_delay()).await;
    }
}

/// A request's body until an attempt begins to read it.
struct UnreadBody(Arc<Mutex<Option<Body>>>);

impl UnreadBody {
    /// Returns a body that takes over the original when it is first read.
    fn lend(&self) -> Body {
        let shared = Arc::clone(&self.0);
        let taken = stream::once(async move { shared.lock().ignore_poison().take().unwrap_or_default() });
        Body::from_stream(taken.flat_map(Body::into_data_stream))
    }

    fn is_whole(&self) -> bool {
        self.0.lock().ignore_poison().is_some()
    }
}
