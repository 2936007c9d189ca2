//! Prints volumes: `roost volume list`, `show`, `inspect` and `copies`.

use super::{
    args::{InspectArgs, ShowArgs, VolumeItemsArgs, VolumeListArgs},
    fetch_details, is_labelled,
};
use crate::{
    output::{self, Column, Format, column, go_template::Template, message, or_dash},
    parser::values::PairArg,
    resource::batch::Batch,
};
use api::{
    Name, Result, Span, Timestamp, path,
    view::{ListedVolume, VolumeView},
    volume::{Driver, SnapshotCost, Storage, request::VolumeDetails},
};
use dockermap::volume::DockerVolume;
use serde::Serialize;
use wire::client::Client;

pub fn age(time: Timestamp) -> Span {
    Timestamp(base::env::now_millis()).since(time)
}

fn storage(view: &VolumeView) -> Storage {
    view.record.as_ref().map(|record| record.storage.clone()).unwrap_or_default()
}

fn users(view: &VolumeView) -> String {
    or_dash(Some(view.used_by.iter().map(Name::as_str).collect::<Vec<_>>().join(", ")).filter(|all| !all.is_empty()))
}

fn server(view: &VolumeView) -> String {
    let target = view.record.as_ref().and_then(|record| record.moving.as_ref()).map(|moving| format!(" → {}", moving.to));
    or_dash(view.server.as_ref()) + &target.unwrap_or_default()
}

/// Formats the number of complete copies and of desired copies, as in `1/2`. Both include the copy on the server that writes the
/// volume.
fn format_copy_count(view: &VolumeView) -> Option<String> {
    let record = view.record.as_ref()?;
    Some(format!("{}/{}", record.copies.values().flatten().count() + 1, record.replication?.copies))
}

/// The last column is shown only while a volume has a problem.
const COLUMNS: &[Column<ListedVolume>] = &[
    column("NAME", |row| row.view.name.clone()),
    column("SERVER", |row| server(&row.view)),
    column("DRIVER", |row| storage(&row.view).driver.as_str().to_owned()),
    column("SIZE", |row| or_dash(storage(&row.view).size)),
    column("COPIES", |row| or_dash(format_copy_count(&row.view))),
    column("USED-BY", |row| users(&row.view)),
    column("PROBLEM", |row| or_dash(row.problem.as_ref())),
];

pub async fn list(client: &Client, VolumeListArgs { format, mut list }: VolumeListArgs) -> Result<u8> {
    crate::resource::filter_names::check_server_filter(client, &list).await?;
    let mut rows: Vec<ListedVolume> = client.get(path::VOLUMES).await?;
    for PairArg(key, value) in std::mem::take(&mut list.filter) {
        match (key.as_str(), value.as_str()) {
            ("dangling", wanted @ ("true" | "1" | "false" | "0")) => {
                // The manager of an earlier release ignores the parameter, and lists all volumes.
                let dangling: Vec<VolumeView> = client.get(&format!("{}?dangling=true", path::VOLUMES)).await?;
                let is_listed = |row: &VolumeView| dangling.iter().any(|one| one.name == row.name && one.server == row.server);
                rows.retain(|row| (row.view.used_by.is_empty() && is_listed(&row.view)) == matches!(wanted, "true" | "1"));
            }
            ("label", asked) => rows.retain(|row| is_labelled(&row.view, asked)),
            ("driver", "local") => rows.retain(|row| storage(&row.view).driver == Driver::Dir),
            _ => list.filter.push(PairArg(key, value)),
        }
    }
    let columns = &COLUMNS[..COLUMNS.len() - usize::from(rows.iter().all(|row| row.problem.is_none()))];
    let Some(template) = Template::from_flag(format.as_deref())? else { return output::list(rows, columns, &list).map(|()| 0) };
    output::filter_and_sort(&mut rows, COLUMNS, &list)?;
    let rows: Vec<_> = rows.into_iter().map(|row| DockerVolume::from_view(row.view, None)).collect();
    output::print(&template.render_list(&rows, &[("Name", "VOLUME NAME"), ("Driver", "DRIVER"), ("Scope", "SCOPE")])?).map(|()| 0)
}

pub async fn show(client: &Client, args: &ShowArgs) -> Result<u8> {
    print(&fetch_details(client, &args.volume, args.server.as_ref()).await?, args.output).map(|()| 0)
}

