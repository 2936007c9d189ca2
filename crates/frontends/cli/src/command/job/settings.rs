//! The flags for a job's settings, which `job add` and `job upgrade` share.

use crate::{
    input,
    parser::values::{PairArg, PortsArg},
    pod_flags::{NetworkArg, RestartArg, TemplateArgs},
};
use api::{
    Error, Name, Result, Span,
    collections::CollectMap as _,
    spec::{
        CatchUp, JobDefinition, Overlap, PlacementRules, PodTemplate, Restart, Schedule, Spread, Strategy, TaskRules,
        UpdateRules, Vip, VipPort,
    },
};
use clap::{ArgMatches, Args, Command, FromArgMatches, ValueEnum, parser::ValueSource};
use std::{collections::BTreeSet, net::Ipv4Addr, path::PathBuf, str::FromStr};

/// The flags for every setting of a job.
#[derive(Args, Clone, Default)]
pub struct SettingArgs {
    // This field comes first, because parsing the others removes their values from the matches.
    #[command(flatten)]
    pub named: NamedFlags,
    /// Read the pod, which may have several containers, from a YAML file; other flags change its first container
    #[arg(long, value_name = "FILE")]
    pub file: Option<PathBuf>,
    /// Network to attach to
    #[arg(short = 'n', value_name = "NETWORK")]
    pub net: Option<NetworkArg>,
    /// Run one instance on every server that the other flags allow
    #[arg(long)]
    pub global: bool,
    /// Placement group; jobs in the same group run on one server
    #[arg(short, long)]
    pub group: Option<Name>,
    /// Maximum number of instances per server
    #[arg(short = 'r', long = "per-server", value_name = "COUNT")]
    pub per_server: Option<u32>,
    /// How to choose among the servers where an instance fits (default: resource)
    #[arg(short, long, value_enum)]
    pub strategy: Option<StrategyArg>,
    /// Use only servers with this label
    #[arg(long, value_name = "KEY=VALUE")]
    pub require: Vec<PairArg>,
    /// Avoid servers that run this job or container
    #[arg(long, value_name = "NAME")]
    pub avoid: Vec<Name>,
    /// Use only these servers
    #[arg(long, value_name = "SERVER")]
    pub on: Vec<Name>,
    /// Delay between two batches of an upgrade
    #[arg(short = 'i', long, value_name = "DURATION")]
    pub interval: Option<Span>,
    /// Number of instances that an upgrade replaces at a time
    #[arg(long, value_name = "COUNT")]
    pub parallel: Option<u32>,
    #[command(flatten)]
    pub task: TaskArgs,
    #[command(flatten)]
    pub vip: VipArgs,
    #[command(flatten)]
    pub template: TemplateArgs,
}

/// The flags for tasks and schedules.
#[derive(Args, Clone, Default)]
pub struct TaskArgs {
    /// Run as a task, and try a failed instance again this often (default: 0, or without limit for --restart on-failure)
    #[arg(long, value_name = "COUNT")]
    pub retries: Option<u32>,
    /// Run as a task, which is stopped and fails after this time
    #[arg(long, value_name = "DURATION")]
    pub deadline: Option<Span>,
    /// Run as a task, with at most this many instances at once (default: all)
    #[arg(long, value_name = "COUNT")]
    pub parallelism: Option<u32>,
    /// Run as a task at these times: minute, hour, day, month and weekday, as in '0 3 * * *', or a word such as @daily
    #[arg(long, value_name = "CRON")]
    pub schedule: Option<String>,
    /// Time zone of the schedule, such as Europe/Berlin (default: UTC)
    #[arg(long, value_name = "ZONE")]
    pub tz: Option<String>,
    /// What to do if a run is due while the previous one has not ended (default: skip)
    #[arg(long, value_enum)]
    pub overlap: Option<OverlapArg>,
    /// Which missed runs to make up for; all means the last ten (default: latest)
    #[arg(long, value_enum)]
    pub catch_up: Option<CatchUpArg>,
}

/// The placement strategies that `--strategy` accepts.
#[derive(Clone, Copy, ValueEnum)]
pub enum StrategyArg {
    Resource,
    Spread,
    Binpack,
}

/// The rules that `--overlap` accepts.
#[derive(Clone, Copy, ValueEnum)]
pub enum OverlapArg {
    Skip,
    Allow,
    Replace,
    Queue,
}

/// The rules that `--catch-up` accepts.
#[derive(Clone, Copy, ValueEnum)]
pub enum CatchUpArg {
    None,
    #[value(alias = "1")]
    Latest,
    All,
}

/// The long names of the flags on the command line. They tell a flag with its default value from one that was left out.
#[derive(Clone, Default)]
pub struct NamedFlags(pub BTreeSet<String>);

impl FromArgMatches for NamedFlags {
    fn from_arg_matches(matches: &ArgMatches) -> std::result::Result<Self, clap::Error> {
        let named = matches.ids().map(clap::Id::as_str).filter(|id| matches.value_source(id) == Some(ValueSource::CommandLine));
        let long = |id: &str| match id {
            "net" => "network".to_owned(),
            "kind" => "type".to_owned(),
            _ => id.replace('_', "-"),
        };
        Ok(Self(named.map(long).collect()))
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> std::result::Result<(), clap::Error> {
        Self::from_arg_matches(matches).map(|named| *self = named)
    }
}

impl Args for NamedFlags {
    fn augment_args(command: Command) -> Command {
        command
    }

