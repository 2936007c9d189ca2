//! Volumes, with their copies and snapshots.

use api::object::ObjectKind;
use api::view::{ListedVolume, VolumeView};
use api::volume::request::VolumeDetails;
use api::volume::{Driver, SnapshotCost};
use api::{Bytes, Name, Result, Span};
use serde_json::{Value, json};
use web::{Block, Notice, Page, Table, Text, Tone};

use super::backup_actions;
use crate::action::{Action, Change, Prompt};
use crate::context::{Context, search_field, segment};
use crate::screens::{
    charts,
    parts::{buttons, detail_page, facts, joined, line, note, notice, option, prompt, ready, server_link, table_or, time},
};

const PURPOSE: &str = "A volume keeps data when its containers are replaced.";

pub static ADD: Action = Action {
    id: "volume-add",
    label: "Create a volume",
    route: "POST /v1/volumes",
    is_dangerous: false,
    prompt: |cx| {
        let fields = vec![
            line("name", "Name").required(),
            line("server", "Server").help("Default: the server of the first container that uses it."),
            line("size", "Size limit").help("Such as 10G. A volume with a limit uses btrfs."),
        ];
        ready(Ok(Prompt { fields, ..prompt("Create a volume".to_owned(), PURPOSE, cx.href("/volumes", &[])) }))
    },
    plan: |cx| ready(add(cx)),
};

pub static SNAPSHOT: Action = Action {
    id: "volume-snapshot",
    label: "Take a snapshot",
    route: "POST /v1/volumes/x/snapshots",
    is_dangerous: false,
    prompt: |cx| {
        let fields =
            vec![line("snapshot", "Name").help("Default: a generated name."), line("expire", "Delete after").help("Such as 7d.")];
        let explanation = "A snapshot stays on the volume's server, so it does not replace a backup.";
        ready(Ok(Prompt { fields, ..ask(cx, "Take a snapshot of", explanation) }))
    },
    plan: |cx| ready(snapshot(cx)),
};

pub static RESTORE: Action = Action {
    id: "volume-restore",
    label: "Restore",
    route: "POST /v1/volumes/x/snapshots/x/restore",
    is_dangerous: true,
    prompt: |cx| ready(Ok(confirm(cx, "Restore", "The volume's containers restart. The replaced data is kept in the trash."))),
    plan: |cx| {
        ready(
            cx.required("snapshot")
                .and_then(|name| change(cx, "POST", &format!("/snapshots/{}/restore", segment(name)), "restore")),
        )
    },
};

/// Deletes a volume, or with the parameter `snapshot`, one of its snapshots.
pub static DELETE: Action = Action {
    id: "volume-delete",
    label: "Delete",
    route: "DELETE /v1/volumes/x",
    is_dangerous: true,
    prompt: |cx| {
        let explanation = match cx.value("snapshot") {
            "" => "Its data goes to the trash, unless that is turned off.",
            _ => "The snapshot is deleted. This cannot be undone.",
        };
        ready(Ok(confirm(cx, "Delete", explanation)))
    },
    plan: |cx| ready(delete(cx)),
};

fn path(name: &str, rest: &str, server: &str) -> String {
    let query = if server.is_empty() { String::new() } else { format!("?server={}", segment(server)) };
    format!("/v1/volumes/{}{rest}{query}", segment(name))
}

/// Returns the parameters that name a volume. Only one without a record needs its server, and only one with a record can move.
fn identity(view: &VolumeView) -> [(&str, &str); 2] {
    [("name", view.name.as_str()), ("server", view.server.as_ref().filter(|_| view.record.is_none()).map_or("", Name::as_str))]
}

fn state(view: &VolumeView) -> (Tone, &'static str) {
    match &view.record {
        Some(record) if record.deleting => (Tone::Busy, "deleting"),
        Some(record) if record.moving.is_some() => (Tone::Busy, "moving"),
        _ if view.used_by.is_empty() => (Tone::Neutral, "unused"),
        _ => (Tone::Good, "in use"),
    }
}

const FACTS: [&str; 4] = ["Server", "Driver", "Size limit", "Used by"];

/// Returns the values of [`FACTS`].
fn values(cx: &Context, view: &VolumeView) -> [Text; 4] {
    let storage = view.record.as_ref().map(|record| &record.storage);
    [
        server_link(cx, view.server.as_ref()),
        Text::plain(storage.map_or(Driver::Dir, |storage| storage.driver).as_str()),
        Text::optional(storage.and_then(|storage| storage.size)),
        joined(&Vec::from_iter(view.used_by.iter().map(ToString::to_string))),
    ]
}

pub async fn list(cx: &Context) -> Result<Page> {
    let views: Vec<ListedVolume> = cx.get(api::path::VOLUMES).await?;
    let rows = views.iter().map(|ListedVolume { view, problem }| {
        let (tone, word) = if problem.is_some() { (Tone::Bad, "cannot be written") } else { state(view) };
        let mut row = vec![Text::link(&view.name, cx.href("/volume", &identity(view))), Text::status(tone, word)];
        row.extend(values(cx, view));
        row
    });
    let table = cx.paged(Table::new(&Vec::from_iter(["Name", "State"].into_iter().chain(FACTS)), rows.collect()));
    let mut page = Page { filters: vec![search_field(cx)], buttons: buttons(cx, &[&ADD], &[]), ..Page::new("Volumes") };
    let empty = Notice { buttons: page.buttons.clone(), ..note("No volumes yet", PURPOSE) };
    page.add("", table_or(cx, table, empty));
    Ok(page)
}