/// Prints the volume with this name. Returns false if there is none.
pub async fn show_if_exists(client: &Client, name: &str, format: Format) -> Result<bool> {
    if !client.get::<Vec<VolumeView>>(path::VOLUMES).await?.iter().any(|volume| volume.name == name) {
        return Ok(false);
    }
    print(&fetch_details(client, name, None).await?, format).map(|()| true)
}

fn print(details: &VolumeDetails, format: Format) -> Result<()> {
    if format == Format::Table { output::print(&format_details(details)) } else { output::print_object(details, &[], format) }
}

fn format_details(details: &VolumeDetails) -> String {
    let (view, can, record) = (&details.view, details.capabilities, details.view.record.clone().unwrap_or_default());
    let unlimited = if can.quota { "no limit" } else { "no limit: this driver cannot enforce one" };
    let cost = match can.snapshots {
        SnapshotCost::Unsupported => "this driver takes none",
        SnapshotCost::Copy => "each is a full copy, unless the file system has reflinks",
        SnapshotCost::Instant => "they share unchanged data",
    };
    let lines = [
        ("name", Some(view.name.clone())),
        ("driver", Some(record.storage.driver.as_str().to_owned())),
        ("source", record.storage.source.as_ref().map(Name::to_string)),
        (
            "server",
            (!can.shared).then(|| if view.server.is_some() { server(view) } else { "that of its first container".to_owned() }),
        ),
        ("path", details.path.clone()),
        ("size", Some(record.storage.size.map_or(unlimited.to_owned(), |size| size.to_string()))),
        ("free", details.free.map(|free| free.to_string())),
        ("used by", Some(users(view))),
        ("snapshots", Some(format!("{} ({cost})", details.snapshots.len()))),
        ("schedule", record.schedule.map(|schedule| format!("every {}, kept for {}", schedule.every, schedule.expire))),
        (
            "copies",
            format_copy_count(view)
                .zip(record.replication)
                .map(|(count, wanted)| format!("{count}, rpo {}, lease {}", wanted.rpo, wanted.lease)),
        ),
        ("last move", record.move_error.map(|error| error.message)),
    ];
    let problems = details.problems.iter().map(|problem| ("problem", Some(problem.clone())));
    let text: String =
        lines.into_iter().chain(problems).filter_map(|(key, value)| Some(format!("{key:<11}{}\n", value?))).collect();
    text + &output::metadata::lines(view.metadata.as_ref(), 11)
}

pub async fn inspect(client: &Client, args: &InspectArgs) -> Result<u8> {
    let (template, mut all, mut found) = (Template::from_flag(args.format.as_deref())?, Batch::default(), Vec::new());
    for name in &args.names {
        found.extend(
            all.record(fetch_details(client, name, args.server.as_ref()).await)?
                .map(|one| DockerVolume::from_view(one.view, one.path)),
        );
    }
    output::print(&template.map_or_else(|| output::json(&found), |template| template.render_list(&found, &[]))?)
        .map(|()| all.exit_code())
}

#[derive(Serialize)]
struct CopyRow {
    server: Name,
    state: &'static str,
    taken: Option<Timestamp>,
}

const COPY_COLUMNS: &[Column<CopyRow>] = &[
    column("SERVER", |row| row.server.to_string()),
    column("STATE", |row| row.state.to_owned()),
    column("AGE", |row| or_dash(row.taken.map(age))),
];

pub async fn copies(client: &Client, args: &VolumeItemsArgs) -> Result<u8> {
    let VolumeDetails { view, problems, .. } = fetch_details(client, &args.volume, args.server.as_ref()).await?;
    let record = view.record.unwrap_or_default();
    let freshness = record.replication.map(|wanted| wanted.max_copy_age()).unwrap_or_default();
    let state =
        |taken: Option<Timestamp>| taken.map_or("copying", |taken| if age(taken) <= freshness { "fresh" } else { "late" });
    let copies = record.copies.into_iter().map(|(server, taken)| CopyRow { server, state: state(taken), taken });
    let holder = view.server.map(|server| CopyRow { server, state: "holder", taken: None });
    output::list(holder.into_iter().chain(copies).collect(), COPY_COLUMNS, &args.list)?;
    problems.iter().for_each(|problem| message::note(problem));
    Ok(u8::from(!problems.is_empty()))
}
