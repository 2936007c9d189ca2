//! The tables of backups and restore points.

use crate::output::{self, Column, ListArgs, column, message, or_dash, wide};
use api::{
    Error, Name, Result, Span, Timestamp,
    backup::{BackupView, Point, STATUS},
};
use std::time::Duration;
use wire::client::Client;

/// The poll interval of `--watch`.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

const COLUMNS: &[Column<BackupView>] = &[
    column("NAME", |view| view.name.to_string()),
    column("SUBJECT", |view| view.subject.to_string()),
    column("STATE", |view| state(view).to_owned()),
    column("SAVED", |view| format_age(view.status.saved)),
    column("PROVEN", |view| format_age(view.status.proven)),
    column("SIZE", |view| or_dash(view.status.size)),
    column("EVERY", |view| view.every.to_string()),
    column("KEEP", format_retention),
    column("REPOSITORY", |view| view.to.clone()),
    wide("NEXT", |view| or_dash(view.next)),
    wide("ACTIVITY", |view| or_dash(view.activity.as_ref())),
];

pub const POINT_COLUMNS: &[Column<Point>] = &[
    column("ID", |point| point.id.clone()),
    column("TIME", |point| point.time.to_string()),
    column("SIZE", |point| point.size.to_string()),
    column("STATE", |point| point_state(point).to_owned()),
    column("SERVERS", |point| point.parts.keys().map(Name::as_str).collect::<Vec<_>>().join(", ")),
    column("BACKUP", |point| point.series.backup.clone()),
    column("CLUSTER-FOUNDED", |point| point.series.cluster.to_string()),
    column("HELD", |point| if point.held { "yes" } else { "-" }.to_owned()),
];

const fn point_state(point: &Point) -> &'static str {
    match (point.damaged, point.complete) {
        (true, _) => "damaged",
        (false, true) => "complete",
        (false, false) => "incomplete",
    }
}

/// Formats the retention policy: the number of restore points, followed by the daily, weekly and monthly counts, as in
/// `7+14d+6m`.
fn format_retention(view: &BackupView) -> String {
    let periods = [(view.keep_daily, 'd'), (view.keep_weekly, 'w'), (view.keep_monthly, 'm')];
    periods
        .into_iter()
        .filter(|(count, _)| *count > 0)
        .fold(view.keep.to_string(), |text, (count, unit)| format!("{text}+{count}{unit}"))
}

fn format_age(time: Option<Timestamp>) -> String {
    let age = |time| Span::seconds((Timestamp(base::env::now_millis()).since(time).0 / 1000).max(1));
    time.map_or("never".to_owned(), |time| format!("{} ago", age(time)))
}

fn state(BackupView { status, activity, next, .. }: &BackupView) -> &'static str {
    match status.failure() {
        Some((word, _)) => word,
        None if activity.is_some() => "running",
        None if !status.held.is_empty() => "holding",
        None if next.is_none() => "paused",
        None if status.saved.is_none() => "pending",
        None if status.proven < status.saved => "saved",
        None => "proven",
    }
}

/// Prints the table of backups, their warnings, and the reason for each failure.
pub async fn list_backups(client: &Client, args: &ListArgs) -> Result<u8> {
    let mut shown = None;
    loop {
        let mut all: Vec<BackupView> = client.get(STATUS).await?;
        output::filter_and_sort(&mut all, COLUMNS, args)?;
        if shown.replace(all.clone()).as_ref() != Some(&all) {
            output::list(all.clone(), COLUMNS, args)?;
        }
        if !args.watch {
            all.iter().for_each(print_warnings);
            let failures: Vec<_> = all.iter().filter_map(failure).collect();
            failures.iter().for_each(message::error);
            return Ok(u8::from(!failures.is_empty()));
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

fn print_warnings(BackupView { name, status, .. }: &BackupView) {
    let omitted = status.run.iter().flat_map(|run| run.warnings.iter().cloned());
    for warning in omitted.chain(status.held.iter().map(|hold| hold.warning(name))) {
        message::note(&format!("warning: backup {name}: {warning}"));
    }
}

fn failure(view: &BackupView) -> Option<Error> {
    view.status.failure().map(|(_, error)| Error { message: format!("backup {}: {error}", view.name), ..error.clone() })
}
