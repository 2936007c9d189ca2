//! Flags about a container's network, its names, and what it shares with its server.

use api::{
    Error, Name, Result,
    spec::{Attachment, DnsOptions, HostEntry, HostNamespaces, NetworkMode},
};
use clap::{Args, ValueEnum};
use std::{net::IpAddr, str::FromStr};

/// Network and names.
#[derive(Args, Clone, Default)]
pub struct NetworkingArgs {
    /// Network to be in, instead of the cluster's: blue, name=blue,ip=10.9.0.5; none, or host for the server's own
    #[arg(long, alias = "net", value_name = "NAME")]
    pub network: Vec<NetworkArg>,
    /// A further name that leads to it
    #[arg(long, alias = "net-alias", value_name = "NAME")]
    pub network_alias: Vec<Name>,
    /// Host name inside; its own name when absent
    #[arg(long, value_name = "NAME")]
    pub hostname: Option<String>,
    /// Domain of its host name
    #[arg(long, value_name = "DOMAIN", requires = "hostname")]
    pub domainname: Option<String>,
    /// A line of its /etc/hosts: db:10.0.0.7, or host-gateway for the server's address
    #[arg(long, value_name = "HOST:IP")]
    pub add_host: Vec<HostEntry>,
    /// DNS server to use instead of the cluster's, which knows the names of containers
    #[arg(long, value_name = "IP")]
    pub dns: Vec<IpAddr>,
    /// Search domain to use instead of the cluster's
    #[arg(long, value_name = "DOMAIN")]
    pub dns_search: Vec<String>,
    /// An option of resolv.conf: ndots:2
    #[arg(long, alias = "dns-opt", value_name = "OPTION")]
    pub dns_option: Vec<String>,
    /// host: it sees all processes of the server
    #[arg(long, value_enum, value_name = "MODE")]
    pub pid: Option<NamespaceMode>,
    /// host: it shares memory with the processes of the server
    #[arg(long, value_enum, value_name = "MODE")]
    pub ipc: Option<NamespaceMode>,
    /// host: its host name is the server's
    #[arg(long, value_enum, value_name = "MODE")]
    pub uts: Option<NamespaceMode>,
    /// host: it sees the control groups of the server
    #[arg(long, value_enum, value_name = "MODE")]
    pub cgroupns: Option<NamespaceMode>,
}

/// A network as typed. Docker's default network is the cluster's here.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum NetworkArg {
    /// One that is there without anybody having made it.
    Mode(NetworkMode),
    /// One that somebody has made.
    Named(Attachment),
}

impl NetworkArg {
    const fn mode(&self) -> Option<NetworkMode> {
        match self {
            Self::Mode(mode) => Some(*mode),
            Self::Named(_) => None,
        }
    }
}

impl FromStr for NetworkArg {
    type Err = Error;

    /// A name, or docker's words: `name=blue,ip=10.9.0.5,alias=db`.
    fn from_str(text: &str) -> Result<Self> {
        if let Some(name) = text.strip_prefix("container:") {
            return Err(Error::usage("containers do not share an address here")
                .hint(format!("leave --network out, and reach {name} by its name instead of localhost")));
        }
        let (mut name, mut address, mut aliases) = (text, None, Vec::new());
        for (key, value) in text.split(',').filter_map(|pair| pair.split_once('=')) {
            let wrong = || Error::usage(format!("{key}={value} says nothing of a network: use name, ip and alias"));
            match key {
                "name" => name = value,
                "ip" => address = Some(value.parse().map_err(|_| wrong())?),
                "alias" => aliases.push(Name::parse("alias", value)?),
                _ => return Err(wrong()),
            }
        }
        Ok(match name {
            "default" | "bridge" => Self::Mode(NetworkMode::Cluster),
            "none" => Self::Mode(NetworkMode::None),
            "host" => Self::Mode(NetworkMode::Host),
            other => Self::Named(Attachment { network: Name::parse("network", other)?, address, aliases }),
        })
    }
}

/// Whose a namespace is.
#[derive(Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum NamespaceMode {
    /// The container's own
    #[value(alias = "shareable", alias = "none")]
    Private,
    /// The server's
    Host,
}

impl NetworkingArgs {
    /// The networks it is in: those that are named, else the cluster's.
    pub fn networks(&self) -> Result<(NetworkMode, Vec<Attachment>)> {
        let modes: Vec<NetworkMode> = self.network.iter().filter_map(NetworkArg::mode).collect();
        let named = self.network.iter().filter_map(|network| match network {
            NetworkArg::Named(attachment) => Some(attachment.clone()),
            NetworkArg::Mode(_) => None,
        });
        match (modes.as_slice(), named.collect::<Vec<_>>()) {
            ([], named) if !named.is_empty() => Ok((NetworkMode::Attached, named)),
            ([], named) => Ok((NetworkMode::Cluster, named)),
            ([one], named) if named.is_empty() || *one == NetworkMode::Cluster => Ok((*one, named)),
            _ => Err(Error::usage("--network none and host leave no room for another: name one of them")),
        }
    }

    /// Its names.
    pub fn naming(&self) -> DnsOptions {
        let hostname = self.hostname.clone();
        DnsOptions {
            hostname: hostname
                .map(|name| self.domainname.as_ref().map_or_else(|| name.clone(), |domain| format!("{name}.{domain}"))),
            aliases: self.network_alias.clone(),
            hosts: self.add_host.clone(),
            servers: self.dns.clone(),
            search: self.dns_search.clone(),
            options: self.dns_option.clone(),
        }
    }

    /// What it shares with its server.
    pub fn shared(&self) -> HostNamespaces {
        let host = |own: Option<NamespaceMode>| own == Some(NamespaceMode::Host);
        HostNamespaces { pid: host(self.pid), ipc: host(self.ipc), uts: host(self.uts), cgroups: host(self.cgroupns) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn networks_are_named_as_docker_names_them() {
        let networks = |all: &[&str]| {
            let network = all.iter().map(|text| text.parse()).collect::<Result<_>>()?;
            let (mode, named) = NetworkingArgs { network, ..NetworkingArgs::default() }.networks()?;
            let address = named.iter().find_map(|one| one.address).map(|address| format!(" {address}")).unwrap_or_default();
            Ok::<_, Error>(format!("{mode:?} {}{address}", named.len()))
        };
        for (typed, meant) in [
            (&[][..], "Cluster 0"),
            (&["bridge"], "Cluster 0"),
            (&["none"], "None 0"),
            (&["blue"], "Attached 1"),
            (&["default", "blue", "red"], "Cluster 2"),
            (&["name=blue,ip=10.9.0.5,alias=db"], "Attached 1 10.9.0.5"),
        ] {
            assert_eq!(networks(typed).unwrap(), meant, "{typed:?}");
        }
        for bad in [&["host", "blue"][..], &["container:c1"], &["name=blue,size=3"], &["name=blue,ip=x"], &["A b"]] {
            assert!(networks(bad).is_err(), "{bad:?}");
        }
    }
}
