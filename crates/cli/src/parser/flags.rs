//! Flags that several commands have.

use api::primitives::quantity::Span;
use clap::Args;
use std::path::PathBuf;

/// Flags of every command.
#[derive(Args, Clone)]
pub struct Global {
    /// Socket of the cluster to talk to, instead of ROOST_SOCKET, this server's or the sandbox's
    #[arg(long, global = true, value_name = "PATH")]
    pub socket: Option<PathBuf>,
    /// Context to talk to, instead of ROOST_CONTEXT or the current one
    #[arg(long, global = true, value_name = "NAME", conflicts_with = "socket")]
    pub context: Option<api::Name>,
}

/// Flag of changes that take no time.
#[derive(Args, Clone)]
pub struct DryRunArgs {
    /// Only say what would change: exit code 0 nothing, 1 error, 2 would change
    #[arg(long)]
    pub dry_run: bool,
}

/// Flags of every change.
#[derive(Args, Clone)]
pub struct ChangeArgs {
    /// Return at once instead of waiting until it is true
    #[arg(long)]
    pub detach: bool,
    /// Wait no longer than this
    #[arg(long, default_value = "5m", value_name = "DURATION")]
    pub timeout: Span,
    /// Only say what would change: exit code 0 nothing, 1 error, 2 would change
    #[arg(long)]
    pub dry_run: bool,
}
