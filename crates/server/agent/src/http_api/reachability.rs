//! The API handler that tests network reachability. The manager calls it to find the broken hop on a network path.

use super::AppState;
use axum::extract::State;
use base::supervise::Scope;
use model::{
    error::Error,
    network::connectivity::{ATTEMPTS_MAX, ConnectivityProbe, Outcome},
};
use std::sync::Arc;
use wire::server::{ApiError, Body, Json};

/// The maximum number of concurrent attempts. Each unanswered attempt takes two seconds.
const MAX_CONCURRENT: usize = 64;

/// Handles `POST /v1/reach`: runs the connection attempts and returns the outcome of each.
pub async fn attempt(State(ctx): AppState, Body(attempts): Body<Vec<ConnectivityProbe>>) -> Result<Json<Vec<Outcome>>, ApiError> {
    if attempts.len() > ATTEMPTS_MAX {
        return Err(ApiError(Error::usage(format!("{} attempts are too many: at most {ATTEMPTS_MAX}", attempts.len()))));
    }
    let mut outcomes = Vec::with_capacity(attempts.len());
    for some in attempts.chunks(MAX_CONCURRENT) {
        let tried = some.iter().cloned().map(|attempt| {
            let reach = Arc::clone(&ctx.drivers.reach);
            Scope::blocking(move || reach.attempt(&attempt))
        });
        for outcome in futures_util::future::join_all(tried).await {
            outcomes.push(outcome.unwrap_or_else(Outcome::Refused));
        }
    }
    Ok(Json(outcomes))
}
