//! Docker flags for which Roost supports only one value. That value is accepted, and any other is rejected with a hint.

use clap::Args;

/// The flags that accept only one value.
#[derive(Args, Clone, Default)]
pub struct SingleChoiceArgs {
    /// Volume driver; only local is supported, which stores volumes as directories on the server
    #[arg(long, value_name = "DRIVER", value_parser = parse_volume_driver)]
    pub volume_driver: Option<()>,
    /// Container runtime; only runc is accepted, and Roost's own runtime is used in its place
    #[arg(long, value_name = "NAME", value_parser = parse_runtime)]
    pub runtime: Option<()>,
    /// Isolation technology; Linux supports only default
    #[arg(long, value_name = "KIND", value_parser = parse_isolation)]
    pub isolation: Option<()>,
}

fn parse_volume_driver(text: &str) -> Result<(), String> {
    let other = || format!("there is no volume driver {text:?}: mount it on the server, and give that directory with --volume");
    if text == "local" { Ok(()) } else { Err(other()) }
}

fn parse_runtime(text: &str) -> Result<(), String> {
    let other =
        || format!("there is no runtime {text:?}, because Roost is the runtime: leave it out, and name devices with --device");
    if matches!(text, "runc" | "io.containerd.runc.v2") { Ok(()) } else { Err(other()) }
}

/// Parses `--isolation`, which accepts only `default`. `roost build` uses this too.
pub fn parse_isolation(text: &str) -> Result<(), String> {
    let other = || format!("there is no isolation {text:?} on Linux: leave it out");
    if text == "default" { Ok(()) } else { Err(other()) }
}
