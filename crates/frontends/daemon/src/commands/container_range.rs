//! Chooses a new cluster's range for containers, so that it hides no network that this machine has a route to.

use api::{Error, Result};
use ipnet::{IpNet, Ipv4Net};
use std::net::{IpAddr, Ipv4Addr};

/// A route with a shorter prefix is a part of a default route, as in the two halves that OpenVPN adds.
const MIN_PREFIX_LEN: u8 = 8;

/// Returns the range that the user has `asked` for, or else a free one. It warns if the range overlaps a route.
pub fn choose(asked: Option<&str>, address: IpAddr) -> Result<Ipv4Net> {
    let routes = net::host_routes().unwrap_or_else(|error| {
        base::stdio::note(&format!("warning: cannot read this machine's routes: {error}"));
        Vec::new()
    });
    let range = match asked {
        Some(text) => parse(text)?,
        None => automatic(&routes, address)?,
    };
    require_outside_range(range, address)?;
    if let Some(route) = overlapping(range, &routes) {
        base::stdio::note(&format!("warning: this machine's route to {route} overlaps the containers' range {range}"));
    }
    Ok(range)
}

fn parse(text: &str) -> Result<Ipv4Net> {
    let range: Ipv4Net =
        text.parse().map_err(|_| Error::usage(format!("{text:?} is not a range of addresses: write one as 10.0.0.0/16")))?;
    api::resource::network::reserved_range_error(range).map_or(Ok(range), |why| Err(Error::usage(why)))
}

/// Returns the first candidate that overlaps no route. The candidates avoid the pools of additional networks. If the routes cover
/// them all, as those to all private ranges do, it returns the first one that has no route inside it.
fn automatic(routes: &[Ipv4Net], address: IpAddr) -> Result<Ipv4Net> {
    let starts = [(10, 0)].into_iter().chain((20..24).map(|second| (172, second))).chain((1..128).map(|second| (10, second)));
    let candidates = starts.map(|(first, second)| Ipv4Net::new_assert(Ipv4Addr::new(first, second, 0, 0), 16));
    let usable = Vec::from_iter(candidates.filter(|range| !IpNet::V4(*range).contains(&address)));
    let free = usable.iter().find(|range| overlapping(**range, routes).is_none());
    let chosen = free.or_else(|| usable.iter().find(|range| !routes.iter().any(|route| range.contains(route))));
    chosen.copied().ok_or_else(|| {
        Error::usage("this machine has routes into all the default ranges for containers").hint("choose one with --range")
    })
}

fn overlapping(range: Ipv4Net, routes: &[Ipv4Net]) -> Option<Ipv4Net> {
    routes.iter().copied().find(|route| route.prefix_len() >= MIN_PREFIX_LEN && (range.contains(route) || route.contains(&range)))
}

/// Fails if this machine's address is inside the range for containers, because containers could then get other machines'
/// addresses.
fn require_outside_range(range: Ipv4Net, address: IpAddr) -> Result<()> {
    if !IpNet::V4(range).contains(&address) {
        return Ok(());
    }
    let other = if range.addr().octets()[0] == 10 { "172.20.0.0/16" } else { "10.0.0.0/16" };
    let error = Error::usage(format!("this machine's address {address} is in {range}, the range for containers"));
    Err(error.hint(format!("choose a range that your network does not use, for example --range {other}")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_automatic_range_avoids_the_routes_and_the_address() {
        for (routes, address, expected) in [
            ("0.0.0.0/1 192.168.1.0/24", "192.168.1.5", "10.0.0.0/16"),
            ("", "10.0.0.5", "172.20.0.0/16"),
            ("10.0.3.7/32", "192.168.1.5", "172.20.0.0/16"),
            ("10.0.0.0/8 172.20.0.0/16", "192.168.1.5", "172.21.0.0/16"),
            ("10.0.0.0/24 172.16.0.0/12", "192.168.1.5", "10.1.0.0/16"),
            ("10.0.0.0/8 10.0.0.0/24 172.16.0.0/12", "192.168.1.5", "172.20.0.0/16"),
        ] {
            let routes: Vec<Ipv4Net> = routes.split_whitespace().map(|route| route.parse().unwrap()).collect();
            assert_eq!(automatic(&routes, address.parse().unwrap()).unwrap().to_string(), expected, "{routes:?}");
        }
    }
}
