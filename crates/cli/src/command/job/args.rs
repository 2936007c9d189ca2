//! The arguments of the `roost job` subcommands.

use crate::{
    output::{self, Format, ListArgs},
    parser::{
        flags::ChangeArgs,
        values::{PairArg, PortsArg},
    },
    pod_flags::{NetworkArg, ProjectedFileChanges, TemplateArgs},
};
use api::{
    Error, Name, Result, Span,
    spec::{Spread, Vip, VipPort},
};
use clap::{Args, Subcommand, ValueEnum};
use std::{net::Ipv4Addr, str::FromStr};

#[derive(Subcommand)]
pub enum JobCommand {
    Add(Box<AddArgs>),
    /// List jobs
    ///
    /// Example: roost job list -o json
    #[command(visible_alias = "ls")]
    List(ListArgs),
    Show(ShowArgs),
    Scale(ScaleArgs),
    Set(super::set::SetArgs),
    Upgrade(Box<UpgradeArgs>),
    Rollback(RollbackArgs),
    StartEmpty(StartEmptyArgs),
    #[command(visible_alias = "rm")]
    Delete(DeleteArgs),
}

/// Run a number of instances of an image or of an existing container
///
/// The instances are placed on any servers where they fit. With --restart on-failure they run to completion: an instance that
/// exits with code 0 is not started again.
///
/// Example: roost job add web 6 -r 2
#[derive(Args)]
pub struct AddArgs {
    /// An image, or a container to copy in its current state
    pub base: String,
    /// Number of instances
    #[arg(allow_negative_numbers = true)]
    pub count: i64,
    /// Program and arguments, replacing the image's command
    #[arg(last = true)]
    pub command: Vec<String>,
    /// Name of the job (default: the name of the image or container)
    #[arg(long)]
    pub name: Option<Name>,
    /// Network to attach to
    #[arg(short = 'n', value_name = "NETWORK")]
    pub net: Option<NetworkArg>,
    /// Placement group; jobs in the same group run on one server
    #[arg(short, long)]
    pub group: Option<Name>,
    /// Maximum number of instances per server
    #[arg(short = 'r', long = "per-server", value_name = "COUNT")]
    pub per_server: Option<u32>,
    /// How to choose among the servers where an instance fits
    #[arg(short, long, value_enum, default_value_t = StrategyArg::Resource)]
    pub strategy: StrategyArg,
    /// Use only servers with this label
    #[arg(long, value_name = "KEY=VALUE")]
    pub require: Vec<PairArg>,
    /// Avoid servers that run this job or container
    #[arg(long, value_name = "NAME")]
    pub avoid: Vec<Name>,
    /// Use only these servers
    #[arg(long = "on", value_name = "SERVER")]
    pub servers: Vec<Name>,
    /// Delay between two batches of an upgrade
    #[arg(short = 'i', long, value_name = "DURATION")]
    pub interval: Option<Span>,
    /// Number of instances that an upgrade replaces at a time
    #[arg(long, value_name = "COUNT")]
    pub parallel: Option<u32>,
    #[command(flatten)]
    pub vip: VipArgs,
    #[command(flatten)]
    pub template: TemplateArgs,
    #[command(flatten)]
    pub places: InstanceListArgs,
    #[command(flatten)]
    pub change: ChangeArgs,
}

/// The flags for a job's virtual IP address, which balances over all instances.
#[derive(Args)]
pub struct VipArgs {
    /// Give the job a stable virtual IP that balances over all instances: auto, or an address
    #[arg(long, value_name = "ADDRESS")]
    pub vip: Option<VipArg>,
    /// Map a port of the virtual IP to a container port (default: the published ports)
    #[arg(long, value_name = "PORT[:CONTAINER]", requires = "vip")]
    pub vip_port: Vec<PortsArg>,
    /// Send each client address to the same instance, instead of round-robin
    #[arg(long, requires = "vip")]
    pub vip_by_source: bool,
    /// Weight, from 1 to 100, of each instance on this server; instances on other servers have weight 1
    #[arg(long, value_name = "SERVER=WEIGHT", requires = "vip", value_delimiter = ',', value_parser = parse_weight)]
    pub vip_weight: Vec<(Name, u16)>,
}

fn parse_weight(text: &str) -> Result<(Name, u16)> {
    let wrong = || Error::usage(format!("{text:?} is not a weight: write a server and a number from 1 to 100, as in s1=3"));
    let (server, weight) = text.split_once('=').ok_or_else(wrong)?;
    Ok((Name::parse("server", server)?, weight.parse().map_err(|_| wrong())?))
}

/// The value of `--vip`: an address, or `None` for the next free one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct VipArg(pub Option<Ipv4Addr>);

impl FromStr for VipArg {
    type Err = Error;
    fn from_str(text: &str) -> Result<Self> {
        match text {
            "auto" => Ok(Self(None)),
            _ => text
                .parse()
                .map(|address| Self(Some(address)))
                .map_err(|_| Error::usage(format!("{text:?} is not an address: write auto, or an address such as 10.0.0.5"))),
        }
    }
}

