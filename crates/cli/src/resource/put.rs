//! Sends a resource to the manager, with the flags that affect how it is validated and whether it is stored.

use crate::{
    client::change::{Route, send_dry_run},
    output::message,
    parser::flags::DryRunArgs,
    progress,
};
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
    /// Sends a resource to `path`, which must already have a query string. Prints the manager's warnings, and waits until DNS
    /// names and routes reflect the change.
    pub async fn put<S: Serialize + Sync>(self, client: &Client, path: &str, spec: &S) -> Result<u8> {
        let path = format!("{path}{}", if self.allow_missing { "&allow_missing=true" } else { "" });
        if self.dry_run {
            return send_dry_run(client, Route::put(&path), spec).await;
        }
        let changed: ChangeSummary = client.send(http::Method::PUT, &path, spec).await?;
        changed.summary.iter().filter(|line| line.starts_with("warning: ")).for_each(|line| message::note(line));
        if !changed.unchanged {
            progress::wait_for_routes(client).await;
        }
        Ok(0)
    }
}
