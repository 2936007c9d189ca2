//! Flags about the commands of a build: how much they may use, and what is around them.

use crate::pod_flags::{LimitArgs, SecurityArg, parse_isolation, rights};
use api::{
    Bytes, Error, Result,
    image::build::BuildRunOptions,
    spec::{HostEntry, NetworkMode, Swap, Tuning, UlimitArg},
};
use clap::{Args, ValueEnum};

/// What holds of each command.
#[derive(Args, Clone, Default)]
pub struct CommandsArgs {
    /// Memory a command may use
    #[arg(short, long, value_name = "SIZE")]
    pub memory: Option<Bytes>,
    /// Memory and swap space together; -1 for as much as there is
    #[arg(long, value_name = "SIZE", allow_hyphen_values = true)]
    pub memory_swap: Option<Swap>,
    /// Processor time in microseconds that a command may use in each period
    #[arg(long, value_name = "MICROSECONDS", allow_negative_numbers = true)]
    pub cpu_quota: Option<i64>,
    /// Length of a period for --cpu-quota, in microseconds; 100000 when absent
    #[arg(long, value_name = "MICROSECONDS", requires = "cpu_quota", value_parser = clap::value_parser!(u32).range(1_000..=1_000_000))]
    pub cpu_period: Option<u32>,
    /// Its weight when processor time is short; 1024 when absent
    #[arg(short, long, value_name = "WEIGHT")]
    pub cpu_shares: Option<u32>,
    /// Cores a command may run on: 0-2,5
    #[arg(long, value_name = "CORES")]
    pub cpuset_cpus: Option<String>,
    /// Memory nodes its memory is taken from: 0-1
    #[arg(long, value_name = "NODES")]
    pub cpuset_mems: Option<String>,
    /// Size of /dev/shm; 64M when absent
    #[arg(long, value_name = "SIZE")]
    pub shm_size: Option<Bytes>,
    /// A limit of each of its processes: nofile=1024:4096
    #[arg(long, value_name = "NAME=SOFT[:HARD]")]
    pub ulimit: Vec<UlimitArg>,
    /// A line of its /etc/hosts, which the image does not keep: db:10.0.0.7, or host-gateway for the server's address
    #[arg(long, value_name = "HOST:IP")]
    pub add_host: Vec<HostEntry>,
    /// Network of commands that name none: default, with a way out; none; or host for the server's own
    #[arg(long, value_name = "NAME")]
    pub network: Option<String>,
    /// no-new-privileges[=false], seccomp=unconfined, systempaths=unconfined
    #[arg(long, value_name = "OPTION")]
    pub security_opt: Vec<SecurityArg>,
    /// How commands are kept apart: default, the one way there is on Linux
    #[arg(long, value_name = "KIND", value_parser = parse_isolation)]
    pub isolation: Option<()>,
}

impl CommandsArgs {
    /// As the API wants them.
    pub fn commands(&self) -> Result<BuildRunOptions> {
        let limits = LimitArgs {
            memory: self.memory,
            memory_swap: self.memory_swap,
            cpu_quota: self.cpu_quota,
            cpu_period: self.cpu_period,
            cpu_shares: self.cpu_shares,
            cpuset_cpus: self.cpuset_cpus.clone(),
            cpuset_mems: self.cpuset_mems.clone(),
            ..LimitArgs::default()
        };
        let ulimits = self.ulimit.iter().map(|UlimitArg(name, limit)| (name.clone(), *limit)).collect();
        let network = match self.network.as_deref() {
            None | Some("default" | "bridge") => NetworkMode::Cluster,
            Some("none") => NetworkMode::None,
            Some("host") => NetworkMode::Host,
            Some(other) => {
                return Err(Error::not_found(format!("no network {other}"))
                    .hint("leave --network out: commands have a way out into the world"));
            }
        };
        Ok(BuildRunOptions {
            limits: limits.limits(),
            rights: rights(&self.security_opt),
            tuning: Tuning { shm: self.shm_size, ulimits, ..Tuning::default() },
            hosts: self.add_host.clone(),
            network,
        })
    }
}

/// How a build is shown.
#[derive(Clone, Copy, Default, PartialEq, Eq, ValueEnum)]
pub enum ProgressArg {
    /// A line for each step, and on a terminal what is under way
    #[default]
    #[value(alias = "tty")]
    Auto,
    /// Only lines for each step
    Plain,
    /// Only how it ends
    #[value(alias = "none")]
    Quiet,
}
