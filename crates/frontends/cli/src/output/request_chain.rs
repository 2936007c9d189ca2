//! Draws the request chain of a managed service or URL: each hop from the name to the backends, with the first broken hop marked.

use crate::{
    output::{self, Format},
    resource,
};
use api::{
    Error, Kind as ErrorKind, Name, Result,
    error::printable,
    network::request_chain::{Chain, Link, Part},
    path,
    resource::{Backend, Kind, RecordView},
    view::ServerView,
};
use http::Uri;
use std::{
    net::{IpAddr, SocketAddr},
    time::Duration,
};
use wire::{client::Client, web_request::Get};

/// The timeout for the test request to a URL.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);

/// Returns the request chain (the hops from name to backends) of the managed service with this name, if the service exists.
pub async fn find(client: &Client, name: &str) -> Result<Option<Chain>> {
    let Ok(name) = name.parse::<Name>() else { return Ok(None) };
    match client.get(&format!("{}/{name}", path::CHAINS)).await {
        Err(error) if error.kind == ErrorKind::NotFound => Ok(None),
        other => other.map(Some),
    }
}

/// Warns about each of `backends` that currently accepts no requests. The service keeps such a backend, because it may start
/// later.
pub async fn warn_about_broken_backends(client: &Client, name: &Name, backends: &[Backend]) -> Result<()> {
    let chain = find(client, name.as_str()).await?.unwrap_or_default();
    for backend in backends.iter().map(Backend::to_string) {
        let faults: Option<Vec<_>> =
            chain.links_of_kind(Part::Backend).filter(|link| link.name == backend).map(|link| link.fault.as_ref()).collect();
        if let Some(why) = faults.into_iter().flatten().next() {
            crate::output::message::note(&format!("warning: backend {backend} takes no requests now: {}", printable(why)));
        }
    }
    Ok(())
}

/// Traces a URL from this machine: resolves its host, finds the service that has the site, and sends a real request.
pub async fn trace_url(client: &Client, text: &str) -> Result<Chain> {
    let text = &wire::certificates::site::ascii_url(text);
    let url = if text.contains("://") { text.to_owned() } else { format!("http://{text}") };
    let uri = url.parse::<Uri>().map_err(|_| Error::usage(format!("{text:?} is not a URL")))?;
    let host = uri.host().unwrap_or_default().to_ascii_lowercase();
    let port = uri.port_u16().unwrap_or(if uri.scheme_str() == Some("https") { 443 } else { 80 });
    let servers: Vec<ServerView> = client.get(path::SERVERS).await?;
    let mut views = resource::fetch_all(client, &[Kind::Webserver, Kind::Lb]).await?;
    views.retain(|view| view.record.spec.frontends().iter().any(|front| front.matches_host(&host)));
    let first = views.first().ok_or_else(|| Error::not_found(format!("no web server or load balancer has the site {host}")))?;
    let found = tokio::net::lookup_host((host.as_str(), port)).await.ok().and_then(|all| all.min_by_key(SocketAddr::is_ipv6));
    let meant = views.iter().find(|view| found.is_some_and(|at| addresses(view, &servers).contains(&at.ip())));
    let view = meant.unwrap_or(first);
    let own = addresses(view, &servers).first().map(|address| SocketAddr::new(*address, port));
    let mut chain: Chain = client.get(&format!("{}/{}?host={}", path::CHAINS, view.record.name, path::segment(&host))).await?;
    // Send no request if the cluster is a sandbox: seen from outside, the sandbox's addresses belong to other hosts.
    if let Some(sandbox) = client.socket().and_then(|socket| socket.strip_prefix(path::SANDBOX_DIR).ok()?.iter().next()) {
        let sandbox = sandbox.display();
        crate::output::message::note(&format!(
            "for a real request, type: roost sandbox enter --name {sandbox} s1 -- roost why {url}"
        ));
        return Ok(chain);
    }
    let answer = match found.or(own) {
        Some(at) => Some(probe_url(&url, at).await),
        None => None,
    };
    // The name may point to a router or a CDN, so an unexpected address counts as a fault only if the request fails too.
    let is_astray = meant.is_none() && answer.as_ref().is_some_and(|answer| answer.fault.is_some());
    let fix = own.map(|at| format!(": point it to {}", at.ip())).unwrap_or_default();
    let name = match found {
        None => Link::new(Part::Name, &host, "").with_fault(Some(format!("this machine cannot resolve it{fix}"))),
        Some(at) => Link::new(Part::Name, &host, format!("is {}", at.ip()))
            .with_fault(is_astray.then(|| format!("that is not {}{fix}", view.record.name))),
    };
    chain.links = std::iter::once(name).chain(chain.links).chain(answer).collect();
    Ok(chain)
}

