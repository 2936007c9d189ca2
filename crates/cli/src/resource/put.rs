//! Sends a resource to the manager, with the flags that affect how it is validated and whether it is stored.

use crate::{client::change::print_dry_run, output::message, parser::flags::DryRunArgs, progress};
use api::{Result, view::ChangeSummary};
use clap::Args;
use serde::Serialize;
use wire::client::Client;

/// The `--allow-missing` flag of commands that add backends.
#[derive(Args, Clone, Copy)]
pub struct MissingArgs {
    /// Accept a backend whose job, container or service does not exist yet
    #[arg(long)]
    allow_missing: bool,
}

impl MissingArgs {
    /// Combines this flag with `--dry-run`.
    pub const fn to_put_options(self, change: &DryRunArgs) -> PutOptions {
        PutOptions { dry_run: change.dry_run, allow_missing: self.allow_missing }
    }
}

/// The options for sending a resource to the manager.
#[derive(Clone, Copy)]
pub struct PutOptions {
    /// Whether to only report what would change.
    pub dry_run: bool,
    allow_missing: bool,
}

impl From<&DryRunArgs> for PutOptions {
    fn from(change: &DryRunArgs) -> Self {
        Self { dry_run: change.dry_run, allow_missing: false }
    }
}

impl PutOptions {
    /// Sends a resource to `path`, which must already have a query string. Unless this is a dry run, prints the manager's warnings,
    /// and waits until DNS names and routes reflect the change.
    pub async fn send<S: Serialize + Sync>(self, client: &Client, path: &str, spec: &S) -> Result<ChangeSummary> {
        let allow_missing = if self.allow_missing { "&allow_missing=true" } else { "" };
        let path = format!("{path}{allow_missing}{}", if self.dry_run { "&dry_run=true" } else { "" });
        let changed: ChangeSummary = client.send(http::Method::PUT, &path, spec).await?;
        if self.dry_run {
            return Ok(changed);
        }
        changed.summary.iter().filter(|line| line.starts_with("warning: ")).for_each(|line| message::note(line));
        if !changed.unchanged {
            progress::wait_for_routes(client).await;
        }
        Ok(changed)
    }

    /// Prints the response to a dry run. Returns the exit code.
    pub fn report(self, changed: &ChangeSummary) -> Result<u8> {
        if self.dry_run { print_dry_run(changed) } else { Ok(0) }
    }
}