    fn augment_args_for_update(command: Command) -> Command {
        command
    }
}

impl SettingArgs {
    /// Returns the definition of a new job with these flags. Its restart policy is `always` by default, and `no` in a task. The
    /// schedule has an empty expression if only its other flags are given.
    pub fn definition(&self, image: &str, command: Vec<String>) -> Result<JobDefinition> {
        let task = self.task_rules()?;
        let mut flags = self.template.clone();
        flags.naming.network.extend(self.net.clone());
        let restart = if task.is_some() { Restart::No } else { flags.restart.map_or(Restart::Always, |given| given.0) };
        flags.restart = Some(RestartArg(restart, None));
        Ok(JobDefinition {
            placement: self.placement(),
            update: UpdateRules {
                interval: self.interval.unwrap_or_default(),
                parallel: self.parallel,
                ..UpdateRules::default()
            },
            vip: self.vip.to_vip(),
            task,
            schedule: self.task.to_schedule(),
            ..JobDefinition::new(flags.template(image, command)?)
        })
    }

    /// Reads the pod of `--file`.
    pub fn read_pod(&self) -> Result<Option<PodTemplate>> {
        let Some(file) = &self.file else { return Ok(None) };
        let pod = manifest::parse_pod(&input::text(file)?, &input::name(file))?;
        if pod.containers.is_empty() {
            return Err(Error::usage(format!("the pod in {} has no container", input::name(file))));
        }
        Ok(Some(pod))
    }

    /// Rejects flags that contradict the definition that they lead to.
    pub fn check(&self, result: &JobDefinition) -> Result<()> {
        let is_scheduled = result.schedule.as_ref().is_some_and(|schedule| !schedule.cron.is_empty());
        if self.task.to_schedule().is_some() && !is_scheduled {
            return Err(Error::usage(
                "--tz, --overlap and --catch-up belong to a schedule: give one with --schedule '0 3 * * *'",
            ));
        }
        if is_scheduled && matches!(self.template.restart, Some(RestartArg(Restart::Always, _))) {
            return Err(Error::usage("a scheduled job runs to completion: leave out --restart always, or add --reset schedule"));
        }
        Ok(())
    }

    fn task_rules(&self) -> Result<Option<TaskRules>> {
        let TaskArgs { retries, deadline, parallelism, schedule, .. } = &self.task;
        let is_task = retries.is_some() || deadline.is_some() || parallelism.is_some() || schedule.is_some();
        let usual = match self.template.restart {
            Some(RestartArg(Restart::Always, _)) if is_task => {
                return Err(Error::usage(
                    "--retries, --deadline, --parallelism and --schedule make a task: leave out --restart always",
                ));
            }
            Some(RestartArg(Restart::OnFailure, Some(_))) if retries.is_some() => {
                return Err(Error::usage("--retries and --restart on-failure:COUNT set the same limit: leave one out"));
            }
            // Long-running services use this policy too, so the command must return once they are healthy.
            Some(RestartArg(Restart::OnFailure, None)) if !is_task => return Ok(None),
            Some(RestartArg(Restart::OnFailure, most)) => most.unwrap_or(TaskRules::UNLIMITED),
            Some(RestartArg(Restart::No, _)) => 0,
            None if is_task => 0,
            _ => return Ok(None),
        };
        Ok(Some(TaskRules {
            retries: retries.unwrap_or(usual),
            deadline: *deadline,
            parallelism: *parallelism,
            total_retries: None,
            keep_instances: false,
            retry_pause: None,
        }))
    }

    fn placement(&self) -> PlacementRules {
        PlacementRules {
            strategy: match self.strategy {
                None | Some(StrategyArg::Resource) => Strategy::Resource,
                Some(StrategyArg::Spread) => Strategy::Spread,
                Some(StrategyArg::Binpack) => Strategy::Binpack,
            },
            group: self.group.clone(),
            per_server: self.per_server,
            require: self.require.iter().map(|PairArg(key, value)| (key.clone(), value.clone())).collect_map(),
            avoid: self.avoid.clone(),
            servers: self.on.clone(),
            global: self.global,
            ..PlacementRules::default()
        }
    }
}

impl TaskArgs {
    fn to_schedule(&self) -> Option<Schedule> {
        let is_named = self.schedule.is_some() || self.tz.is_some() || self.overlap.is_some() || self.catch_up.is_some();
        is_named.then(|| Schedule {
            cron: self.schedule.clone().unwrap_or_default(),
            tz: self.tz.clone(),
            overlap: match self.overlap {
                None | Some(OverlapArg::Skip) => Overlap::Skip,
                Some(OverlapArg::Allow) => Overlap::Allow,
                Some(OverlapArg::Replace) => Overlap::Replace,
                Some(OverlapArg::Queue) => Overlap::Queue,
            },
            catch_up: match self.catch_up {
                None | Some(CatchUpArg::Latest) => CatchUp::Latest,
                Some(CatchUpArg::None) => CatchUp::None,
                Some(CatchUpArg::All) => CatchUp::All,
            },
            ..Schedule::default()
        })
    }
}

/// The flags for a job's virtual IP address, which balances over all instances.
#[derive(Args, Clone, Default)]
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
