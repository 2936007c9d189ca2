//! `roost job history`: lists a job's revisions with what changed in each.

use super::brief_path;
use crate::output::{self, Column, Format, ListArgs, column, or_dash};
use api::{
    Name, Result, Timestamp,
    spec::{JobSettings, PodTemplate},
    view::JobView,
};
use clap::Args;
use serde::Serialize;
use serde_json::Value;
use std::collections::BTreeSet;
use wire::client::Client;

/// List a job's revisions
///
/// Example: roost job history web
#[derive(Args)]
pub struct HistoryArgs {
    /// Name of the job
    name: Name,
    /// Output format
    #[arg(short, long, value_enum, default_value_t = Format::Table)]
    output: Format,
}

#[derive(Serialize)]
struct Row {
    revision: u32,
    /// `current`, `failed` or `replaced`.
    state: &'static str,
    /// When the job got the revision, if the one before it is still known.
    since: Option<Timestamp>,
    /// The settings that differ from the row before. Their values are left out, because they may be passwords.
    changes: BTreeSet<String>,
    template: PodTemplate,
    settings: Option<JobSettings>,
}

const COLUMNS: &[Column<Row>] = &[
    column("REVISION", |row| row.revision.to_string()),
    column("STATE", |row| row.state.to_owned()),
    column("SINCE", |row| or_dash(row.since)),
    column("IMAGE", |row| or_dash(row.template.containers.first().map(|main| main.image.name.trim_end_matches(":latest")))),
    column("CHANGES", |row| or_dash(Some(Vec::from_iter(row.changes.iter().cloned()).join(", ")).filter(|all| !all.is_empty()))),
];

pub async fn history(client: &Client, args: HistoryArgs) -> Result<()> {
    let job: JobView = client.get(&brief_path(&args.name)).await?;
    output::list(rows(&job), COLUMNS, &ListArgs { output: args.output, ..ListArgs::default() })
}

fn rows(job: &JobView) -> Vec<Row> {
    let (spec, active) = (&job.spec, job.active_revision());
    let has_failed = active != spec.revision || job.task_status.as_ref().is_some_and(|status| status.failure.is_some());
    let newest = (spec.revision, &spec.template, spec.failed_settings.clone().or_else(|| Some(spec.settings())), has_failed);
    let all = spec.history.iter().map(|past| (past.revision, &past.template, past.settings.clone(), past.failed)).chain([newest]);
    let mut rows: Vec<Row> = Vec::new();
    for (at, (revision, template, settings, failed)) in all.enumerate() {
        let state = match (failed, revision == active) {
            (true, _) => "failed",
            (false, true) => "current",
            (false, false) => "replaced",
        };
        let since = at.checked_sub(1).map(|before| spec.history[before].until).or((revision == 1).then_some(spec.created));
        let mut row = Row { revision, state, since, changes: BTreeSet::new(), template: PodTemplate::clone(template), settings };
        if let Some(before) = rows.last() {
            row.changes = changes(before, &row);
        }
        rows.push(row);
    }
    rows
}

/// Returns the names of the fields in which two revisions differ.
fn changes(before: &Row, after: &Row) -> BTreeSet<String> {
    let mut names = differing(&before.template, &after.template);
    if before.template.containers.len() == after.template.containers.len() {
        names.remove("containers");
        names
            .extend(before.template.containers.iter().zip(&after.template.containers).flat_map(|(old, new)| differing(old, new)));
    }
    // The monitor time belongs to a single rollout.
    let lasting = |row: &Row| {
        let mut settings = row.settings.clone()?;
        settings.update.monitor = None;
        Some(settings)
    };
    names.extend(lasting(before).zip(lasting(after)).into_iter().flat_map(|(old, new)| differing(&old, &new)));
    names
}

fn differing<T: Serialize>(old: &T, new: &T) -> BTreeSet<String> {
    let (Ok(Value::Object(old)), Ok(Value::Object(new))) = (api::json::to_value(old), api::json::to_value(new)) else {
        return BTreeSet::new();
    };
    old.keys().chain(new.keys()).filter(|key| old.get(*key) != new.get(*key)).cloned().collect()
}
