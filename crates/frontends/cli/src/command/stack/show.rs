//! The `roost stack` commands that only read: `list`, `show`, `history`, `services`, `ps`, `diff` and `export`.

use super::args::{DiffArgs, NamedListArgs};
use crate::{
    command::ls,
    output::{self, Column, Format, ListArgs, column, message, or_dash, wide},
    resource::fetch_all,
    stack_client::{WOULD_CHANGE, path_of, plan},
};
use api::{
    Name, Result, Timestamp,
    error::printable,
    object::{ObjectKind, ObjectRef},
    resource::Kind,
    stack::{self, ObjectChange, StackMember, StackObject, StackRevision, StackView},
};
use serde::Serialize;
use std::{collections::BTreeSet, time::Duration};
use wire::client::Client;

/// The time between two requests of a list with `--watch`.
const WATCH_INTERVAL: Duration = Duration::from_secs(1);
/// The width of the label column of `roost stack show`.
const LABEL_WIDTH: usize = "annotations  ".len();

const STACKS: &[Column<StackView>] = &[
    column("NAME", |view| view.stack.name.to_string()),
    column("REVISION", |view| view.stack.revision.to_string()),
    column("STATE", state),
    column("READY", |view| format!("{}/{}", view.objects.iter().filter(|member| member.ready).count(), view.objects.len())),
    column("AGE", |view| or_dash(view.stack.history.last().map(age))),
    wide("OPERATION", |view| or_dash(view.operation.as_ref())),
];

const REVISIONS: &[Column<StackRevision>] = &[
    column("REVISION", |revision| revision.number.to_string()),
    column("STATE", |revision| revision.state.as_str().to_owned()),
    column("AGE", age),
    column("ACTOR", |revision| printable(&revision.actor)),
    column("COMMIT", |revision| {
        or_dash(revision.build.as_ref().and_then(|own| own.commit.as_deref()).map(api::stack::StackBuild::abbreviate))
    }),
    column("CHANGES", |revision| match revision.restores {
        Some(number) => format!("{} (restores revision {number})", revision.summary),
        None => revision.summary.clone(),
    }),
    column("ERROR", |revision| or_dash(revision.error.as_ref().map(printable))),
    wide("APPLIED", |revision| revision.applied.to_string()),
];

const MEMBERS: &[Column<StackMember>] = &[
    column("NAME", |member| member.object.name.clone()),
    column("KIND", |member| member.object.kind.to_string()),
    column("READY", |member| if member.ready { "yes" } else { "no" }.to_owned()),
    column("STATUS", |member| or_dash((!member.status.is_empty()).then(|| printable(&member.status)))),
];

fn age(revision: &StackRevision) -> String {
    Timestamp(base::env::now_millis()).since(revision.applied).to_string()
}

/// Returns the state of the current revision, and mentions a later one that has failed.
pub fn state(view: &StackView) -> String {
    let current = view.stack.find_revision(view.stack.revision).map(|revision| revision.state.as_str());
    match (current, view.stack.history.last()) {
        (Some(state), Some(last)) if last.number != view.stack.revision => {
            format!("{state} (revision {} {})", last.number, last.state.as_str())
        }
        (current, last) => or_dash(current.or(last.map(|last| last.state.as_str()))),
    }
}

/// Prints a list once, or with `--watch` again after each change.
async fn print_rows<T: Serialize, F: Future<Output = Result<Vec<T>>>>(
    fetch: impl Fn() -> F,
    columns: &[Column<T>],
    args: &ListArgs,
) -> Result<()> {
    let mut shown = None;
    loop {
        let rows = fetch().await?;
        if !args.watch {
            return output::list(rows, columns, args);
        }
        let now = Some(output::json(&rows)?);
        if shown != now {
            shown = now;
            output::list(rows, columns, args)?;
            output::print("\n")?;
        }
        tokio::time::sleep(WATCH_INTERVAL).await;
    }
}

async fn fetch(client: &Client, name: &Name) -> Result<StackView> {
    client.get(&path_of(name)).await
}

pub async fn list(client: &Client, args: &ListArgs) -> Result<()> {
    print_rows(|| client.get(stack::PATH), STACKS, args).await
}

pub async fn history(client: &Client, NamedListArgs { name, list }: &NamedListArgs) -> Result<()> {
    print_rows(|| async { Ok(fetch(client, name).await?.stack.history) }, REVISIONS, list).await
}

