//! What docker lets people choose, and what there is one of here: that one can be named, and any other is refused with what to do instead.

use clap::Args;

/// Choices of one.
#[derive(Args, Clone, Default)]
pub struct SingleChoiceArgs {
    /// Driver of its volumes: local, which makes them directories of its server
    #[arg(long, value_name = "DRIVER", value_parser = parse_volume_driver)]
    pub volume_driver: Option<()>,
    /// What runs it: runc, whose place Roost itself takes
    #[arg(long, value_name = "NAME", value_parser = parse_runtime)]
    pub runtime: Option<()>,
    /// How it is kept apart: default, the one way there is on Linux
    #[arg(long, value_name = "KIND", value_parser = parse_isolation)]
    pub isolation: Option<()>,
}

fn parse_volume_driver(text: &str) -> Result<(), String> {
    let other = || format!("there is no volume driver {text:?}: mount it on the server, and give that directory with --volume");
    if text == "local" { Ok(()) } else { Err(other()) }
}

fn parse_runtime(text: &str) -> Result<(), String> {
    let other =
        || format!("there is no runtime {text:?}, for Roost is the runtime: leave it out, and name devices with --device");
    if matches!(text, "runc" | "io.containerd.runc.v2") { Ok(()) } else { Err(other()) }
}

/// The same for builds.
pub fn parse_isolation(text: &str) -> Result<(), String> {
    let other = || format!("there is no isolation {text:?} on Linux: leave it out");
    if text == "default" { Ok(()) } else { Err(other()) }
}