pub async fn show(cx: &Context) -> Result<Page> {
    let name = cx.required("name")?;
    let details: VolumeDetails = cx.get(&path(name, "", cx.value("server"))).await?;
    let (view, mut page) = (&details.view, detail_page(cx, name, "Volumes", "/volumes"));
    let (tone, word) = if details.problems.is_empty() { state(view) } else { (Tone::Warning, "needs attention") };
    let has_snapshots = !matches!(details.capabilities.snapshots, SnapshotCost::Unsupported) && view.server.is_some();
    page.status = Some((tone, word.to_owned()));
    page.buttons.extend(SNAPSHOT.button(cx, &identity(view)).filter(|_| has_snapshots));
    page.buttons.extend(backup_actions::ADD.button(cx, &[("subject", format!("volume/{name}").as_str())]));
    page.buttons.extend(DELETE.button(cx, &identity(view)).filter(|_| view.used_by.is_empty()));
    page.add("", details.problems.iter().map(|problem| notice(Tone::Warning, problem, Vec::new())).collect());
    let mut all = Vec::from_iter(FACTS.into_iter().zip(values(cx, view)));
    all.extend([("Free space", Text::optional(details.free)), ("Path", Text::optional(details.path.as_ref()))]);
    page.add("Details", vec![facts(all)]);
    page.add("Usage", charts::history(cx, &[(ObjectKind::Volume, name)]).await);
    if let Some(record) = view.record.as_ref().filter(|record| !record.copies.is_empty()) {
        let rows = record
            .copies
            .iter()
            .map(|(server, at)| vec![server_link(cx, Some(server)), at.map_or_else(|| Text::plain("not yet"), time)]);
        page.add("Copies", vec![Block::Table(Table::new(&["Server", "Last copied"], rows.collect()))]);
    }
    if has_snapshots {
        let empty = note("No snapshots", "Take one before a risky change, to be able to return to the present data.");
        page.add("Snapshots", table_or(cx, snapshots(cx, &details), empty));
    }
    Ok(page)
}

fn snapshots(cx: &Context, details: &VolumeDetails) -> Table {
    let rows = details.snapshots.iter().rev().map(|one| {
        let query =
            [("name", details.view.name.as_str()), ("server", one.server.as_str()), ("snapshot", one.snapshot.name.as_str())];
        vec![
            Text::plain(&one.snapshot.name),
            server_link(cx, Some(&one.server)),
            time(one.snapshot.taken),
            Text::optional(one.snapshot.expires.map(|at| at.since(cx.now))),
            Text::Buttons(buttons(cx, &[&RESTORE, &DELETE], &query)),
        ]
    });
    cx.paged(Table::new(&["Name", "Server", "Taken", "Expires in", "Actions"], rows.collect()))
}

/// Returns the volume or its snapshot, as the command line names it.
fn subject(cx: &Context) -> String {
    match cx.value("snapshot") {
        "" => cx.value("name").to_owned(),
        snapshot => format!("{}@{snapshot}", cx.value("name")),
    }
}

fn ask(cx: &Context, verb: &str, explanation: &str) -> Prompt {
    let back = cx.href("/volume", &[("name", cx.value("name")), ("server", cx.value("server"))]);
    prompt(format!("{verb} {}", subject(cx)), explanation, back)
}

fn confirm(cx: &Context, verb: &str, explanation: &str) -> Prompt {
    Prompt { confirmation: Some(subject(cx)), ..ask(cx, verb, explanation) }
}

fn change(cx: &Context, method: &'static str, rest: &str, verb: &str) -> Result<Change> {
    let mut change = Change::new(method, path(cx.required("name")?, rest, cx.value("server")), &["volume", verb, &subject(cx)]);
    option(cx, &mut change, "server");
    Ok(change)
}

fn add(cx: &Context) -> Result<Change> {
    let name = cx.required("name")?;
    let mut change = Change::new("POST", api::path::VOLUMES.to_owned(), &["volume", "add", name]);
    let server = option(cx, &mut change, "server");
    let size = option(cx, &mut change, "size").map(str::parse::<Bytes>).transpose()?;
    let driver = if size.is_some() { Driver::Btrfs } else { Driver::Dir };
    let body = json!({ "name": name, "server": server, "storage": { "driver": driver, "size": size } });
    Ok(Change { body, next: Some(cx.href("/volume", &[("name", name)])), ..change })
}

fn snapshot(cx: &Context) -> Result<Change> {
    let mut change = change(cx, "POST", "/snapshots", "snapshot")?;
    let expire = option(cx, &mut change, "expire").map(str::parse::<Span>).transpose()?;
    let name = Some(cx.value("snapshot")).filter(|name| !name.is_empty());
    Ok(Change { body: json!({ "name": name, "expire": expire }), preview: Some(planned_snapshot), ..change })
}

fn planned_snapshot(cx: &Context, response: &Value) -> Vec<Block> {
    vec![Block::Diff(vec![format!("+ take snapshot {}@{}", cx.value("name"), response["name"].as_str().unwrap_or_default())])]
}

fn delete(cx: &Context) -> Result<Change> {
    match cx.value("snapshot") {
        "" => Ok(Change { next: Some(cx.href("/volumes", &[])), ..change(cx, "DELETE", "", "delete")? }),
        snapshot => change(cx, "DELETE", &format!("/snapshots/{}", segment(snapshot)), "delete"),
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn names_cannot_change_the_route() {
        assert_eq!(super::path("a/move", "", "s1&x"), "/v1/volumes/a%2Fmove?server=s1%26x");
        assert_eq!(super::path("a", "/snapshots", ""), "/v1/volumes/a/snapshots");
    }
}
