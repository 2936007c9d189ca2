//! Docker's process and kernel tuning flags: `--init`, `--ulimit`, `--sysctl`, `--tmpfs` and others.

use crate::parser::values::PairArg;
use api::{
    Bytes,
    collections::CollectMap as _,
    spec::{Tuning, UlimitArg},
};
use clap::Args;

/// The process and kernel tuning flags.
#[derive(Args, Clone, Default)]
pub struct TuningArgs {
    /// Run a small init as the first process, which forwards signals and reaps child processes
    #[arg(long)]
    pub init: bool,
    /// Signal that stops the container, instead of the image's
    #[arg(long, value_name = "SIGNAL")]
    pub stop_signal: Option<String>,
    /// Size of /dev/shm (default: 64M)
    #[arg(long, value_name = "SIZE")]
    pub shm_size: Option<Bytes>,
    /// Adjust the container's out-of-memory score, from -1000 (killed last) to 1000 (killed first)
    #[arg(long, value_name = "SCORE", allow_negative_numbers = true)]
    pub oom_score_adj: Option<i16>,
    /// Set a ulimit for the container's processes, such as nofile=1024:4096
    #[arg(long, value_name = "NAME=SOFT[:HARD]")]
    pub ulimit: Vec<UlimitArg>,
    /// Set a kernel parameter in the container, such as net.core.somaxconn=1024
    #[arg(long, value_name = "KEY=VALUE")]
    pub sysctl: Vec<PairArg>,
    /// Mount an in-memory file system: /run, /tmp:size=64m,mode=1777
    #[arg(long, value_name = "DIR[:OPTIONS]")]
    pub tmpfs: Vec<String>,
}

impl TuningArgs {
    /// Converts the flags to the API type.
    pub fn tuning(&self) -> Tuning {
        let tmpfs = |text: &String| {
            text.split_once(':').map_or((text.clone(), String::new()), |(at, with)| (at.to_owned(), with.to_owned()))
        };
        Tuning {
            init: self.init,
            stop_signal: self.stop_signal.clone(),
            shm: self.shm_size,
            oom_score: self.oom_score_adj,
            ulimits: self.ulimit.iter().map(|UlimitArg(name, limit)| (name.clone(), *limit)).collect_map(),
            sysctls: self.sysctl.iter().map(|PairArg(key, value)| (key.clone(), value.clone())).collect_map(),
            tmpfs: self.tmpfs.iter().map(tmpfs).collect(),
        }
    }
}
