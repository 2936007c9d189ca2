//! The facts about a machine that `facts.sh` collects.

use super::{
    remote::Remote,
    software::{PACKAGES, facts_script},
};
use api::{Bytes, Result, cluster::server::ServerSpec, error::sanitise_message};
use ipnet::Ipv4Net;
use std::net::{Ipv4Addr, SocketAddr};

/// The key-value pairs that `facts.sh` printed. A key may occur several times.
pub struct Facts(Vec<(String, String)>);

impl Facts {
    /// Runs `facts.sh` on the machine and parses its output.
    pub async fn gather(remote: &Remote, manager: SocketAddr) -> Result<Self> {
        let mut args = vec![manager.ip().to_string(), manager.port().to_string()];
        args.extend(PACKAGES.iter().map(|package| format!("{}:{}", package.name, package.file)));
        let args: Vec<&str> = args.iter().map(String::as_str).collect();
        Ok(Self::parse(&remote.run(&facts_script(), &args, tokio::io::empty()).await?))
    }

    /// Parses the script's output, ignoring anything that the login shell printed.
    pub fn parse(output: &str) -> Self {
        let pairs = output.lines().filter_map(|line| line.split_once("roost-fact ")?.1.split_once(' '));
        Self(pairs.map(|(key, value)| (key.to_owned(), sanitise_message(value))).collect())
    }

    /// Returns all values of a key.
    pub fn all(&self, key: &str) -> Vec<&str> {
        self.0.iter().filter(|(found, _)| found == key).map(|(_, value)| value.as_str()).collect()
    }

    /// Whether the script printed this key.
    pub fn has(&self, key: &str) -> bool {
        !self.all(key).is_empty()
    }

    /// Returns the first value of a key, or the empty string.
    pub fn text(&self, key: &str) -> &str {
        self.all(key).first().copied().unwrap_or_default()
    }

    /// Returns a size that the script printed in KiB.
    pub fn size(&self, key: &str) -> Bytes {
        Bytes(self.text(key).parse::<u64>().unwrap_or(0).saturating_mul(1024))
    }

    /// Returns the entries of one kind in the receipt, the file in which the installer lists what it added to the machine. `kind`
    /// is `file`, or `purge` or `remove` for packages.
    pub fn receipt_entries(&self, kind: &str) -> Vec<&str> {
        self.all("receipt").into_iter().filter_map(|line| line.strip_prefix(kind)?.strip_prefix(' ')).collect()
    }

    /// Whether the machine is this server. Compares key fingerprints, because names and addresses can be reused.
    pub fn is_server(&self, server: &ServerSpec) -> bool {
        wire::identity::fingerprint(&self.all("certificate").join("\n")).is_ok_and(|key| key == server.key_fingerprint)
    }

    /// Returns the machine's IPv4 routes with their interfaces. Those of the main table come from the kernel, which prints
    /// addresses in host byte order. That is little-endian on all supported machines. The others are in CIDR notation.
    pub fn routes(&self) -> impl Iterator<Item = (&str, Ipv4Net)> {
        let address = |hex: &str| u32::from_str_radix(hex, 16).ok().map(|number| Ipv4Addr::from(number.to_le_bytes()));
        self.all("route").into_iter().filter_map(move |line| {
            let mut words = line.split(' ');
            let (interface, to) = (words.next()?, words.next()?);
            let route = match words.next() {
                Some(mask) => Ipv4Net::with_netmask(address(to)?, address(mask)?).ok()?,
                None => to.parse().ok()?,
            };
            Some((interface, route))
        })
    }
}
