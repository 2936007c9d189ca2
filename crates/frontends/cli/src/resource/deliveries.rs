//! The subcommands that webhooks and channels share: `status` and `test`.

use crate::output::{self, Column, Format, ListArgs, column, message, or_dash};
use api::{
    Error, Name, Result, path,
    resource::{
        Kind,
        webhook::{WebhookStatus, WebhookTest},
    },
};
use http::Method;
use wire::client::Client;

const STATUS_COLUMNS: &[Column<WebhookStatus>] = &[
    column("NAME", |row| row.name.to_string()),
    column("STATE", |row| state(row).to_owned()),
    column("DELIVERED", |row| row.deliveries.delivered.to_string()),
    column("DROPPED", |row| row.deliveries.dropped.to_string()),
    column("LAST-ATTEMPT", |row| or_dash(row.deliveries.attempted)),
    column("ERROR", |row| or_dash(row.deliveries.error.as_ref())),
];

const fn state(row: &WebhookStatus) -> &'static str {
    match (row.deliveries.disabled, &row.deliveries.error) {
        (true, _) => "disabled",
        (false, Some(_)) => "failing",
        (false, None) => "ok",
    }
}

/// Returns a URL from the command line, or from standard input if it is `-`.
pub fn read_url(url: String) -> Result<String> {
    if url == "-" { Ok(crate::input::text(&url)?.trim().to_owned()) } else { Ok(url) }
}

/// Prints the delivery statistics at an API path.
pub async fn print_status(client: &Client, path: &str, output: Format) -> Result<u8> {
    output::list(client.get(path).await?, STATUS_COLUMNS, &ListArgs { output, ..ListArgs::default() }).map(|()| 0)
}

/// Has the manager send a test message, and fails unless the receiver accepts it.
pub async fn test(client: &Client, kind: Kind, name: &Name) -> Result<u8> {
    let tried: WebhookTest = client.send(Method::POST, &format!("{}/{name}/test", path::resources(kind)), &()).await?;
    if let Some(why) = tried.error {
        return Err(Error::failed(format!("{} {name} did not accept the test message: {why}", kind.as_str())));
    }
    message::done(&format!("{} {name} accepted the test message", kind.as_str()));
    Ok(0)
}
