//! `roost alert`: shows alerts, changes their thresholds, and silences them.

use crate::output::{self, Column, Format, ListArgs, column, message, or_dash};
use api::{
    Error, Result, Span,
    alert::{Alert, AlertSettings, AlertSettingsChange, Condition, PATH, SETTINGS, SILENCES, Silence, SilenceRequest},
    path::segment,
};
use clap::{Args, Subcommand};
use http::Method;
use wire::client::Client;

#[derive(Subcommand)]
pub enum AlertCommand {
    /// List the alerts that fire
    ///
    /// Example: roost alert list --all
    #[command(visible_alias = "ls")]
    List {
        /// Include the alerts that resolved in the last three days
        #[arg(short, long)]
        all: bool,
        #[command(flatten)]
        format: FormatArgs,
    },
    /// Show an object's alerts, with their causes and log lines
    ///
    /// Example: roost alert show web
    Show {
        /// Name of the object, as alert list shows it
        name: String,
        #[command(flatten)]
        format: FormatArgs,
    },
    /// Show or change the project's thresholds
    ///
    /// Example: roost alert settings --disk-percent 80
    Settings(SettingsArgs),
    /// Send no messages about some alerts for a time
    ///
    /// Without a name or a condition, the silence covers the whole project.
    ///
    /// Example: roost alert silence s2 --for 2h --comment "new disk"
    Silence {
        /// Cover only the server, job, site or other object with this name
        name: Option<String>,
        /// How long the silence lasts, at most 30d
        #[arg(long = "for", value_name = "DURATION")]
        duration: Span,
        /// Cover only this condition, such as disk_full
        #[arg(long)]
        condition: Option<Condition>,
        /// The reason, for other users
        #[arg(long, value_name = "TEXT")]
        comment: Option<String>,
    },
    /// List the silences
    ///
    /// Example: roost alert silences
    Silences(FormatArgs),
    /// End a silence early
    ///
    /// Example: roost alert unsilence 3fa9c1d2
    Unsilence {
        /// Id of the silence
        id: String,
    },
}

#[derive(Args)]
pub struct FormatArgs {
    /// Output format
    #[arg(short, long, value_parser = output::format_parser(output::TEXT_FORMATS), default_value = "table")]
    output: Format,
}

impl FormatArgs {
    fn list(&self) -> ListArgs {
        ListArgs { output: self.output, ..ListArgs::default() }
    }
}

#[derive(Args)]
pub struct SettingsArgs {
    /// How long a problem must last before its alert fires
    #[arg(long, value_name = "DURATION")]
    fire_after: Option<Span>,
    /// How long a problem must be absent before its alert resolves
    #[arg(long, value_name = "DURATION")]
    resolve_after: Option<Span>,
    /// Fire when this share of a site's requests gets a 5xx status or is abandoned
    #[arg(long, value_name = "PERCENT")]
    error_percent: Option<u8>,
    /// Fire when this share of a disk or volume is used
    #[arg(long, value_name = "PERCENT")]
    disk_percent: Option<u8>,
    /// Fire when a disk or volume will be full within this time
    #[arg(long, value_name = "DURATION")]
    disk_full_within: Option<Span>,
    /// Fire when a certificate that is not being renewed expires within this time
    #[arg(long, value_name = "DURATION")]
    certificate_validity: Option<Span>,
    /// Fire when a replica is this far behind
    #[arg(long, value_name = "DURATION")]
    replica_lag: Option<Span>,
    /// Fire when this share of a quota is used
    #[arg(long, value_name = "PERCENT")]
    quota_percent: Option<u8>,
    #[command(flatten)]
    format: FormatArgs,
}

const ALERT_COLUMNS: &[Column<Alert>] = &[
    column("NAME", |alert| alert.object.name.clone()),
    column("CONDITION", |alert| alert.condition.as_str().to_owned()),
    column("STATE", |alert| state(alert).to_owned()),
    column("FIRED", |alert| alert.fired.to_string()),
    column("SUMMARY", |alert| alert.summary.clone()),
];

const SILENCE_COLUMNS: &[Column<Silence>] = &[
    column("ID", |silence| silence.id.clone()),
    column("NAME", |silence| or_dash(silence.name.as_ref())),
    column("CONDITION", |silence| or_dash(silence.condition.map(Condition::as_str))),
    column("UNTIL", |silence| silence.until.to_string()),
    column("BY", |silence| silence.actor.clone()),
    column("COMMENT", |silence| silence.comment.clone()),
];

