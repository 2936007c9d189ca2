//! `roost audit` lists, follows and verifies the audit log.

use crate::{
    output::{self, Format, or_dash},
    parser::time::TimeArg,
};
use api::{
    Error, Name, Result,
    cluster::audit::{AuditEntry, AuditVerdict, PATH, VERIFY_PATH},
    error::printable,
    path::segment,
};
use clap::{Args, Subcommand};
use http::Method;
use wire::client::Client;

/// Show who changed, entered or was refused what
///
/// With --project, only that project's entries are shown. An owner sees those of the selected project.
///
/// Example: roost audit --user alice --since 1h
#[derive(Args)]
pub struct AuditArgs {
    #[command(subcommand)]
    pub command: Option<AuditCommand>,
    /// Keep printing new entries
    #[arg(short, long)]
    pub follow: bool,
    /// Show only the entries of this user, or of a credential such as root or token:ID
    #[arg(long, value_name = "NAME")]
    pub user: Option<String>,
    /// Show only entries since this time, such as 10m or 2026-01-31T08:00:00Z
    #[arg(long, value_name = "TIME")]
    pub since: Option<TimeArg>,
    /// Show only refusals
    #[arg(long)]
    pub refused: bool,
    /// Show only this many of the newest entries
    #[arg(long, value_name = "N")]
    pub tail: Option<usize>,
    /// Output format; wide adds the credential and the verb
    #[arg(short, long, value_parser = output::format_parser(&["table", "wide", "json"]), default_value = "table")]
    pub output: Format,
}

#[derive(Subcommand)]
pub enum AuditCommand {
    /// Find entries that were removed or altered
    ///
    /// The exit code is 1 if there are any.
    ///
    /// Example: roost audit verify
    Verify {
        /// Also require an entry with this hash, which an earlier run printed
        #[arg(long, value_name = "HASH")]
        expect: Option<String>,
        /// Output format
        #[arg(short, long, value_parser = output::format_parser(&["table", "json"]), default_value = "table")]
        output: Format,
    },
}

/// Runs `roost audit`.
pub async fn run(client: &Client, args: AuditArgs, project: Option<&Name>) -> Result<()> {
    if let Some(AuditCommand::Verify { expect, output: format }) = &args.command {
        return verify(client, expect.as_deref(), *format).await;
    }
    let mut target = format!("{PATH}?follow={}&refused={}", args.follow, args.refused);
    target.extend(args.user.as_deref().map(|user| format!("&user={}", segment(user))));
    target.extend(project.map(|name| format!("&project={name}")));
    target.extend(args.since.map(|TimeArg(since)| format!("&since={}", since.0)));
    target.extend(args.tail.map(|tail| format!("&tail={tail}")));
    if !args.follow {
        let entries: Vec<AuditEntry> = client.get(&target).await?;
        return entries.iter().try_for_each(|entry| print_entry(entry, args.output));
    }
    let mut lines = client.lines::<AuditEntry>(Method::GET, &target, None, &[]).await?;
    while let Some(entry) = lines.next().await {
        print_entry(&entry?, args.output)?;
    }
    Ok(())
}

fn name_of(entry: &AuditEntry) -> String {
    format!("{}/{}", entry.chain.as_str(), entry.number)
}

fn print_entry(entry: &AuditEntry, format: Format) -> Result<()> {
    if format == Format::Json {
        let text = serde_json::to_string(entry).map_err(|error| Error::failed(format!("cannot be written as JSON: {error}")))?;
        return output::print(&(text + "\n"));
    }
    let (record, who) = (&entry.record, entry.record.user.as_ref().unwrap_or(&entry.record.actor));
    let (address, project) = (or_dash(record.address.as_ref()), or_dash(record.project.as_ref()));
    let wide = if format == Format::Wide { format!("{:<20} {:<10} ", record.actor, record.verb) } else { String::new() };
    let request = format!("{:<9} {} {}", record.outcome(), record.method, record.path);
    let mut line = format!("{}  {:<12} {who:<18} {address:<15} {project:<10} {wide}{request}", record.at, name_of(entry));
    line.extend(record.status.map(|status| format!(" ({status})")));
    line.extend((!record.objects.is_empty()).then(|| format!(" ({})", record.details().join(", "))));
    line.extend(record.skipped.map(|count| format!(", after {count} unrecorded")));
    output::print(&(printable(line) + "\n"))
}

async fn verify(client: &Client, expected: Option<&str>, format: Format) -> Result<()> {
    let query = expected.map(|hash| format!("?expect={}", segment(hash))).unwrap_or_default();
    let verdict: AuditVerdict = client.get(&format!("{VERIFY_PATH}{query}")).await?;
    if format == Format::Json {
        output::print(&output::json(&verdict)?)?;
    } else if verdict.problems.is_empty() {
        output::print(&format!("the audit log is intact (entries: {})\n", verdict.entries))?;
        verdict.newest.iter().try_for_each(|entry| output::print(&format!("  {:<12} {}\n", name_of(entry), entry.hash)))?;
    }
    if verdict.problems.is_empty() {
        return Ok(());
    }
    Err(Error { details: verdict.problems, ..Error::failed("the audit log is not intact") })
}
