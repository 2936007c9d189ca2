//! The flags for a container's networks, DNS settings, and the namespaces that it shares with its server.

use api::{
    Error, Name, Result,
    spec::{Attachment, DnsOptions, HostEntry, HostNamespaces, NetworkMode},
};
use clap::{Args, ValueEnum};
use std::{net::IpAddr, str::FromStr};

/// The flags for networks, names and shared namespaces.
#[derive(Args, Clone, Default)]
pub struct NetworkingArgs {
    /// Network to use instead of the default one: blue, name=blue,ip=10.9.0.5, none, or host for the server's network
    #[arg(long, alias = "net", value_name = "NAME")]
    pub network: Vec<NetworkArg>,
    /// An additional DNS name for the container
    #[arg(long, alias = "net-alias", value_name = "NAME")]
    pub network_alias: Vec<Name>,
    /// Host name inside the container (default: the container's name)
    #[arg(long, value_name = "NAME")]
    pub hostname: Option<String>,
    /// Domain to append to the host name
    #[arg(long, value_name = "DOMAIN", requires = "hostname")]
    pub domainname: Option<String>,
    /// Add an /etc/hosts entry, such as db:10.0.0.7; host-gateway stands for the server's address
    #[arg(long, value_name = "HOST:IP")]
    pub add_host: Vec<HostEntry>,
    /// DNS server to use instead of the cluster's, which resolves container names
    #[arg(long, value_name = "IP")]
    pub dns: Vec<IpAddr>,
    /// Search domain to use instead of the cluster's
    #[arg(long, value_name = "DOMAIN")]
    pub dns_search: Vec<String>,
    /// An option for resolv.conf, such as ndots:2
    #[arg(long, alias = "dns-opt", value_name = "OPTION")]
    pub dns_option: Vec<String>,
    /// PID namespace; with host, the container sees all processes of the server
    #[arg(long, value_enum, value_name = "MODE")]
    pub pid: Option<NamespaceMode>,
    /// IPC namespace; with host, the container shares memory with the server's processes
    #[arg(long, value_enum, value_name = "MODE")]
    pub ipc: Option<NamespaceMode>,
    /// UTS namespace; with host, the container has the server's host name
    #[arg(long, value_enum, value_name = "MODE")]
    pub uts: Option<NamespaceMode>,
    /// Cgroup namespace; with host, the container sees the server's control groups
    #[arg(long, value_enum, value_name = "MODE")]
    pub cgroupns: Option<NamespaceMode>,
}

/// The value of `--network`. Docker's default network, `bridge`, means the cluster's default network.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum NetworkArg {
    /// A built-in network: `default`, `none` or `host`.
    Mode(NetworkMode),
    /// A network that a user created.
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

    /// Parses a name, or Docker's key-value form: `name=blue,ip=10.9.0.5,alias=db`.
    fn from_str(text: &str) -> Result<Self> {
        if let Some(name) = text.strip_prefix("container:") {
            return Err(Error::usage("a container cannot join another container's network namespace")
                .hint(format!("leave --network out, and reach {name} by its name instead of localhost")));
        }
        let (mut name, mut address, mut aliases) = (text, None, Vec::new());
        for (key, value) in text.split(',').filter_map(|pair| pair.split_once('=')) {
            let wrong = || Error::usage(format!("{key}={value} is not a valid network option: use name, ip and alias"));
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

/// Whether a namespace is private to the container or shared with the server.
#[derive(Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum NamespaceMode {
    /// The container has its own namespace
    #[value(alias = "shareable", alias = "none")]
    Private,
    /// The container shares the server's namespace
    Host,
}

impl NetworkingArgs {
    /// Returns the network mode and the named networks. Without `--network`, the container is in the default network.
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
            _ => Err(Error::usage("--network none and host cannot be combined with another network: name only one")),
        }
    }

    /// Returns the host name, aliases and DNS settings.
    pub fn dns_options(&self) -> DnsOptions {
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

    /// Returns the namespaces that the container shares with its server.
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