impl VipArgs {
    /// Returns the requested virtual IP, or `None` without `--vip`.
    pub fn to_vip(&self) -> Option<Vip> {
        let VipArg(address) = self.vip?;
        let port = |PortsArg(port): &PortsArg| VipPort {
            port: if port.host == 0 { port.container } else { port.host },
            target: port.container,
            count: port.count,
            protocol: port.protocol,
        };
        let spread = if self.vip_by_source { Spread::Source } else { Spread::Turns };
        let weights = self.vip_weight.iter().cloned().collect();
        Some(Vip { address, ports: self.vip_port.iter().map(port).collect(), spread, weights })
    }
}

/// The flag that controls how a job's instances are listed once they run.
#[derive(Args)]
pub struct InstanceListArgs {
    /// Output format; wide lists every instance, while table prints only counts if there are more than 20
    #[arg(short, long, value_parser = output::format_parser(&["table", "wide"]), default_value = "table")]
    pub output: Format,
}

/// The placement strategies that `--strategy` accepts.
#[derive(Clone, Copy, ValueEnum)]
pub enum StrategyArg {
    Resource,
    Spread,
    Binpack,
}

/// Show a job with its instances
///
/// Example: roost job show web
#[derive(Args)]
pub struct ShowArgs {
    /// Name of the job
    pub name: Name,
    /// Output format
    #[arg(short, long, value_enum, default_value_t = Format::Table)]
    pub output: Format,
}

/// Change the number of a job's instances
///
/// Example: roost job scale web 8
#[derive(Args)]
pub struct ScaleArgs {
    /// Name of the job
    pub name: Name,
    /// The new number, or a difference such as +2 or -2
    #[arg(allow_hyphen_values = true)]
    pub count: String,
    /// Placement group; jobs in the same group run on one server
    #[arg(short, long)]
    pub group: Option<Name>,
    /// New maximum number of instances per server
    #[arg(short = 'r', long = "per-server", value_name = "COUNT")]
    pub per_server: Option<u32>,
    #[command(flatten)]
    pub places: InstanceListArgs,
    #[command(flatten)]
    pub change: ChangeArgs,
}

/// Replace a job's instances with new ones, in batches
///
/// The job is rolled back automatically if the new instances are not healthy.
///
/// Example: roost job upgrade web --image nginx:1.29 -i 20
#[derive(Args)]
pub struct UpgradeArgs {
    /// Name of the job
    pub name: Name,
    /// The new image. By default, the current tag is resolved again, or the container that the job was created from is copied
    /// again
    #[arg(long)]
    pub image: Option<String>,
    /// Delay between two batches
    #[arg(short, long, value_name = "DURATION")]
    pub interval: Option<Span>,
    /// Number of instances to replace at a time
    #[arg(long, value_name = "COUNT")]
    pub parallel: Option<u32>,
    /// How long new instances must stay healthy, after the first batch and at the end, or the upgrade is rolled back (default:
    /// 10s, or the time that the slowest health check needs to fail)
    #[arg(long, value_name = "DURATION")]
    pub monitor: Option<Span>,
    /// Set an environment variable
    #[arg(short, long = "env", value_name = "KEY=VALUE")]
    pub env: Vec<PairArg>,
    /// Memory limit and reservation of each instance
    #[arg(long, value_name = "SIZE")]
    pub memory: Option<api::Bytes>,
    /// CPU limit and reservation of each instance, in cores
    #[arg(long, value_name = "CORES")]
    pub cpu: Option<api::Cpu>,
    #[command(flatten)]
    pub given: ProjectedFileChanges,
    /// Program and arguments, replacing the image's command
    #[arg(last = true)]
    pub command: Vec<String>,
    #[command(flatten)]
    pub places: InstanceListArgs,
    #[command(flatten)]
    pub change: ChangeArgs,
}

/// Roll a job back to an earlier revision
///
/// Example: roost job rollback web
#[derive(Args)]
pub struct RollbackArgs {
    /// Name of the job
    pub name: Name,
    /// The revision to return to (default: the previous one)
    pub revision: Option<u32>,
    #[command(flatten)]
    pub places: InstanceListArgs,
    #[command(flatten)]
    pub change: ChangeArgs,
}

/// Start an instance on another server with empty volumes, because its own server is unavailable
///
/// The data on the unavailable server stays there, but is no longer used.
///
/// Example: roost job start-empty db/1
#[derive(Args)]
pub struct StartEmptyArgs {
    /// The instance, as job/number
    pub instance: api::Target,
    #[command(flatten)]
    pub change: ChangeArgs,
}

/// Delete jobs and their instances
///
/// Example: roost job delete web
#[derive(Args)]
pub struct DeleteArgs {
    /// Names of the jobs
    #[arg(required = true)]
    pub names: Vec<Name>,
    #[command(flatten)]
    pub change: ChangeArgs,
}
