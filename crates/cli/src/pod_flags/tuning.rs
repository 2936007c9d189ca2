//! Docker's finer flags about how the kernel treats a container's programs.

use crate::parser::values::PairArg;
use api::{
    Bytes,
    spec::{Tuning, UlimitArg},
};
use clap::Args;

/// Settings of its programs.
#[derive(Args, Clone, Default)]
pub struct TuningArgs {
    /// A small init is its first process: it passes signals on and clears up after children
    #[arg(long)]
    pub init: bool,
    /// Signal that asks it to stop, instead of the image's
    #[arg(long, value_name = "SIGNAL")]
    pub stop_signal: Option<String>,
    /// Size of /dev/shm; 64M when absent
    #[arg(long, value_name = "SIZE")]
    pub shm_size: Option<Bytes>,
    /// Whom the kernel ends first when memory runs out: -1000, last, to 1000, first
    #[arg(long, value_name = "SCORE", allow_negative_numbers = true)]
    pub oom_score_adj: Option<i16>,
    /// A limit of each of its processes: nofile=1024:4096
    #[arg(long, value_name = "NAME=SOFT[:HARD]")]
    pub ulimit: Vec<UlimitArg>,
    /// A kernel parameter of its own: net.core.somaxconn=1024
    #[arg(long, value_name = "KEY=VALUE")]
    pub sysctl: Vec<PairArg>,
    /// A file system in memory: /run, /tmp:size=64m,mode=1777
    #[arg(long, value_name = "DIR[:OPTIONS]")]
    pub tmpfs: Vec<String>,
}

impl TuningArgs {
    /// As the API wants them.
    pub fn tuning(&self) -> Tuning {
        let tmpfs = |text: &String| {
            text.split_once(':').map_or((text.clone(), String::new()), |(at, with)| (at.to_owned(), with.to_owned()))
        };
        Tuning {
            init: self.init,
            stop_signal: self.stop_signal.clone(),
            shm: self.shm_size,
            oom_score: self.oom_score_adj,
            ulimits: self.ulimit.iter().map(|UlimitArg(name, limit)| (name.clone(), *limit)).collect(),
            sysctls: self.sysctl.iter().map(|PairArg(key, value)| (key.clone(), value.clone())).collect(),
            tmpfs: self.tmpfs.iter().map(tmpfs).collect(),
        }
    }
}