const fn state(alert: &Alert) -> &'static str {
    match (alert.resolved, alert.silenced_until) {
        (Some(_), _) => "resolved",
        (None, Some(_)) => "silenced",
        (None, None) => "firing",
    }
}

/// Runs a `roost alert` subcommand.
pub async fn run(client: &Client, command: AlertCommand) -> Result<u8> {
    match command {
        AlertCommand::List { all, format } => {
            let mut alerts: Vec<Alert> = client.get(PATH).await?;
            alerts.retain(|alert| all || alert.resolved.is_none());
            output::list(alerts, ALERT_COLUMNS, &format.list())?;
        }
        AlertCommand::Show { name, format } => show(client, &name, &format).await?,
        AlertCommand::Settings(args) => settings(client, &args).await?,
        AlertCommand::Silence { name, duration, condition, comment } => {
            let request = SilenceRequest { condition, name, duration, comment: comment.unwrap_or_default() };
            let silence: Silence = client.post(SILENCES, &request).await?;
            message::done(&format!("silence {} lasts until {}", silence.id, silence.until));
        }
        AlertCommand::Silences(format) => output::list(client.get(SILENCES).await?, SILENCE_COLUMNS, &format.list())?,
        AlertCommand::Unsilence { id } => {
            let silence: Silence = client.delete(&format!("{SILENCES}/{}", segment(&id)), &()).await?;
            message::done(&format!("silence {} has ended", silence.id));
        }
    }
    Ok(0)
}

async fn show(client: &Client, name: &str, format: &FormatArgs) -> Result<()> {
    let mut alerts: Vec<Alert> = client.get(PATH).await?;
    alerts.retain(|alert| alert.object.name == name);
    if alerts.is_empty() {
        return Err(
            Error::not_found(format!("{name} has had no alert in the last three days")).hint("see: roost alert list --all")
        );
    }
    if format.output == Format::Json {
        return output::print(&output::json(&alerts)?);
    }
    output::print(&alerts.iter().map(describe).collect::<Vec<_>>().join("\n"))
}

fn describe(alert: &Alert) -> String {
    let mut lines = vec![format!("{}: {}", state(alert), alert.summary), format!("  fired: {}", alert.fired)];
    lines.extend(alert.resolved.map(|at| format!("  resolved: {at}")));
    lines.extend(alert.silenced_until.map(|at| format!("  silenced until: {at}")));
    lines.push(format!("  cause: {}", alert.cause));
    for (heading, items) in [("consequences", &alert.consequences), ("last lines", &alert.last_lines)] {
        lines.extend(items.first().map(|_| format!("  {heading}:")));
        lines.extend(items.iter().map(|item| format!("    {item}")));
    }
    lines.push(format!("  next: {}", alert.next_command));
    lines.iter().map(|line| line.replace(char::is_control, " ") + "\n").collect()
}

async fn settings(client: &Client, args: &SettingsArgs) -> Result<()> {
    let change = AlertSettingsChange {
        fire_after: args.fire_after,
        resolve_after: args.resolve_after,
        error_percent: args.error_percent,
        disk_percent: args.disk_percent,
        disk_full_within: args.disk_full_within,
        certificate_validity: args.certificate_validity,
        replica_lag: args.replica_lag,
        quota_percent: args.quota_percent,
    };
    let now: AlertSettings = if change == AlertSettingsChange::default() {
        client.get(SETTINGS).await?
    } else {
        client.send(Method::PATCH, SETTINGS, &change).await?
    };
    if args.format.output == Format::Json {
        return output::print(&output::json(&now)?);
    }
    let rows = [
        ("fire-after", now.fire_after.to_string()),
        ("resolve-after", now.resolve_after.to_string()),
        ("error-percent", now.error_percent.to_string()),
        ("disk-percent", now.disk_percent.to_string()),
        ("disk-full-within", now.disk_full_within.to_string()),
        ("certificate-validity", now.certificate_validity.to_string()),
        ("replica-lag", now.replica_lag.to_string()),
        ("quota-percent", now.quota_percent.to_string()),
    ];
    output::print(&rows.map(|(name, value)| format!("{name:<22}{value}\n")).concat())
}
