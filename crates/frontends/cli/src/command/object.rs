//! `roost object` lists, labels and watches objects of any kind through their metadata.

use crate::{
    client::{
        change::{Route, send_dry_run},
        changes::{ChangeWatch, kind_parameter},
    },
    output::{self, Column, Format, ListArgs, column, message, metadata::pairs, or_dash, wide},
    parser::{flags::DryRunArgs, values::PairArg},
    resource::filter_names::check_word_filter,
};
use api::{
    Error, Result, Timestamp,
    object::{self, ChangeSet, ChangeType, MetadataPatch, ObjectChange, ObjectKind, ObjectList, ObjectMeta, ObjectRef, Uid},
    path,
    view::ChangeSummary,
};
use clap::{
    Args, Subcommand,
    builder::{PossibleValuesParser, TypedValueParser},
};
use http::Method;
use std::collections::BTreeMap;
use wire::client::Client;

#[derive(Subcommand)]
pub enum ObjectCommand {
    /// List objects of any kind with their labels and owners
    ///
    /// Job instances and the containers that Roost runs for a resource are not listed, because they are not stored.
    ///
    /// Example: roost object list job network --selector team=shop
    #[command(visible_alias = "ls")]
    List {
        /// List only objects of these kinds
        #[arg(value_name = "KIND", value_parser = kind_parser())]
        kinds: Vec<ObjectKind>,
        /// List only objects with these labels: KEY=VALUE, KEY!=VALUE, KEY or !KEY, separated by commas
        #[arg(short = 'l', long)]
        selector: Option<String>,
        #[command(flatten)]
        list: ListArgs,
    },
    /// Show an object's UID, labels, annotations and owner
    ///
    /// Example: roost object show job web
    Show {
        #[command(flatten)]
        which: ObjectArgs,
        /// Output format; table is human-readable text
        #[arg(short, long, value_parser = output::format_parser(output::TEXT_FORMATS), default_value = "table")]
        output: Format,
    },
    /// Set or remove labels, by which objects are selected
    ///
    /// A label that was set with --label when a container or job was created cannot be changed.
    ///
    /// Example: roost object label job web team=shop canary=
    Label(EditArgs),
    /// Set or remove annotations, which are notes that Roost does not interpret
    ///
    /// Example: roost object annotate job web runbook=https://wiki.example.org/web
    Annotate(EditArgs),
    /// Print a line whenever an object is created, changed or deleted
    ///
    /// After a lost connection, the watch continues where it stopped. It exits with code 4 if changes would be missed.
    ///
    /// Example: roost object watch job container
    Watch {
        /// Watch only objects of these kinds
        #[arg(value_name = "KIND", value_parser = kind_parser())]
        kinds: Vec<ObjectKind>,
        /// Start with the changes after this revision (default: the current one)
        #[arg(long, value_name = "REVISION")]
        from: Option<u64>,
        /// Output format
        #[arg(short, long, value_parser = output::format_parser(output::STREAM_FORMATS), default_value = "table")]
        output: Format,
    },
}

/// The arguments that name one object.
#[derive(Args)]
pub struct ObjectArgs {
    /// Kind of the object
    #[arg(value_parser = kind_parser())]
    kind: ObjectKind,
    /// Name of the object
    name: String,
}

impl ObjectArgs {
    fn path(&self) -> String {
        format!("{}/{}/{}", object::PATH, self.kind, path::segment(&self.name))
    }
}

/// The arguments of a change to labels or annotations.
#[derive(Args)]
pub struct EditArgs {
    #[command(flatten)]
    which: ObjectArgs,
    /// The keys to set; KEY= removes a key
    #[arg(required = true, value_name = "KEY=VALUE")]
    entries: Vec<PairArg>,
    /// Change the object only if it has this UID
    #[arg(long)]
    uid: Option<Uid>,
    #[command(flatten)]
    change: DryRunArgs,
}

impl EditArgs {
    fn to_patch(&self) -> Result<BTreeMap<String, Option<String>>> {
        let mut edits = BTreeMap::new();
        for PairArg(key, value) in &self.entries {
            if edits.insert(key.clone(), (!value.is_empty()).then(|| value.clone())).is_some() {
                return Err(Error::usage(format!("the key {key:?} is given twice")));
            }
        }
        Ok(edits)
    }
}

fn kind_parser() -> impl TypedValueParser<Value = ObjectKind> {
    PossibleValuesParser::new(ObjectKind::all().map(ObjectKind::as_str)).try_map(|word| word.parse::<ObjectKind>())
}

const COLUMNS: &[Column<ObjectMeta>] = &[
    column("NAME", |row| row.name.clone()),
    column("KIND", |row| row.kind.to_string()),
    column("OWNER", |row| or_dash(row.owner.as_ref().map(ObjectRef::path))),
    column("AGE", |row| Timestamp(base::env::now_millis()).since(row.created).to_string()),
    wide("UID", |row| row.uid.to_string()),
    wide("GENERATION", |row| row.generation.to_string()),
    wide("REVISION", |row| row.revision.to_string()),
    column("LABELS", |row| pairs(&row.labels)),
];

/// The width of the label column of `roost object show`.
const LABEL_WIDTH: usize = "annotations  ".len();

