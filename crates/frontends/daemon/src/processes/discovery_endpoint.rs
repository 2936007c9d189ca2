//! The `roost endpoint-serve` process: a Consul-compatible service discovery endpoint that runs in a container managed by Roost.
//! It reaches the manager through a Unix socket.

use crate::processes::daemon;
use api::{Error, Result, path};
use base::supervise::Scope;
use discovery::{Batch, Command, Outcome};
use edge::{
    consul::{self, Access, DNS_PORTS, ExternalConsul, HTTP_PORT, Options, Upstream},
    dns::Upstreams,
};
use futures_util::{FutureExt as _, StreamExt as _, TryFutureExt as _, future::BoxFuture, stream::BoxStream};
use http::Method;
use std::{
    ffi::OsString,
    net::{IpAddr, Ipv4Addr, SocketAddr},
    path::PathBuf,
    sync::Arc,
};
use wire::client::Client;

/// The endpoint's upstream: a client for the manager's Unix socket.
struct Manager(Client);

impl Upstream for Manager {
    fn submit(&self, commands: Vec<Command>) -> BoxFuture<'_, Result<Vec<Outcome>>> {
        async move { self.0.send(Method::POST, path::DISCOVERY, &commands).await }.boxed()
    }

    fn follow(&self, after: u64) -> BoxStream<'static, Result<Batch>> {
        let client = self.0.clone();
        let path = format!("{}?after={after}", path::DISCOVERY);
        async move { client.lines::<Batch>(Method::GET, &path, None, &[]).await }.try_flatten_stream().boxed()
    }
}

/// The parsed command line of `endpoint-serve`.
struct Flags {
    options: Options,
    upstream: PathBuf,
}

impl Default for Flags {
    fn default() -> Self {
        let options = Options {
            address: IpAddr::V4(Ipv4Addr::UNSPECIFIED),
            node: "roost".to_owned(),
            datacenter: "dc1".to_owned(),
            domain: "consul".to_owned(),
            http: HTTP_PORT,
            dns: DNS_PORTS.to_vec(),
            resolvers: Upstreams::File("/etc/resolv.conf".into()),
            clients: Vec::new(),
            external: None,
        };
        Self { options, upstream: path::SOCKET.into() }
    }
}

impl Flags {
    /// Parses `--name value` pairs. Roost generates these arguments, so an invalid one is a bug in Roost, but it is still
    /// reported as an error.
    fn parse(words: Vec<OsString>) -> Result<Self> {
        let words: Vec<String> = words.into_iter().map(|word| word.to_string_lossy().into_owned()).collect();
        let mut flags = Self::default();
        for pair in words.chunks(2) {
            let [name, value] = pair else { return Err(Error::usage(format!("{} needs a value", pair[0]))) };
            flags.set(name, value)?;
        }
        Ok(flags)
    }

    fn access(&mut self) -> Result<&mut Access> {
        self.options
            .external
            .as_mut()
            .map(|outside| &mut outside.access)
            .ok_or_else(|| Error::usage("--consul has to come first"))
    }

    fn set(&mut self, name: &str, value: &str) -> Result<()> {
        let wrong = || Error::usage(format!("{value:?} is not a valid value for {name}"));
        let options = &mut self.options;
        match name {
            "--address" => options.address = value.parse().map_err(|_| wrong())?,
            "--upstream" => self.upstream = value.into(),
            "--node" => options.node = value.to_owned(),
            "--datacenter" => options.datacenter = value.to_owned(),
            "--domain" => options.domain = value.to_owned(),
            "--http-port" => options.http = value.parse().map_err(|_| wrong())?,
            "--dns-ports" => options.dns = parse_list(value).ok_or_else(wrong)?,
            "--clients" => options.clients = parse_list(value).ok_or_else(wrong)?,
            "--consul" => {
                let (mark, agent) = value.split_once('@').ok_or_else(wrong)?;
                options.external =
                    Some(ExternalConsul { agent: agent.to_owned(), cluster_id: mark.to_owned(), access: Access::default() });
            }
            "--consul-token" => self.access()?.token = Some(value.into()),
            "--consul-authority" => self.access()?.authority = Some(value.into()),
            "--consul-client" => self.access()?.client = Some(value.into()),
            "--consul-name" => self.access()?.server_name = Some(value.into()),
            "--resolvers" => options.resolvers = Upstreams::Fixed(parse_list::<SocketAddr>(value).ok_or_else(wrong)?),
            _ => return Err(Error::usage(format!("endpoint-serve has no option {name}"))),
        }
        Ok(())
    }
}

/// Parses a comma-separated list.
fn parse_list<T: std::str::FromStr>(text: &str) -> Option<Vec<T>> {
    text.split(',').filter(|part| !part.is_empty()).map(|part| part.parse().ok()).collect()
}

/// Runs the endpoint until the process receives SIGTERM or SIGINT.
pub fn run(words: Vec<OsString>) -> Result<()> {
    let flags = Flags::parse(words)?;
    daemon::serve("endpoint", |scope: Scope| async move {
        consul::serve(flags.options, Arc::new(Manager(Client::unix(flags.upstream))), &scope).await?;
        scope.stopping().await;
        Ok(())
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn flags_are_read() {
        let words = ["--address", "10.0.4.10", "--clients", "10.0.0.0/16,192.0.2.0/24", "--dns-ports", "53", "--node", "ep"];
        let flags = Flags::parse(words.map(OsString::from).to_vec()).unwrap();
        assert_eq!((flags.options.clients.len(), flags.options.dns, flags.options.node.as_str()), (2, vec![53], "ep"));
        for words in [&["--address"][..], &["--address", "x"], &["--nothing", "1"]] {
            assert!(Flags::parse(words.iter().map(OsString::from).collect()).is_err(), "{words:?}");
        }
    }
}
