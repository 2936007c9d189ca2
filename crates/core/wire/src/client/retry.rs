//! Repeats a request that was answered with 429, after the time in `Retry-After`. The server has not acted on such a request.

use super::{endpoint::Call, pool::Pool};
use axum::body::{Body, HttpBody as _};
use bytes::Bytes;
use http::{Request, Response, StatusCode};
use hyper::body::Incoming;
use model::Result;
use std::time::Duration;

/// The longest total wait for one request.
const MAX_WAIT: Duration = Duration::from_secs(30);
const MIN_DELAY: Duration = Duration::from_secs(1);

impl Pool {
    /// Waits and returns `true` if the request is to be sent again.
    async fn wait_to_repeat(&self, status: StatusCode, left: &mut Duration) -> bool {
        let asked = self.notices().retry_after.map(|delay| delay.max(MIN_DELAY));
        let Some(delay) = asked.filter(|delay| status == StatusCode::TOO_MANY_REQUESTS && *delay <= *left) else { return false };
        *left -= delay;
        tokio::time::sleep(delay).await;
        true
    }

    /// Like [`Self::exchange`], but honours the server's rate limit.
    pub(super) async fn exchange_within_limit(&self, call: &Call, body: Bytes) -> Result<(StatusCode, Bytes)> {
        let mut left = MAX_WAIT;
        loop {
            let answer = self.exchange(call, body.clone()).await?;
            if !self.wait_to_repeat(answer.0, &mut left).await {
                return Ok(answer);
            }
        }
    }

    /// Sends a request on a dedicated connection. A streamed body cannot be sent again.
    pub(super) async fn stream_within_limit(&self, call: &Call, request: Request<Body>) -> Result<Response<Incoming>> {
        let ((parts, mut body), mut left, mut copy) = (request.into_parts(), MAX_WAIT, None);
        let is_in_memory = body.size_hint().exact().is_some();
        if is_in_memory {
            let bytes = axum::body::to_bytes(body, usize::MAX).await.map_err(|error| model::Error::failed(error.to_string()))?;
            body = Body::from(bytes.clone());
            copy = Some(bytes);
        }
        loop {
            let mut sender = self.connect_for_stream().await?;
            let answer = sender.send_request(Request::from_parts(parts.clone(), body)).await;
            let answer = answer.map_err(|error| self.endpoint.connection_error(call, &error))?;
            self.record_notices(&answer);
            let (status, Some(bytes)) = (answer.status(), copy.clone()) else { return Ok(answer) };
            if !self.wait_to_repeat(status, &mut left).await {
                return Ok(answer);
            }
            body = Body::from(bytes);
        }
    }
}
