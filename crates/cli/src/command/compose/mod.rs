//! `roost compose`, and the flags that select a project's files.

mod config;
mod disk;
#[cfg(test)]
mod tests;

use api::Result;
use clap::{Args, Subcommand};

/// Check Compose files, and print the project that they describe
///
/// Example: roost compose config
#[derive(Args)]
pub struct ComposeArgs {
    #[command(flatten)]
    project: ProjectArgs,
    #[command(subcommand)]
    command: ComposeCommand,
}

// The flags that select a project. A doc comment here would replace the command's help text.
#[derive(Args)]
struct ProjectArgs {
    /// Compose file, or - for standard input; repeat to merge several (default: compose.yaml and its override file)
    #[arg(short, long, value_name = "FILE")]
    file: Vec<String>,
    /// Name of the project (default: the name in the file, or the directory's name)
    #[arg(short, long, value_name = "NAME")]
    project_name: Option<String>,
    /// File of variables to use instead of .env; can be repeated
    #[arg(long, value_name = "FILE")]
    env_file: Vec<String>,
    /// Enable the services of this profile; can be repeated
    #[arg(long, value_name = "NAME")]
    profile: Vec<String>,
    /// Directory that relative paths start at (default: the directory of the first file)
    #[arg(long, value_name = "DIRECTORY")]
    project_directory: Option<String>,
}

#[derive(Subcommand)]
enum ComposeCommand {
    Config(config::ConfigArgs),
}

/// Runs a `compose` command. None of them needs a cluster.
pub fn run(args: &ComposeArgs) -> Result<()> {
    crate::output::print(&execute(args, disk::shell()?)?)
}

/// Runs a command in the directory and with the variables of `shell`, and returns its standard output.
fn execute(args: &ComposeArgs, shell: ::compose::Options) -> Result<String> {
    let options = ::compose::Options {
        files: args.project.file.clone(),
        name: args.project.project_name.clone(),
        env_files: args.project.env_file.clone(),
        profiles: args.project.profile.clone(),
        project_directory: args.project.project_directory.clone(),
        ..shell
    };
    let ComposeCommand::Config(config) = &args.command;
    config::run(config, options)
}