/// Returns the addresses at which a service is reachable, preferred address first.
fn addresses(view: &RecordView, servers: &[ServerView]) -> Vec<IpAddr> {
    let is_published = view.record.spec.clone().ports().is_some_and(|ports| !ports.is_empty());
    let homes = servers
        .iter()
        .filter(|server| is_published && view.runs.iter().any(|runs| runs.server.as_ref() == Some(&server.spec.name)));
    let floating = view.record.spec.floating_ip().map(|vip| vip.address);
    floating
        .into_iter()
        .chain(homes.map(|server| server.spec.address))
        .chain(view.runs.iter().filter_map(|runs| Some(runs.address?.into())))
        .collect()
}

async fn probe_url(url: &str, address: SocketAddr) -> Link {
    let get = Get { url, address, verify: true };
    let link = |detail| Link::new(Part::Answer, format!("from {address}"), detail);
    match tokio::time::timeout(REQUEST_TIMEOUT, get.send())
        .await
        .unwrap_or_else(|_| Err(format!("none within {} s", REQUEST_TIMEOUT.as_secs())))
    {
        Ok(answer) => {
            link(format!("status {}", answer.status)).with_fault((answer.status >= 500).then(|| "the request fails".to_owned()))
        }
        Err(why) => link(String::new()).with_fault(Some(why)),
    }
}

/// Prints a request chain (the hops from a name to its backends) as a diagram, or in a machine-readable format.
pub fn print(chain: &Chain, format: Format) -> Result<()> {
    if format == Format::Table { output::print(&draw(chain)) } else { output::print_object(chain, &[], format) }
}

/// Renders a request chain as text. Each kind of hop is indented one level more than the previous kind.
fn draw(chain: &Chain) -> String {
    let parts: std::collections::BTreeSet<Part> = chain.links.iter().map(|link| link.part).collect();
    let first = chain.links.iter().position(|link| link.fault.is_some() && !link.starting);
    let line = |(at, link): (usize, &Link)| {
        let depth = if link.part == Part::Answer { 0 } else { parts.range(..link.part).count() };
        let arrow = depth.checked_sub(1).map(|depth| "  ".repeat(depth) + "→ ").unwrap_or_default();
        let said = format!("{arrow}{} {}  {}", format!("{:?}", link.part).to_lowercase(), link.name, link.detail);
        match &link.fault {
            None => format!("✓ {}\n", said.trim_end()),
            Some(why) if link.starting => format!("… {}: still starting ({})\n", said.trim_end(), printable(why)),
            Some(why) => format!(
                "✗ {}: {}{}\n",
                said.trim_end(),
                printable(why),
                if first == Some(at) { "  ← first broken hop" } else { "" }
            ),
        }
    };
    chain.links.iter().enumerate().map(line).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_first_broken_hop_is_marked() {
        let down = |name| Link::new(Part::Backend, name, "").with_fault(Some("down".to_owned()));
        let links =
            vec![Link::new(Part::Container, "ha1", "on s1"), Link::new(Part::Site, "http://*", ""), down("a:1"), down("b:1")];
        let expected =
            "✓ container ha1  on s1\n✓ → site http://*\n✗   → backend a:1: down  ← first broken hop\n✗   → backend b:1: down\n";
        assert_eq!(draw(&Chain { links, ..Chain::default() }), expected);
    }
}
