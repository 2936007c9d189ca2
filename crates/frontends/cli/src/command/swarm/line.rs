//! Builds the command lines to which Swarm's commands are translated.

use crate::parser::flags::{ChangeArgs, DryRunArgs};
use api::Span;
use clap::Args;
use std::fmt::Display;

/// The words of a command line, starting with the program's name.
pub type Line = Vec<String>;

pub fn line(words: &[&str]) -> Line {
    std::iter::once("roost").chain(words.iter().copied()).map(str::to_owned).collect()
}

/// Returns a flag and its value as one word, so that a value cannot be taken for a flag.
pub fn flag(name: &str, value: impl Display) -> String {
    format!("--{name}={value}")
}

/// The flags for changes that the command waits for, in Docker's spelling.
#[derive(Args)]
pub struct WaitArgs {
    /// Return immediately instead of waiting for the change to take effect
    #[arg(short, long, num_args = 0..=1, require_equals = true, default_missing_value = "true", value_name = "BOOL")]
    detach: Option<bool>,
    /// Show no progress bar
    #[arg(short, long)]
    pub quiet: bool,
    /// Maximum time to wait for the change (default: 5m)
    #[arg(long, value_name = "DURATION")]
    timeout: Option<Span>,
    #[command(flatten)]
    pub change: DryRunArgs,
}

impl WaitArgs {
    /// Returns the same flags as Roost's own commands have them.
    pub fn change(&self) -> ChangeArgs {
        let timeout = self.timeout.unwrap_or(Span::seconds(5 * 60));
        ChangeArgs { detach: self.detach == Some(true), timeout, dry_run: self.change.dry_run }
    }

    /// Returns a command line with these flags after `words`.
    pub fn line(&self, words: &[&str]) -> Line {
        let mut all = line(words);
        all.extend((self.detach == Some(true)).then(|| "--detach".to_owned()));
        all.extend(self.timeout.map(|timeout| format!("--timeout={}ms", timeout.0)));
        all.extend(self.change.dry_run.then(|| "--dry-run".to_owned()));
        all
    }
}
