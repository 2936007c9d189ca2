//! What commands about jobs take.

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

/// Run so many instances of a container as it stands, or of an image, wherever they fit
///
/// With --restart on-failure they run to completion: an instance that ends with exit code 0 has done its work.
///
/// Example: roost job add web 6 -r 2
#[derive(Args)]
pub struct AddArgs {
    /// A container whose like is wanted, or an image
    pub base: String,
    /// How many
    #[arg(allow_negative_numbers = true)]
    pub count: i64,
    /// Program and arguments instead of the image's
    #[arg(last = true)]
    pub command: Vec<String>,
    /// Name of the job; the base's when absent
    #[arg(long)]
    pub name: Option<Name>,
    /// Network to attach to
    #[arg(short = 'n', value_name = "NETWORK")]
    pub net: Option<NetworkArg>,
    /// Jobs of the same group share one server
    #[arg(short, long)]
    pub group: Option<Name>,
    /// At most so many on one server
    #[arg(short = 'r', long = "per-server", value_name = "COUNT")]
    pub per_server: Option<u32>,
    /// How to choose among servers that fit
    #[arg(short, long, value_enum, default_value_t = StrategyArg::Resource)]
    pub strategy: StrategyArg,
    /// Only servers with this label
    #[arg(long, value_name = "KEY=VALUE")]
    pub require: Vec<PairArg>,
    /// Not on servers with instances of this job or container
    #[arg(long, value_name = "NAME")]
    pub avoid: Vec<Name>,
    /// Only on these servers
    #[arg(long = "on", value_name = "SERVER")]
    pub servers: Vec<Name>,
    /// An upgrade waits so long between two batches
    #[arg(short = 'i', long, value_name = "DURATION")]
    pub interval: Option<Span>,
    /// An upgrade replaces so many at a time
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

/// One address for all instances.
#[derive(Args)]
pub struct VipArgs {
    /// One address that stays and leads to all instances: auto, or which
    #[arg(long, value_name = "ADDRESS")]
    pub vip: Option<VipArg>,
    /// A port of that address and the container's behind it; those that are published when absent
    #[arg(long, value_name = "PORT[:CONTAINER]", requires = "vip")]
    pub vip_port: Vec<PortsArg>,
    /// Lead each client to one instance, instead of its connections in turn
    #[arg(long, requires = "vip")]
    pub vip_by_source: bool,
    /// Give each instance on this server so many shares of the connections, 1 to 100; others get one
    #[arg(long, value_name = "SERVER=WEIGHT", requires = "vip", value_delimiter = ',', value_parser = parse_weight)]
    pub vip_weight: Vec<(Name, u16)>,
}

fn parse_weight(text: &str) -> Result<(Name, u16)> {
    let wrong = || Error::usage(format!("{text:?} is no weight: write a server and a number from 1 to 100, as s1=3"));
    let (server, weight) = text.split_once('=').ok_or_else(wrong)?;
    Ok((Name::parse("server", server)?, weight.parse().map_err(|_| wrong())?))
}

/// A virtual address, or the next free one.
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
                .map_err(|_| Error::usage(format!("{text:?} is no address: write auto, or one as 10.0.0.5"))),
        }
    }
}

impl VipArgs {
    /// What is asked for.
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

/// How to say where the instances are, once they run.
#[derive(Args)]
pub struct InstanceListArgs {
    /// wide names every instance; when absent more than 20 are counted
    #[arg(short, long, value_parser = output::format_parser(&["table", "wide"]), default_value = "table")]
    pub output: Format,
}

/// Strategies.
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
    /// Its name
    pub name: Name,
    /// How to show it
    #[arg(short, long, value_enum, default_value_t = Format::Table)]
    pub output: Format,
}

/// Change how many instances a job has: a number, or +2, or -2
///
/// Example: roost job scale web 8
#[derive(Args)]
pub struct ScaleArgs {
    /// Its name
    pub name: Name,
    /// The number, or the difference
    #[arg(allow_hyphen_values = true)]
    pub count: String,
    /// Jobs of the same group share one server
    #[arg(short, long)]
    pub group: Option<Name>,
    /// From now on at most so many on one server
    #[arg(short = 'r', long = "per-server", value_name = "COUNT")]
    pub per_server: Option<u32>,
    #[command(flatten)]
    pub places: InstanceListArgs,
    #[command(flatten)]
    pub change: ChangeArgs,
}

/// Replace a job's instances by new ones, some at a time; goes back by itself when new ones are not healthy
///
/// Example: roost job upgrade web --image nginx:1.29 -i 20
#[derive(Args)]
pub struct UpgradeArgs {
    /// Its name
    pub name: Name,
    /// New image; when absent the present one is looked at afresh, and a container the job was made of is read again
    #[arg(long)]
    pub image: Option<String>,
    /// Wait so long between two batches
    #[arg(short, long, value_name = "DURATION")]
    pub interval: Option<Span>,
    /// Replace so many at a time
    #[arg(long, value_name = "COUNT")]
    pub parallel: Option<u32>,
    /// How long new instances must stay healthy before the upgrade goes on from its first batch, and before it is done: if one
    /// does not, it goes back. Default: 10s, or as long as the slowest health check needs to fail
    #[arg(long, value_name = "DURATION")]
    pub monitor: Option<Span>,
    /// Set an environment variable
    #[arg(short, long = "env", value_name = "KEY=VALUE")]
    pub env: Vec<PairArg>,
    /// Memory each may use, and reserves
    #[arg(long, value_name = "SIZE")]
    pub memory: Option<api::Bytes>,
    /// Cores each may use, and reserves
    #[arg(long, value_name = "CORES")]
    pub cpu: Option<api::Cpu>,
    #[command(flatten)]
    pub given: ProjectedFileChanges,
    /// Program and arguments instead of the image's
    #[arg(last = true)]
    pub command: Vec<String>,
    #[command(flatten)]
    pub places: InstanceListArgs,
    #[command(flatten)]
    pub change: ChangeArgs,
}

/// Go back to an earlier revision of a job
///
/// Example: roost job rollback web
#[derive(Args)]
pub struct RollbackArgs {
    /// Its name
    pub name: Name,
    /// Which revision; the one before when absent
    pub revision: Option<u32>,
    #[command(flatten)]
    pub places: InstanceListArgs,
    #[command(flatten)]
    pub change: ChangeArgs,
}

/// Let an instance whose volumes are on a server that is away begin with empty ones on another
///
/// What is on that server stays there, and is not used any more.
///
/// Example: roost job start-empty db/1
#[derive(Args)]
pub struct StartEmptyArgs {
    /// The instance: job/number
    pub instance: api::Target,
    #[command(flatten)]
    pub change: ChangeArgs,
}

/// Delete jobs and their instances
///
/// Example: roost job delete web
#[derive(Args)]
pub struct DeleteArgs {
    /// Their names
    #[arg(required = true)]
    pub names: Vec<Name>,
    #[command(flatten)]
    pub change: ChangeArgs,
}
