//! The server's side of the HTTP upgrade to `roost-stream/1`, the framed protocol of `exec` and `attach`.

use super::{ApiError, ConnectionPermit};
use crate::connection::io::Upgraded;
use axum::response::{IntoResponse as _, Response};
use futures_util::future::BoxFuture;
use http::{HeaderValue, StatusCode, header, request::Parts};
use hyper::upgrade::OnUpgrade;
use model::{Error, Result, stream::PROTOCOL};
use std::{any::Any, borrow::BorrowMut, sync::Arc};

/// Returns the upgrade response, and a future for the stream that follows once it is sent. Await the future in a separate task.
/// If the request did not ask for [`PROTOCOL`], the response is an error and the future fails.
pub fn upgrade(mut parts: impl BorrowMut<Parts>) -> (Response, BoxFuture<'static, Result<Upgraded>>) {
    let parts = parts.borrow_mut();
    let asked =
        parts.headers.get(header::UPGRADE).is_some_and(|value| value.as_bytes().eq_ignore_ascii_case(PROTOCOL.as_bytes()));
    let Some(stream) = take_upgrade(parts).filter(|_| asked) else {
        let error =
            Error::usage(format!("{} is a stream: ask with `Connection: upgrade` and `Upgrade: {PROTOCOL}`", parts.uri.path()));
        let mut response = ApiError(error.clone()).into_response();
        *response.status_mut() = StatusCode::UPGRADE_REQUIRED;
        response.headers_mut().insert(header::UPGRADE, HeaderValue::from_static(PROTOCOL));
        return (response, Box::pin(async { Err(error) }));
    };
    let mut response = StatusCode::SWITCHING_PROTOCOLS.into_response();
    response.headers_mut().insert(header::CONNECTION, HeaderValue::from_static("upgrade"));
    response.headers_mut().insert(header::UPGRADE, HeaderValue::from_static(PROTOCOL));
    (response, stream)
}

/// Returns a future for the stream that follows a response with status 101, or `None` if the request cannot be upgraded.
pub fn take_upgrade(parts: &mut Parts) -> Option<BoxFuture<'static, Result<Upgraded>>> {
    let place = parts.extensions.get::<ConnectionPermit>().cloned();
    let pending = parts.extensions.remove::<OnUpgrade>()?;
    let stream = async move {
        let io =
            pending.await.map_err(|e| Error::unreachable(format!("the client disconnected before the stream began: {e}")))?;
        Ok(Upgraded::new(io, place.map(|place| place as Arc<dyn Any + Send + Sync>)))
    };
    Some(Box::pin(stream))
}