pub async fn services(client: &Client, NamedListArgs { name, list }: &NamedListArgs) -> Result<()> {
    let runs = |member: &StackMember| match member.object.kind {
        ObjectKind::Other(kind) => Kind::MANAGED.contains(&kind) || kind == Kind::Endpoint,
        kind => matches!(kind, ObjectKind::Job | ObjectKind::Container),
    };
    print_rows(|| async { Ok(fetch(client, name).await?.objects.into_iter().filter(runs).collect()) }, MEMBERS, list).await
}

pub async fn ps(client: &Client, NamedListArgs { name, list }: &NamedListArgs) -> Result<()> {
    print_rows(|| containers(client, name), ls::COLUMNS, list).await
}

/// Returns the containers of a stack, the instances of its jobs, and those that run its managed services.
async fn containers(client: &Client, name: &Name) -> Result<Vec<ls::Row>> {
    let members = fetch(client, name).await?.objects.into_iter();
    let members: BTreeSet<ObjectRef> = members.map(|member| ObjectRef::new(member.object.kind, member.object.name)).collect();
    // Not every caller may list every kind.
    let is_used = |kind: &Kind| members.iter().any(|member| member.kind == ObjectKind::Other(*kind));
    let kinds: Vec<Kind> = Kind::MANAGED.into_iter().chain([Kind::Endpoint]).filter(is_used).collect();
    let mut services = fetch_all(client, &kinds).await?;
    services.retain(|view| members.contains(&ObjectRef::new(view.record.spec.kind(), &view.record.name)));
    let managed: BTreeSet<String> = services.iter().flat_map(|view| &view.runs).map(|runs| runs.name.to_string()).collect();
    let workloads = members.iter().map(|member| &member.name).chain(&managed);
    let mut rows = ls::fetch_selected(client, &crate::container_list::workload_query(workloads)).await?;
    rows.retain(|ls::Row { container, .. }| {
        let job = container.job.as_ref().map(|job| ObjectRef::new(ObjectKind::Job, job));
        let workload = job.unwrap_or_else(|| ObjectRef::new(ObjectKind::Container, &container.name));
        members.contains(&workload) || managed.contains(&container.name) || managed.contains(&workload.name)
    });
    Ok(rows)
}

pub async fn show(client: &Client, name: &Name, format: Format) -> Result<()> {
    print_view(fetch(client, name).await?, format)
}

/// Prints a stack's state and its objects.
pub fn print_view(view: StackView, format: Format) -> Result<()> {
    if format != Format::Table {
        return output::print_object(view, &[], format);
    }
    let mut fields =
        vec![("name", view.stack.name.to_string()), ("revision", view.stack.revision.to_string()), ("state", state(&view))];
    if let Some(revision) = view.stack.find_revision(view.stack.revision) {
        fields.push(("applied", format!("{} by {}", revision.applied, revision.actor)));
    }
    fields.extend(view.stack.history.last().and_then(|last| last.error.clone()).map(|error| ("error", error)));
    fields.extend(view.stack.confirm_by.map(|deadline| ("confirm by", deadline.to_string())));
    fields.extend(view.operation.clone().map(|id| ("operation", id)));
    let text: String = fields.into_iter().map(|(label, value)| format!("{label:<LABEL_WIDTH$}{}\n", printable(value))).collect();
    output::print(&format!("{text}{}\n", output::metadata::lines(view.metadata.as_ref(), LABEL_WIDTH)))?;
    output::list(view.objects, MEMBERS, &ListArgs::default())
}

pub async fn diff(client: &Client, args: &DiffArgs) -> Result<u8> {
    let revisions = [("from", args.from), ("to", args.to)];
    let query: Vec<String> = revisions.into_iter().filter_map(|(key, number)| Some(format!("{key}={}", number?))).collect();
    let changes: Vec<ObjectChange> = client.get(&format!("{}/diff?{}", path_of(&args.name), query.join("&"))).await?;
    match args.output {
        Format::Table if changes.is_empty() => message::note("no differences"),
        Format::Table => output::print(&plan::render_differences(&changes))?,
        format => output::print_object(&changes, &[], format)?,
    }
    Ok(if args.exit_code && !changes.is_empty() { WOULD_CHANGE } else { 0 })
}

/// Prints a stack as a stack file, or the whole cluster if there is no name.
pub async fn export(client: &Client, name: Option<&Name>) -> Result<()> {
    let path = name.map_or_else(|| stack::EXPORT_PATH.to_owned(), |name| format!("{}/export", path_of(name)));
    let objects: Vec<StackObject> = client.get(&format!("{path}?omit_defaults=true")).await?;
    output::print(&manifest::export(&objects, name)?)
}
