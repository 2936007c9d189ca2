//! `roost webhook`: manages webhooks, the URLs to which the cluster's events are sent.

use crate::{
    output::{self, Column, Format, ListArgs, column, message, or_dash},
    parser::flags::DryRunArgs,
    resource::{
        self, DeleteArgs, ResourceRef, ShowArgs,
        deliveries::{self, read_url},
    },
};
use api::{
    Name, Result, path,
    resource::{Kind, RecordView, Secret, Spec, Webhook},
};
use clap::{Args, Subcommand};
use wire::client::Client;

/// The prefix of every signing secret.
const SECRET_PREFIX: &str = "whsec_";

#[derive(Subcommand)]
pub enum Command {
    /// Send future events and alerts to a URL
    ///
    /// The signing secret is printed only once.
    ///
    /// Example: roost webhook add ops https://hooks.example.org/roost --event server --event job=web
    #[command(alias = "create")]
    Add {
        /// Name of the webhook
        name: Name,
        /// The URL to send events to, or - to read it from standard input
        url: String,
        #[command(flatten)]
        settings: Settings,
    },
    /// Change a webhook
    ///
    /// Queued events are retried immediately, even if the webhook was disabled.
    ///
    /// Example: roost webhook set ops --url https://hooks.example.org/new
    Set {
        /// Name of the webhook
        name: Name,
        /// The URL to send events to, or - to read it from standard input
        #[arg(long)]
        url: Option<String>,
        #[command(flatten)]
        settings: Settings,
    },
    /// List webhooks
    ///
    /// Example: roost webhook list
    #[command(visible_alias = "ls")]
    List(ListArgs),
    /// Show a webhook
    ///
    /// Example: roost webhook show ops
    Show(ShowArgs),
    /// Show delivery statistics since the manager started
    ///
    /// Example: roost webhook status
    Status {
        /// Output format
        #[arg(short, long, value_parser = output::format_parser(output::TEXT_FORMATS), default_value = "table")]
        output: Format,
    },
    /// Send a test message, and report whether the receiver accepted it
    ///
    /// Example: roost webhook test ops
    Test {
        /// Name of the webhook
        name: Name,
    },
    /// Delete webhooks and their queued events
    ///
    /// Example: roost webhook delete ops
    #[command(visible_alias = "rm")]
    Delete(DeleteArgs),
}

/// The flags that `webhook add` and `webhook set` share.
#[derive(Args)]
pub struct Settings {
    /// Send only events of one kind or object, such as server, job=web or alert; all sends everything
    #[arg(long, value_name = "KIND[=NAME]")]
    pub event: Vec<String>,
    /// Sign with the secret in this file (whsec_ followed by Base64), or - for standard input
    #[arg(long, value_name = "FILE")]
    pub secret_file: Option<String>,
    #[command(flatten)]
    pub change: DryRunArgs,
}

impl Settings {
    fn events(&self) -> Vec<String> {
        if self.event.iter().any(|kind| kind == "all") { Vec::new() } else { self.event.clone() }
    }

    fn secret(&self) -> Result<Option<String>> {
        Ok(self
            .secret_file
            .as_deref()
            .map(read_trimmed)
            .transpose()?
            .map(|text| text.trim_start_matches(SECRET_PREFIX).to_owned()))
    }
}

fn read_trimmed(file: &str) -> Result<String> {
    Ok(crate::input::text(file)?.trim().to_owned())
}

fn spec(view: &RecordView) -> Option<&Webhook> {
    match &view.record.spec {
        Spec::Webhook(webhook) => Some(webhook),
        _ => None,
    }
}

const COLUMNS: &[Column<RecordView>] = &[
    column("NAME", |view| view.record.name.to_string()),
    column("URL", |view| or_dash(spec(view).map(|own| &own.url))),
    column("EVENTS", |view| {
        spec(view).filter(|own| !own.events.is_empty()).map_or("all".to_owned(), |own| own.events.join(", "))
    }),
];

/// Runs a `roost webhook` subcommand.
pub async fn run(client: &Client, command: Command) -> Result<u8> {
    match command {
        Command::Add { name, url, settings } => add(client, &name, read_url(url)?, &settings).await,
        Command::Set { name, url, settings } => set(client, &name, url.map(read_url).transpose()?, &settings).await,
        Command::List(args) => resource::print_list(client, &path::resources(Kind::Webhook), COLUMNS, &args).await.map(|()| 0),
        Command::Show(args) => resource::show(client, Kind::Webhook, &args).await,
        Command::Status { output } => deliveries::print_status(client, path::WEBHOOK_STATUS, output).await,
        Command::Test { name } => deliveries::test(client, Kind::Webhook, &name).await,
        Command::Delete(args) => resource::delete(client, Kind::Webhook, &args).await,
    }
}

async fn add(client: &Client, name: &Name, url: String, settings: &Settings) -> Result<u8> {
    let key = match settings.secret()? {
        Some(key) => key,
        None => crate::managed_service::generated_value(client, api::stack::generated::Generator::Base64(32)).await?,
    };
    let secret = Secret { value: Some(key.clone()), sealed: None };
    let webhook = Webhook { url, secret, events: settings.events(), ..Webhook::default() };
    let code = resource::add(client, ResourceRef { kind: Kind::Webhook, name }, &webhook, &settings.change).await?;
    if settings.secret_file.is_none() && !settings.change.dry_run {
        message::note("give the receiver this signing secret; it is not shown again");
        output::print(&format!("{SECRET_PREFIX}{key}\n"))?;
    }
    Ok(code)
}

async fn set(client: &Client, name: &Name, url: Option<String>, settings: &Settings) -> Result<u8> {
    let key = settings.secret()?;
    let edit = |webhook: &mut Webhook| {
        webhook.secret.value.clone_from(&key);
        if let Some(url) = &url {
            webhook.url.clone_from(url);
        }
        if !settings.event.is_empty() {
            webhook.events = settings.events();
        }
        Ok(())
    };
    resource::edit(client, ResourceRef { kind: Kind::Webhook, name }, edit, &settings.change).await
}
