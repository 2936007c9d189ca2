//! Limits what an `ADD` step reaches in a confined build.
//!
//! The download connects from a confined build network, which the firewall keeps away from containers. Its HTTP client refuses
//! loopback and link-local addresses.

use crate::error::{Error, Result};
use driver::BuildNetworkDriver;
use model::InstanceId;
use reqwest::{
    ClientBuilder, Url,
    dns::{Addrs, Name, Resolve, Resolving},
    redirect::Policy,
};
use std::{
    net::{IpAddr, SocketAddr},
    path::PathBuf,
};
use tokio::runtime::{Builder, Handle, Runtime};

const REFUSAL: &str = "a project cannot download from a loopback or link-local address";

/// The resolver and the network of one download. The network is removed on drop.
pub struct Confinement<'a> {
    networks: &'a dyn BuildNetworkDriver,
    id: InstanceId,
    lookups: Runtime,
}

impl<'a> Confinement<'a> {
    /// Starts the resolver. It stays in the thread's current network, because the name server may listen on loopback.
    pub fn new(networks: &'a dyn BuildNetworkDriver) -> Result<Self> {
        let lookups = Builder::new_multi_thread().worker_threads(1).build().map_err(Error::io("start a resolver"))?;
        Ok(Self { networks, id: InstanceId(u64::from_be_bytes(base::env::random_bytes())), lookups })
    }

    /// Creates the network, and returns the path of its namespace.
    pub fn open_network(&self) -> Result<PathBuf> {
        Ok(self.networks.open_confined(self.id)?.path)
    }

    /// Checks the first URL, and makes the client check each redirect and each resolved name.
    pub fn restrict(&self, client: ClientBuilder, url: &str) -> Result<ClientBuilder> {
        if Url::parse(url).is_ok_and(|url| has_closed_address(&url)) {
            return Err(Error::Invalid(format!("ADD {url}: {REFUSAL}")));
        }
        let redirects = Policy::custom(|attempt| match has_closed_address(attempt.url()) {
            true => attempt.error(REFUSAL),
            false => Policy::default().redirect(attempt),
        });
        Ok(client.redirect(redirects).dns_resolver(Resolver(self.lookups.handle().clone())))
    }
}

impl Drop for Confinement<'_> {
    fn drop(&mut self) {
        if let Err(error) = self.networks.close(self.id) {
            tracing::warn!(%error, "a download's network stays until the agent starts again");
        }
    }
}

/// The system's resolver, without closed addresses.
struct Resolver(Handle);

impl Resolve for Resolver {
    fn resolve(&self, name: Name) -> Resolving {
        let lookup = self.0.spawn(open_addresses(name.as_str().to_owned()));
        Box::pin(async move { Ok(Box::new(lookup.await??.into_iter()) as Addrs) })
    }
}

async fn open_addresses(host: String) -> std::io::Result<Vec<SocketAddr>> {
    let open: Vec<_> = tokio::net::lookup_host((host, 0)).await?.filter(|address| !is_closed(address.ip())).collect();
    if open.is_empty() { Err(std::io::Error::other(REFUSAL)) } else { Ok(open) }
}

/// Whether a URL's host is a closed address. The client does not pass addresses to the resolver.
fn has_closed_address(url: &Url) -> bool {
    url.host_str().unwrap_or_default().trim_matches(['[', ']']).parse::<IpAddr>().is_ok_and(is_closed)
}

/// Whether an address is loopback or link-local. A connection to the unspecified address goes to loopback.
fn is_closed(address: IpAddr) -> bool {
    match address.to_canonical() {
        IpAddr::V4(address) => address.is_loopback() || address.is_unspecified() || address.is_link_local(),
        IpAddr::V6(address) => address.is_loopback() || address.is_unspecified() || address.is_unicast_link_local(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn loopback_and_link_local_addresses_are_closed_in_every_notation() {
        let closed = |host: &str| has_closed_address(&Url::parse(&format!("http://{host}/file")).unwrap());
        for host in ["127.3.2.1:80", "2130706433", "0.0.0.0", "169.254.1.1", "[::1]", "[::]", "[fe80::1]", "[::ffff:127.0.0.1]"] {
            assert!(closed(host), "{host}");
        }
        for host in ["192.0.2.1", "192.168.1.1:8080", "[2001:db8::1]", "127.0.0.1.example"] {
            assert!(!closed(host), "{host}");
        }
    }
}
