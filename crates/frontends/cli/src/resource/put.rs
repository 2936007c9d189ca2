//! Sends a resource to the manager, with the flags that affect how it is validated and whether it is stored.

use crate::{client::change::print_dry_run, output::message, parser::flags::DryRunArgs, progress};
use api::{Result, view::ChangeSummary};
use clap::Args;
use serde::Serialize;
use std::time::Duration;
use wire::client::Client;

/// The maximum number of attempts at an edit that conflicts with concurrent changes.
const MAX_EDIT_ATTEMPTS: u32 = 100;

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
    pub allow_missing: bool,
}

impl From<&DryRunArgs> for PutOptions {
    fn from(change: &DryRunArgs) -> Self {
        Self { dry_run: change.dry_run, allow_missing: false }
    }
}

impl PutOptions {
    /// Sends a resource to `path`, which must already have a query string. Then calls [`Self::confirm`].
    pub async fn send<S: Serialize + Sync>(self, client: &Client, path: &str, spec: &S) -> Result<ChangeSummary> {
        let allow_missing = if self.allow_missing { "&allow_missing=true" } else { "" };
        let path = format!("{path}{allow_missing}{}", if self.dry_run { "&dry_run=true" } else { "" });
        let changed: ChangeSummary = client.send(http::Method::PUT, &path, spec).await?;
        self.confirm(client, &changed).await;
        Ok(changed)
    }

    /// Unless this is a dry run, prints the manager's warnings, and waits until DNS names and routes reflect the change.
    pub async fn confirm(self, client: &Client, changed: &ChangeSummary) {
        if self.dry_run {
            return;
        }
        changed.warnings.iter().for_each(|warning| message::note(&warning.to_string()));
        if !changed.unchanged {
            progress::wait_for_routes(client).await;
        }
    }

    /// Reads an object with its generation, and sends its edited spec to `path`, which must end with `?` or `&`. If another client
    /// has changed the object in between, retries after a random delay.
    pub async fn send_edited<T, S: Serialize + Sync, F: Future<Output = Result<(u64, T)>>>(
        self,
        client: &Client,
        path: &str,
        read: impl Fn() -> F,
        edit: impl Fn(T) -> Result<S>,
    ) -> Result<ChangeSummary> {
        let mut tries = 0;
        loop {
            let (version, current) = read().await?;
            tries += 1;
            match self.send(client, &format!("{path}generation={version}"), &edit(current)?).await {
                Err(error) if error.kind == api::Kind::Conflict && tries < MAX_EDIT_ATTEMPTS => {
                    // If the generation is unchanged, the conflict has another cause, such as a port in use.
                    if read().await?.0 == version {
                        return Err(error);
                    }
                    let [pause] = base::env::random_bytes::<1>();
                    tokio::time::sleep(Duration::from_millis(u64::from(pause)) * tries.min(32) / 4).await;
                }
                other => return other,
            }
        }
    }

    /// Prints the response to a dry run. Returns the exit code.
    pub fn report(self, changed: &ChangeSummary) -> Result<u8> {
        if self.dry_run { print_dry_run(changed) } else { Ok(0) }
    }
}
