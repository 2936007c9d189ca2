//! The flags of `roost network add` that determine the containers' addresses.

use crate::output::message;
use api::{
    Error, Result,
    network::ipv6::Prefix,
    resource::{Network, network::Lan},
};
use clap::Args;
use std::str::FromStr;

/// The address flags of a new network.
#[derive(Args)]
pub struct AddressArgs {
    /// Subnet for the containers; give it once for IPv4 and once for IPv6 (default: the next free one)
    #[arg(long, value_name = "CIDR")]
    pub subnet: Vec<String>,
    /// Also give containers IPv6 addresses
    #[arg(long)]
    pub ipv6: bool,
    /// For type bridge: put containers on the LAN of this network interface of the servers
    #[arg(long, value_name = "NAME")]
    pub interface: Option<String>,
    /// With --interface: the LAN's router (default: the first address of the subnet)
    #[arg(long, value_name = "ADDRESS")]
    pub gateway: Vec<String>,
    /// With --interface: the part of the subnet that containers get their addresses from
    #[arg(long, value_name = "CIDR")]
    pub ip_range: Vec<String>,
    /// Docker's driver options: parent=eth1 is --interface eth1
    #[arg(short, long, hide = true)]
    pub opt: Vec<String>,
}

impl AddressArgs {
    /// Builds a network spec with these addresses, and defaults for everything else.
    pub fn network(&self, is_macvlan: bool) -> Result<Network> {
        let (six, four): (Vec<_>, Vec<_>) = self.subnet.iter().cloned().partition(|text| text.contains(':'));
        let subnet = parse_single(&four, "subnet", "10.9.0.0/24")?;
        let subnet6 = parse_single(&six, "IPv6 subnet", "fd00:9::/64")?.map(Prefix);
        Ok(Network { subnet, ipv6: self.ipv6, subnet6, lan: self.lan(is_macvlan)?, ..Network::default() })
    }

    fn lan(&self, is_macvlan: bool) -> Result<Option<Lan>> {
        let mut interface = self.interface.as_deref();
        for option in &self.opt {
            match option.split_once('=').filter(|_| is_macvlan) {
                Some(("parent", parent)) => interface = Some(parent),
                Some(("macvlan_mode", "bridge")) => {}
                Some(("macvlan_mode", mode)) => {
                    return Err(Error::usage(format!("macvlan mode {mode} is not possible: use bridge")));
                }
                _ => message::note(&format!("--opt has no effect: this driver has no setting {option}")),
            }
        }
        match interface {
            Some(interface) => self.lan_for_interface(interface).map(Some),
            None if is_macvlan => Err(Error::usage("the driver macvlan needs an interface: add it, as in -o parent=eth1")),
            None => {
                self.warn_about_unused_flags();
                Ok(None)
            }
        }
    }

    fn lan_for_interface(&self, interface: &str) -> Result<Lan> {
        let gateway = parse_single(&self.gateway, "gateway", "192.168.1.1")?;
        let ip_range = parse_single(&self.ip_range, "range", "192.168.1.192/27")?;
        Ok(Lan { interface: interface.to_owned(), gateway, ip_range })
    }

    fn warn_about_unused_flags(&self) {
        if !self.gateway.is_empty() {
            message::note("--gateway has no effect: the gateway is the first address of the subnet");
        }
        if !self.ip_range.is_empty() {
            message::note("--ip-range has no effect: containers have any address of the subnet");
        }
    }
}

/// Parses the value of a flag that may be given at most once.
fn parse_single<T: FromStr>(texts: &[String], what: &str, example: &str) -> Result<Option<T>> {
    match texts {
        [] => Ok(None),
        [text] => {
            text.parse().map(Some).map_err(|_| Error::usage(format!("{text:?} is not a valid {what}: write it as {example}")))
        }
        [first, second, ..] => Err(Error::usage(format!("a network has one {what}: choose {first} or {second}"))),
    }
}
