//! The flags of `project add` and `project set`.

use api::{
    Bytes, Cpu, Error, Name, Result,
    primitives::port,
    project::{AllowedProject, ProjectRequest},
};
use clap::Args;
use std::{fmt::Display, str::FromStr};

/// The value of a flag that sets a limit. The word `none` removes the limit.
#[derive(Clone, Copy)]
struct OrNone<T>(Option<T>);

impl<T: FromStr<Err: Display>> FromStr for OrNone<T> {
    type Err = String;

    fn from_str(text: &str) -> std::result::Result<Self, String> {
        (text != "none").then(|| text.parse::<T>()).transpose().map(Self).map_err(|error| error.to_string())
    }
}

fn set<T>(field: &mut Option<T>, flag: Option<OrNone<T>>) {
    if let Some(OrNone(value)) = flag {
        *field = value;
    }
}

#[derive(Args)]
pub struct SettingsArgs {
    /// Quota on the CPU limits of all instances, or none
    #[arg(long, value_name = "CPUS")]
    cpu: Option<OrNone<Cpu>>,
    /// Quota on the memory limits of all instances, or none
    #[arg(long, value_name = "SIZE")]
    memory: Option<OrNone<Bytes>>,
    /// Quota on the number of containers and instances, or none
    #[arg(long, value_name = "N")]
    instances: Option<OrNone<u64>>,
    /// Quota on the sizes of all volumes and their copies, or none
    #[arg(long, value_name = "SIZE")]
    storage: Option<OrNone<Bytes>>,
    /// Quota on the number of published ports, or none
    #[arg(long, value_name = "N")]
    ports: Option<OrNone<u64>>,
    /// CPU limit of a new container that has no limit, or none
    #[arg(long, value_name = "CPUS")]
    default_cpu: Option<OrNone<Cpu>>,
    /// Memory limit of a new container that has no limit, or none
    #[arg(long, value_name = "SIZE")]
    default_memory: Option<OrNone<Bytes>>,
    /// Let deployers and owners use privileged containers, host mounts and devices, which give them root on the servers
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    allow_root: Option<bool>,
    /// Reserve ports that the project may publish; can be repeated
    #[arg(long, value_name = "FIRST-LAST", value_parser = parse_range)]
    port_range: Vec<[u16; 2]>,
    /// Let the project serve a host name on a web server of the default project; can be repeated
    #[arg(long, value_name = "WEBSERVER=HOST", value_parser = parse_host)]
    host: Vec<(Name, String)>,
    /// Let the containers of another project connect; can be repeated
    #[arg(long, value_name = "PROJECT[:PORT[/udp]]", value_parser = parse_rule)]
    allow_from: Vec<AllowedProject>,
}

#[derive(Args)]
pub struct RemovalArgs {
    /// Take back a range of ports; can be repeated
    #[arg(long, value_name = "FIRST-LAST", value_parser = parse_range)]
    remove_port_range: Vec<[u16; 2]>,
    /// Take back a host name; can be repeated
    #[arg(long, value_name = "WEBSERVER=HOST", value_parser = parse_host)]
    remove_host: Vec<(Name, String)>,
    /// Remove a rule of --allow-from; can be repeated
    #[arg(long, value_name = "PROJECT[:PORT[/udp]]", value_parser = parse_rule)]
    remove_allow_from: Vec<AllowedProject>,
}

impl SettingsArgs {
    pub fn apply(self, ProjectRequest { settings, allow_from, .. }: &mut ProjectRequest) {
        set(&mut settings.quota.cpu, self.cpu);
        set(&mut settings.quota.memory, self.memory);
        set(&mut settings.quota.instances, self.instances);
        set(&mut settings.quota.storage, self.storage);
        set(&mut settings.quota.ports, self.ports);
        set(&mut settings.default_cpu, self.default_cpu);
        set(&mut settings.default_memory, self.default_memory);
        settings.allowed.root = self.allow_root.unwrap_or(settings.allowed.root);
        add_missing(&mut settings.allowed.port_ranges, self.port_range);
        add_missing(allow_from.get_or_insert_default(), self.allow_from);
        for (webserver, host) in self.host {
            settings.allowed.hosts.entry(webserver).or_default().insert(host);
        }
    }
}

impl RemovalArgs {
    pub fn apply(self, ProjectRequest { settings, allow_from, .. }: &mut ProjectRequest) -> Result<()> {
        let missing = |what: String| Error::not_found(format!("the project has no {what}"));
        for [first, last] in self.remove_port_range {
            take(&mut settings.allowed.port_ranges, &[first, last])
                .ok_or_else(|| missing(format!("port range {first}-{last}")))?;
        }
        for rule in self.remove_allow_from {
            take(allow_from.get_or_insert_default(), &rule).ok_or_else(|| missing(format!("rule for {rule}")))?;
        }
        for (webserver, host) in self.remove_host {
            let removed = settings.allowed.hosts.get_mut(&webserver).and_then(|hosts| hosts.take(&host));
            removed.ok_or_else(|| missing(format!("host name {host} on {webserver}")))?;
            settings.allowed.hosts.retain(|_, hosts| !hosts.is_empty());
        }
        Ok(())
    }
}

fn add_missing<T: PartialEq>(all: &mut Vec<T>, added: Vec<T>) {
    for item in added {
        if !all.contains(&item) {
            all.push(item);
        }
    }
}

fn take<T: PartialEq>(all: &mut Vec<T>, item: &T) -> Option<T> {
    all.extract_if(.., |other| *other == *item).last()
}

fn parse_range(text: &str) -> Result<[u16; 2]> {
    let range =
        port::range(text).ok_or_else(|| Error::usage(format!("{text:?} is not a range of ports: write it as 8000-8099")))?;
    Ok([*range.start(), *range.end()])
}

fn parse_host(text: &str) -> Result<(Name, String)> {
    let (webserver, host) = text.split_once('=').ok_or_else(|| Error::usage("write it as front=shop.example.com"))?;
    Ok((Name::parse("webserver", webserver)?, host.to_ascii_lowercase()))
}

fn parse_rule(text: &str) -> Result<AllowedProject> {
    let (project, port) = text.split_once(':').map_or((text, None), |(project, port)| (project, Some(port)));
    let (port, protocol) = port.map(port::with_protocol).transpose()?.unzip();
    Ok(AllowedProject { project: Name::parse("project", project)?, port, protocol: protocol.unwrap_or_default() })
}
