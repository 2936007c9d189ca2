//! Connects to a manager with the connection link of a CLI context. The link has several addresses, a pinned CA and a bearer
//! token.

use super::outage;
use crate::connection::{
    io::{CONNECT_TIMEOUT, Connection, connect_tls},
    race::race,
    tls::Remote,
};
use http::HeaderValue;
use model::{
    Error, Kind, Result,
    cluster::access::{ApiAddress, Link},
};
use std::sync::{
    OnceLock,
    atomic::{AtomicUsize, Ordering},
};
use tokio::{net::lookup_host, time::timeout};

pub(crate) struct LinkConnector {
    link: Link,
    pub authorization: HeaderValue,
    /// Index of the address that answered last. It is tried first.
    preferred: AtomicUsize,
    /// The fingerprint of the CA that has replaced the pinned one.
    successor: OnceLock<String>,
}

impl LinkConnector {
    pub fn new(link: Link) -> Result<Self> {
        let header = HeaderValue::try_from(format!("Bearer {}", link.token));
        let mut authorization = header.map_err(|_| Error::usage("the token cannot be sent as a header"))?;
        authorization.set_sensitive(true);
        Ok(Self { link, authorization, preferred: AtomicUsize::new(0), successor: OnceLock::new() })
    }

    pub fn replaced_authority(&self) -> Option<(&str, &str)> {
        Some((self.link.authority.as_str(), self.successor.get()?.as_str()))
    }

    /// The address in use.
    pub fn address(&self) -> String {
        self.link.addresses.get(self.preferred.load(Ordering::Relaxed)).map(ToString::to_string).unwrap_or_default()
    }

    /// Adds the way to recover to a failure to connect. Several addresses may be those of one manager or of several.
    pub fn explain(&self, cause: Error) -> Error {
        let error = outage::explain(&self.address(), cause);
        if error.kind != Kind::Unreachable || self.link.addresses.len() < 2 {
            return error;
        }
        error.detail("if the cluster has several managers, run `roost cluster status` on one of them")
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
        let attempt = |address| async move {
            let remote = Remote::pinned(address, &self.link.authority)?;
            let stream = connect_tls(&remote).await?;
            if let Some(issuer) = remote.issuer.get().filter(|issuer| **issuer != self.link.authority) {
                self.successor.get_or_init(|| issuer.clone());
            }
            Ok::<_, Error>(stream)
        };
        let attempts = found.map(attempt).collect();
        Ok(Box::new(race(attempts).await?))
    }
}
