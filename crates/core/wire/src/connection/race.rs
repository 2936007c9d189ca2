//! Connects to the first of several addresses that answers.

use super::{
    io::{Connection, connect_tls},
    tls::Remote,
};
use futures_util::{StreamExt as _, stream::FuturesUnordered};
use model::{Error, Result};
use std::{net::SocketAddr, time::Duration};
use tokio::time::timeout;

/// The delay before the next address is tried in parallel (RFC 8305, section 5).
const ATTEMPT_DELAY: Duration = Duration::from_millis(250);

/// Returns the address of the first server whose TLS handshake is verified, and the connection to it.
pub(crate) async fn connect_any(remotes: Vec<&Remote>) -> Result<(SocketAddr, Connection)> {
    let mut attempts = Vec::new();
    for remote in remotes {
        attempts.push(async move { Ok((remote.address, Box::new(connect_tls(remote).await?) as Connection)) });
    }
    race(attempts).await
}

/// Returns the first successful attempt. Each attempt starts when an earlier one fails, or after [`ATTEMPT_DELAY`].
pub(crate) async fn race<T>(attempts: Vec<impl Future<Output = Result<T>>>) -> Result<T> {
    let (mut waiting, mut running, mut errors) = (attempts.into_iter(), FuturesUnordered::new(), Vec::new());
    loop {
        running.extend(waiting.next());
        match timeout(ATTEMPT_DELAY, running.next()).await {
            Ok(Some(Ok(winner))) => return Ok(winner),
            Ok(Some(Err(error))) => errors.push(error),
            Ok(None) if errors.len() == 1 => return Err(errors.remove(0)),
            Ok(None) => break,
            Err(_) => {}
        }
    }
    let details = errors.into_iter().flat_map(|error| if error.details.is_empty() { vec![error.message] } else { error.details });
    Err(Error { details: details.collect(), ..Error::unreachable("the manager answers at none of its addresses") })
}

#[cfg(test)]
mod tests {
    use super::*;

    async fn attempt(millis: u64, succeeds: bool) -> Result<u64> {
        tokio::time::sleep(Duration::from_millis(millis)).await;
        if succeeds { Ok(millis) } else { Err(Error::unreachable(millis.to_string())) }
    }

    #[tokio::test(start_paused = true)]
    async fn a_silent_address_costs_one_head_start_and_a_refusing_one_nothing() {
        let began = base::env::timer();
        assert_eq!(race(vec![attempt(3000, false), attempt(0, false), attempt(10, true)]).await, Ok(10));
        assert_eq!(began.elapsed(), ATTEMPT_DELAY + Duration::from_millis(10));
        assert_eq!(race(vec![attempt(900, true), attempt(1, false)]).await, Ok(900));
        assert_eq!(race(vec![attempt(900, false), attempt(1, false)]).await.unwrap_err().details, ["1", "900"]);
    }
}
