//! Sends a change to the manager, or prints what a dry run of it would do.

use api::{Result, view::ChangeSummary};
use http::Method;
use wire::client::Client;

/// Exit code when a dry run would change something.
const WOULD_CHANGE: u8 = 2;

/// The HTTP method and path of a request that changes something.
pub struct Route<'a> {
    pub method: Method,
    pub path: &'a str,
}

impl<'a> Route<'a> {
    pub const fn post(path: &'a str) -> Self {
        Self { method: Method::POST, path }
    }

    pub const fn put(path: &'a str) -> Self {
        Self { method: Method::PUT, path }
    }

    pub const fn patch(path: &'a str) -> Self {
        Self { method: Method::PATCH, path }
    }

    pub const fn delete(path: &'a str) -> Self {
        Self { method: Method::DELETE, path }
    }
}

/// Sends a change as a dry run, prints what it would do, and returns the dry run's exit code.
pub async fn send_dry_run<B: serde::Serialize + Sync>(
    client: &Client,
    Route { method, path }: Route<'_>,
    body: &B,
) -> Result<u8> {
    let mark = if path.contains('?') { '&' } else { '?' };
    print_dry_run(&client.send(method, &format!("{path}{mark}dry_run=true"), body).await?)
}

/// Sends a change and waits until DNS names and routes reflect it. With `dry_run`, only prints what would change. Returns the
/// exit code.
pub async fn apply_change<B: serde::Serialize + Sync>(client: &Client, to: Route<'_>, body: &B, dry_run: bool) -> Result<u8> {
    if dry_run {
        return send_dry_run(client, to, body).await;
    }
    if !client.send::<_, ChangeSummary>(to.method, to.path, body).await?.unchanged {
        crate::progress::wait_for_routes(client).await;
    }
    Ok(0)
}

/// Prints the dry-run line for an action that cannot be checked without performing it. Returns [`WOULD_CHANGE`].
pub fn print_planned_action(line: &str) -> Result<u8> {
    crate::output::print(&format!("{line}\n"))?;
    Ok(WOULD_CHANGE)
}

/// Prints the changes that a dry run reported, and returns its exit code.
pub fn print_dry_run(changed: &ChangeSummary) -> Result<u8> {
    let text: String = changed.summary.iter().map(|line| format!("{line}\n")).collect();
    crate::output::print(&text)?;
    Ok(if changed.unchanged { 0 } else { WOULD_CHANGE })
}