/// Runs a `roost object` subcommand.
pub async fn run(client: &Client, command: ObjectCommand) -> Result<u8> {
    match command {
        ObjectCommand::List { kinds, selector, list: args } => {
            list(client, &kinds, selector.as_deref().unwrap_or_default(), &args).await?;
        }
        ObjectCommand::Show { which, output: format } => show(client, &which, format).await?,
        ObjectCommand::Label(args) => {
            return edit(client, &args, MetadataPatch { labels: args.to_patch()?, ..MetadataPatch::default() }).await;
        }
        ObjectCommand::Annotate(args) => {
            return edit(client, &args, MetadataPatch { annotations: args.to_patch()?, ..MetadataPatch::default() }).await;
        }
        ObjectCommand::Watch { kinds, from, output: format } => tokio::select! {
            watched = watch(client, &kinds, from, format) => watched?,
            () = output::wait_for_closed_pipe() => {}
        },
    }
    Ok(0)
}

/// Fetches the objects of these kinds, or of all kinds, that match a label selector.
pub async fn fetch(client: &Client, kinds: &[ObjectKind], selector: &str) -> Result<ObjectList> {
    client.get(&format!("{}?{}&selector={}", object::PATH, kind_parameter(kinds), path::segment(selector))).await
}

async fn list(client: &Client, kinds: &[ObjectKind], selector: &str, args: &ListArgs) -> Result<()> {
    check_word_filter(args, "kind", &ObjectKind::all().map(ObjectKind::as_str).collect::<Vec<_>>())?;
    let mut shown = fetch(client, kinds, selector).await?;
    output::list(shown.objects.clone(), COLUMNS, args)?;
    if !args.watch {
        return Ok(());
    }
    let mut changes = ChangeWatch::new(client, kinds, shown.revision);
    loop {
        let line = changes.next_line().await?;
        if line.changes.is_empty() || line.revision <= shown.revision {
            continue;
        }
        let before = std::mem::replace(&mut shown, fetch(client, kinds, selector).await?);
        if shown.objects != before.objects {
            output::print("\n")?;
            output::list(shown.objects.clone(), COLUMNS, args)?;
        }
    }
}

async fn show(client: &Client, which: &ObjectArgs, format: Format) -> Result<()> {
    let metadata: ObjectMeta = client.get(&which.path()).await?;
    if format != Format::Table {
        return output::print_object(metadata, &[], format);
    }
    let fields = [
        ("name", metadata.name.clone()),
        ("kind", metadata.kind.to_string()),
        ("project", metadata.project.clone()),
        ("created", metadata.created.to_string()),
        ("generation", metadata.generation.to_string()),
        ("revision", metadata.revision.to_string()),
    ];
    let text: String = fields.into_iter().map(|(label, value)| format!("{label:<LABEL_WIDTH$}{value}\n")).collect();
    output::print(&(text + &output::metadata::lines(Some(&metadata), LABEL_WIDTH)))
}

async fn edit(client: &Client, args: &EditArgs, patch: MetadataPatch) -> Result<u8> {
    let (path, patch) = (args.which.path(), MetadataPatch { uid: args.uid, ..patch });
    if args.change.dry_run {
        return send_dry_run(client, Route::patch(&path), &patch).await;
    }
    let changed: ChangeSummary = client.send(Method::PATCH, &path, &patch).await?;
    let outcome = if changed.unchanged { "needs no change" } else { "has been changed" };
    message::done(&format!("{} {} {outcome}", args.which.kind, args.which.name));
    Ok(0)
}

async fn watch(client: &Client, kinds: &[ObjectKind], from: Option<u64>, format: Format) -> Result<()> {
    let from = match from {
        Some(revision) => revision,
        // Every list has the current revision, and this is the shortest one.
        None => fetch(client, &[ObjectKind::Cluster], "").await?.revision,
    };
    let mut changes = ChangeWatch::new(client, kinds, from);
    loop {
        output::print(&format_line(&changes.next_line().await?, format)?)?;
    }
}

/// Formats a line of the feed as JSON, or as one line of text for each change.
fn format_line(line: &ChangeSet, format: Format) -> Result<String> {
    if format == Format::Json {
        let text = serde_json::to_string(line).map_err(|error| Error::failed(format!("cannot be written as JSON: {error}")))?;
        return Ok(text + "\n");
    }
    let row = |ObjectChange { change, metadata, actor }: &ObjectChange| {
        let verb = match change {
            ChangeType::Created => "created",
            ChangeType::Updated => "updated",
            ChangeType::Deleted => "deleted",
        };
        format!(
            "{}  {verb}  {:<9} {:<12} {}\n",
            line.revision,
            metadata.kind.as_str(),
            metadata.name,
            or_dash(actor.as_ref().or(line.actor.as_ref()))
        )
    };
    Ok(line.changes.iter().map(row).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_line_without_changes_is_printed_only_as_json() {
        let metadata = ObjectMeta::new(&ObjectRef::new(ObjectKind::Job, "web"), Uid::random([0; 16]), Timestamp(1));
        let changes = vec![ObjectChange { change: ChangeType::Created, metadata, actor: None }];
        let line = ChangeSet { revision: 7, actor: Some("root".to_owned()), changes };
        assert_eq!(format_line(&line, Format::Table).unwrap(), "7  created  job       web          root\n");
        let empty = ChangeSet { revision: 8, actor: None, changes: Vec::new() };
        assert_eq!(format_line(&empty, Format::Table).unwrap(), "");
        assert_eq!(format_line(&empty, Format::Json).unwrap(), "{\"revision\":8,\"changes\":[]}\n");
    }
}
