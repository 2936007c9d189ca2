//! Generates shell completion scripts and man pages from the command-line definition.

use clap_complete::Shell;
use std::{path::Path, process::ExitCode, str::FromStr};

/// Prints a shell's completion script.
pub fn print_completion(shell: &str) -> ExitCode {
    match Shell::from_str(shell) {
        Ok(shell) => cli::print(&script(shell)).map_or_else(|error| cli::fail(&error), |()| ExitCode::SUCCESS),
        Err(_) => {
            let message = format!("{shell:?} is not a shell: use bash, elvish, fish, powershell or zsh");
            cli::fail(&api::Error::usage(message))
        }
    }
}

/// Returns the completion script for a shell. The scripts for bash, zsh and fish call the binary at each Tab, so they also
/// complete the names of the cluster's resources. Those for other shells complete only commands and flags.
fn script(shell: Shell) -> String {
    match shell {
        Shell::Bash => include_str!("../../../../dist/completion/roost.bash").to_owned(),
        Shell::Zsh => include_str!("../../../../dist/completion/roost.zsh").to_owned(),
        Shell::Fish => include_str!("../../../../dist/completion/roost.fish").to_owned(),
        _ => {
            let mut script = Vec::new();
            clap_complete::generate(shell, &mut cli::definition(), "roost", &mut script);
            String::from_utf8_lossy(&script).into_owned()
        }
    }
}

/// Writes the man pages for a command and its visible subcommands. `clap_mangen`'s own recursion is not used, because it also
/// writes a page for every `help` subcommand.
fn write_pages(command: &clap::Command, directory: &Path) -> std::io::Result<()> {
    clap_mangen::Man::new(command.clone()).generate_to(directory)?;
    let mut below = command.get_subcommands().filter(|one| !one.is_hide_set() && one.get_name() != "help");
    below.try_for_each(|one| write_pages(one, directory))
}

/// Writes a man page for each command.
pub fn write_man_pages(directory: &Path) -> ExitCode {
    match std::fs::create_dir_all(directory).and_then(|()| write_pages(&cli::definition(), directory)) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => cli::fail(&api::Error::failed(format!("cannot write man pages into {}: {error}", directory.display()))),
    }
}
