//! `roost image history`: lists the build steps of an image.

use crate::output::{self, Column, ListArgs, column, go_template::Template};
use api::{
    Result, Timestamp,
    error::printable,
    image::{HistoryEntry, ImageRecord},
    path,
};
use clap::{ArgAction, Args};
use dockermap::container::state;
use serde::Serialize;
use wire::client::Client;

/// The maximum length of the CREATED BY column, unless `--no-trunc` is given.
const MAX_STEP_CHARS: usize = 45;

/// Show the steps that built an image, newest first
///
/// Example: roost history web
#[derive(Args)]
pub struct HistoryArgs {
    /// Name of the image
    pub image: String,
    /// Do not truncate the output
    #[arg(long)]
    pub no_trunc: bool,
    /// Print human-readable sizes and times; false prints bytes and dates
    #[arg(short = 'H', long, value_name = "BOOL", default_value_t = true, action = ArgAction::Set, num_args = 0..=1,
        default_missing_value = "true", require_equals = true)]
    pub human: bool,
    /// Format each step with a Go template, such as '{{.CreatedBy}}', or json
    #[arg(long, value_name = "TEMPLATE")]
    pub format: Option<String>,
    /// Fail if the image is not for this platform, such as linux/amd64
    #[arg(long, value_name = "OS/ARCHITECTURE")]
    pub platform: Option<String>,
    #[command(flatten)]
    pub list: ListArgs,
}

/// One build step, with the fields that tables and `--format` templates use.
#[derive(Default, Serialize)]
#[serde(rename_all = "PascalCase")]
struct Step {
    #[serde(rename = "ID")]
    id: String,
    created_since: String,
    created_at: String,
    created_by: String,
    size: String,
    comment: String,
}

const COLUMNS: &[Column<Step>] = &[
    column("IMAGE", |step| step.id.clone()),
    column("CREATED", |step| step.created_since.clone()),
    column("CREATED BY", |step| step.created_by.clone()),
    column("SIZE", |step| step.size.clone()),
    column("COMMENT", |step| step.comment.clone()),
];

/// The table headings that differ from their field names.
const HEADINGS: &[(&str, &str)] =
    &[("ID", "IMAGE ID"), ("CreatedSince", "CREATED"), ("CreatedAt", "CREATED AT"), ("CreatedBy", "CREATED BY")];

/// Runs `roost history`.
pub async fn history(client: &Client, args: HistoryArgs) -> Result<()> {
    let template = Template::from_flag(args.format.as_deref())?;
    let one = format!("{}/{}", path::IMAGES, path::segment(&args.image));
    let image: ImageRecord = client.get(&one).await?;
    args.platform.as_deref().map_or(Ok(()), |platform| super::check_platform(&image, platform))?;
    let entries: Vec<HistoryEntry> = client.get(&format!("{one}/history")).await?;
    let steps: Vec<Step> =
        entries.iter().enumerate().map(|(at, entry)| step(entry, (at == 0).then_some(&image), &args)).collect();
    match template.filter(|_| !args.list.quiet) {
        Some(template) => output::print(&template.render_list(&steps, HEADINGS)?),
        None => output::list(steps, COLUMNS, &args.list),
    }
}

/// Formats one history entry. `image` is set only for the newest step, because the other steps have no image id.
fn step(entry: &HistoryEntry, image: Option<&ImageRecord>, args: &HistoryArgs) -> Step {
    let id = image.map(|image| if args.no_trunc { image.digest.clone() } else { super::list::short_digest(image) });
    let created_at = output::or_dash(entry.line.created);
    let since =
        entry.line.created.map(|at| format!("{} ago", state::human_duration(Timestamp(base::env::now_millis()).since(at))));
    // Collapse whitespace, so that each step takes one table row.
    let by = printable(entry.line.created_by.split_whitespace().collect::<Vec<_>>().join(" "));
    Step {
        id: id.unwrap_or_else(|| "<missing>".to_owned()),
        created_since: if args.human { output::or_dash(since) } else { created_at.clone() },
        created_at,
        created_by: if args.no_trunc { by } else { truncate(&by) },
        size: if args.human { entry.size.to_string() } else { entry.size.0.to_string() },
        comment: printable(&entry.line.comment),
    }
}

fn truncate(text: &str) -> String {
    if text.chars().count() <= MAX_STEP_CHARS {
        return text.to_owned();
    }
    text.chars().take(MAX_STEP_CHARS - 1).chain(['…']).collect()
}
