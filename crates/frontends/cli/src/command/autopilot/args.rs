//! The arguments of `roost autopilot`.

use super::source::SourceType;
use crate::command::{backup::KeyArgs, certificates::HttpsArgs};
use api::{Name, Span};
use autopilot::Choices;
use clap::Args;
use std::path::PathBuf;

/// Deploy, scale and upgrade a whole application in one step
///
/// Autopilot works out the application's build, network, database, volumes, job, health check, site, certificate, scaling rule and
/// backup. It shows the plan with the reason for each choice, and applies it as one stack. Run it again to upgrade; it remembers
/// the flags of earlier runs. Without a source, it changes the settings of the version that runs.
///
/// Example: roost autopilot ./shop --url shop.example.org --acme me@example.org
///
/// Example: roost autopilot --name shop -e API_TOKEN
///
/// Example: roost autopilot --name shop --ha
///
/// Example: roost autopilot wordpress --name blog --url blog.example.org
#[derive(Args)]
pub struct AutopilotArgs {
    /// A folder, an image, an app of the store, or a Compose file (default: the version of --name that runs)
    #[arg(required_unless_present = "name")]
    pub source: Option<String>,
    /// Name of the application and its stack (default: from the source)
    #[arg(short, long)]
    pub name: Option<Name>,
    /// What the source is, if that is ambiguous
    #[arg(long = "type", value_name = "TYPE")]
    pub kind: Option<SourceType>,
    #[command(flatten)]
    pub choices: Choices,
    /// Set an environment variable; without a value, the local value is used. Credentials are stored as secrets
    #[arg(short, long = "env", value_name = "KEY[=VALUE]")]
    pub env: Vec<String>,
    /// Read environment variables from a file, one per line
    #[arg(long, value_name = "FILE")]
    pub env_file: Vec<PathBuf>,
    /// Remove a variable that an earlier run has set
    #[arg(long, value_name = "KEY")]
    pub env_rm: Vec<String>,
    /// For an app: build its image from Debian's packages instead of pulling it
    #[arg(long, value_name = "ORIGIN", value_parser = ["packages"])]
    pub from: Option<String>,
    /// Forget the flags and variables of earlier runs, except for --folder, the databases and the repository of the backups
    #[arg(long)]
    pub reset: bool,
    /// Run the release command and replace all instances, even if nothing has changed
    #[arg(long, conflicts_with_all = ["export", "save_dockerfile"])]
    pub redeploy: bool,
    /// Print the stack's file instead of applying it. Images are still built or pulled
    #[arg(long, conflicts_with = "dry_run")]
    pub export: bool,
    /// Write the generated Dockerfile and .dockerignore into the folder, and deploy nothing
    #[arg(long, requires = "source", conflicts_with_all = ["export", "dry_run"])]
    pub save_dockerfile: bool,
    /// Only show the plan; the exit code is 0 for no change, 1 for an error, 2 for a change
    #[arg(long)]
    pub dry_run: bool,
    /// Apply the plan without asking
    #[arg(short, long)]
    pub yes: bool,
    /// Maximum time to wait for the stack; the change continues after it
    #[arg(long, value_name = "DURATION")]
    pub timeout: Option<Span>,
    #[command(flatten)]
    pub https: HttpsArgs,
    #[command(flatten)]
    pub keys: KeyArgs,
}
