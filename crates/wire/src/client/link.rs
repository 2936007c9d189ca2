//! Connects to a manager with the connection link of a CLI context. The link has several addresses, a pinned CA and a bearer
//! token.

use crate::connection::{
    io::{CONNECT_TIMEOUT, Connection, connect_tls},
    tls::Remote,
};
use api::{
    Error, Result,
    cluster::access::{ApiAddress, Link},
};
use futures_util::{StreamExt as _, stream::FuturesUnordered};
use http::HeaderValue;
use std::{
    sync::atomic::{AtomicUsize, Ordering},
    time::Duration,
};
use tokio::{net::lookup_host, time::timeout};

/// The delay before the next address is tried in parallel (RFC 8305, section 5).
const ATTEMPT_DELAY: Duration = Duration::from_millis(250);

pub(crate) struct LinkConnector {
    link: Link,
    pub authorization: HeaderValue,
    /// Index of the address that answered last. It is tried first.
    preferred: AtomicUsize,
}

impl LinkConnector {
    pub fn new(link: Link) -> Result<Self> {
        let header = HeaderValue::try_from(format!("Bearer {}", link.token));
        let mut authorization = header.map_err(|_| Error::usage("the token cannot be sent as a header"))?;
        authorization.set_sensitive(true);
        Ok(Self { link, authorization, preferred: AtomicUsize::new(0) })
    }

    /// The address in use.
    pub fn address(&self) -> String {
        self.link.addresses.get(self.preferred.load(Ordering::Relaxed)).map(ToString::to_string).unwrap_or_default()
    }

    /// Connects to the first address whose TLS handshake is verified. An impostor at one address therefore neither blocks the
    /// others nor sees the token.
    pub async fn connect(&self) -> Result<Connection> {
        let mut attempts = Vec::new();
        for (index, address) in self.link.addresses.iter().enumerate() {
            attempts.push(async move { Ok((index, self.connect_to(address).await?)) });
        }
        attempts.rotate_left(self.preferred.load(Ordering::Relaxed));
        let (index, connection) = race(attempts).await?;
        self.preferred.store(index, Ordering::Relaxed);
        Ok(connection)
    }

    async fn connect_to(&self, ApiAddress { host, port }: &ApiAddress) -> Result<Connection> {
        let found = timeout(CONNECT_TIMEOUT, lookup_host((host.as_str(), *port))).await.unwrap_or_else(|late| Err(late.into()));
        let found = found.map_err(|error| Error::unreachable(format!("cannot resolve {host}: {error}")))?;
        let attempt = |address| async move { connect_tls(&Remote::pinned(address, &self.link.authority)?).await };
        let attempts = found.map(attempt).collect();
        Ok(Box::new(race(attempts).await?))
    }
}

/// Returns the first successful attempt. Each attempt starts when an earlier one fails, or after [`ATTEMPT_DELAY`].
async fn race<T>(attempts: Vec<impl Future<Output = Result<T>>>) -> Result<T> {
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
