//! The list and the page of the kinds that have no screen of their own, and the search for objects by name.

use std::collections::BTreeMap;

use crate::screens::{
    parts::{detail_page, facts, forwarded, joined, line, link_button, named_link, note, notice, server_link, table_or, time},
    status,
};
use api::Result;
use api::object::{ObjectKind, ObjectList, ObjectMeta, PATH};
use api::resource::{Kind, RecordView};
use serde_json::Value;
use web::{Block, Field, Input, Link, Notice, Page, Table, Text, Tile, Tone};

use super::{ROWS, links};
use crate::context::{Context, search_field, segment};

macro_rules! describe {
    ($($word:ident: $noun:ident, $many:literal, $about:literal;)*) => {
        fn purpose(kind: ObjectKind) -> String {
            capitalised(match kind {
                $(ObjectKind::Other(Kind::$noun) => $about,)*
                ObjectKind::Project => "a group of objects with its own names and roles",
                ObjectKind::Token => "a credential for the API, the registry or a joining server",
                _ => "an object of the cluster",
            }) + "."
        }
    };
}
api::resources!(describe);

pub(super) fn capitalised(text: &str) -> String {
    text.chars().take(1).flat_map(char::to_uppercase).chain(text.chars().skip(1)).collect()
}

fn list_link(cx: &Context, kind: ObjectKind) -> Link {
    let title = match kind {
        ObjectKind::Other(Kind::Vip) => "Floating IPs".to_owned(),
        ObjectKind::Other(Kind::Vservice) => "Virtual services".to_owned(),
        ObjectKind::Other(Kind::Webserver) => "Web servers".to_owned(),
        ObjectKind::Other(kind) => capitalised(kind.plural()),
        _ => capitalised(kind.as_str()) + "s",
    };
    Link::new(title, cx.href("/objects", &[("kind", kind.as_str())]))
}

fn pairs(all: &BTreeMap<String, String>) -> Text {
    joined(&Vec::from_iter(all.iter().map(|(key, value)| format!("{key}={value}"))))
}

fn owner(cx: &Context, object: &ObjectMeta) -> Text {
    object.owner.as_ref().map_or_else(|| joined(&[]), |owner| links::link(cx, owner.kind, &owner.name))
}

fn index(cx: &Context) -> Page {
    let kinds = ObjectKind::all()
        .filter(|kind| *kind != ObjectKind::Cluster && links::screen(*kind).is_none() && links::may_list(cx, *kind));
    let tiles = kinds.map(|kind| Tile { title: list_link(cx, kind), note: purpose(kind), ..Tile::default() });
    let mut tiles: Vec<Tile> = tiles.collect();
    tiles.sort_unstable_by(|one, other| one.title.text.cmp(&other.title.text));
    let mut page = Page { is_static: true, ..Page::new("All objects") };
    page.add("", vec![Block::Tiles(tiles)]);
    page
}

/// Returns one page of the objects that match the page's parameters, and the links to other pages.
async fn find(cx: &Context) -> Result<(Vec<ObjectMeta>, Vec<Link>)> {
    let skipped = super::skipped_rows(cx);
    let path = format!("{PATH}?offset={skipped}&limit={}&{}", ROWS + 1, forwarded(cx, &["kind", "q", "selector"]));
    let mut objects = cx.get::<ObjectList>(&path).await?.objects;
    let pages = super::page_links(cx, objects.len() > ROWS);
    objects.truncate(ROWS);
    Ok((objects, pages))
}

pub async fn list(cx: &Context) -> Result<Page> {
    if cx.value("kind").is_empty() {
        return Ok(index(cx));
    }
    let kind: ObjectKind = cx.value("kind").parse()?;
    let (objects, pages) = find(cx).await?;
    let rows = objects.iter().map(|object| {
        let name =
            links::href(cx, kind, &object.name).map_or_else(|| Text::plain(&object.name), |href| Text::link(&object.name, href));
        vec![name, owner(cx, object), pairs(&object.labels), Text::Plain(cx.age(object.created) + " ago")]
    });
    let table = Table { pages, ..Table::new(&["Name", "Owner", "Labels", "Created"], rows.collect()) };
    let mut page = detail_page(cx, &list_link(cx, kind).text, "All objects", "/objects");
    page.filters = vec![
        Field::new("kind", "", Input::Hidden).value(kind.as_str()),
        search_field(cx),
        line("selector", "Labels").value(cx.value("selector")),
    ];
    let command = match kind {
        ObjectKind::Other(Kind::Manifest) => "apply",
        ObjectKind::Other(kind) => kind.command_name(),
        _ => kind.as_str(),
    };
    page.add(
        "",
        table_or(cx, table, Notice { code: ["roost", command, "--help"].join(" "), ..note("None found", &purpose(kind)) }),
    );
    Ok(page)
}

pub async fn show(cx: &Context) -> Result<Page> {
    let (kind, name) = (cx.required("kind")?.parse::<ObjectKind>()?, cx.required("name")?);
    let mut page = detail_page(cx, name, "All objects", "/objects");
    page.parents.push(list_link(cx, kind));
    let is_shared = kind == ObjectKind::Other(Kind::Network) && name == api::resource::network::DEFAULT;
    if is_shared && cx.project != api::project::DEFAULT {
        // Its metadata and events belong to the default project.
        page.add("", vec![Block::Paragraph("All projects share this network.".to_owned())]);
    } else {
        let object: ObjectMeta = cx.get(&format!("{PATH}/{kind}/{}", segment(name))).await?;
        page.buttons.push(link_button("Events", cx.href("/events", &[("kind", kind.as_str()), ("name", name)])));
        let details = vec![
            ("Owner", owner(cx, &object)),
            ("Created", time(object.created)),
            ("Labels", pairs(&object.labels)),
            ("Annotations", pairs(&object.annotations)),
        ];
        page.add("Details", vec![facts(details)]);
    }
    if let ObjectKind::Other(kind) = kind {
        // Each read of these kinds adds an entry to the audit log.
        page.is_static = matches!(kind, Kind::Secret | Kind::Config | Kind::Backup | Kind::Manifest);
        let view: RecordView = cx.get(&format!("{}/{}", api::path::resources(kind), segment(name))).await?;
        add_record(cx, &mut page, &view);
    }
    Ok(page)
}

fn add_record(cx: &Context, page: &mut Page, view: &RecordView) {
    let undelivered = view.undelivered.iter().take(ROWS).map(|(name, why)| notice(Tone::Warning, name, vec![why.clone()]));
    page.add("Not delivered", undelivered.collect());
    if !view.runs.is_empty() {
        let rows = view.runs.iter().take(ROWS).map(|run| {
            vec![
                named_link(cx, "/container", run.name.as_str()),
                status::instance(run.diagnosed()),
                server_link(cx, run.server.as_ref()),
                Text::optional(run.message.as_ref()),
            ]
        });
        page.add("Containers", vec![Block::Table(Table::new(&["Name", "State", "Server", "Message"], rows.collect()))]);
    }
    if !view.used_by.is_empty() {
        let rows = view.used_by.iter().map(|name| vec![Text::link(name, cx.href("/search", &[("q", name.as_str())]))]);
        page.add("Used by", vec![Block::Table(cx.paged(Table::new(&["Name"], rows.collect())))]);
    }
    let spec = match view.record.spec.kind() {
        Kind::Secret => Block::Paragraph("A secret's value is never shown.".to_owned()),
        _ => Block::Code(outline(&serde_json::json!(view.record.spec)["spec"])),
    };
    page.add("Settings", vec![spec]);
}

/// Returns a value as indented lines without quotes. Fields that are null are left out.
fn outline(value: &Value) -> String {
    let indented = |value: &Value| outline(value).replace('\n', "\n  ");
    let mut lines = Vec::new();
    match value {
        Value::Object(fields) if !fields.is_empty() => {
            for (key, field) in fields.iter().filter(|(_, field)| !field.is_null()) {
                let text = indented(field);
                let is_nested =
                    text.contains('\n') || field.get(0).is_some() || field.as_object().is_some_and(|own| !own.is_empty());
                lines.push(format!("{key}:{}{text}", if is_nested { "\n  " } else { " " }));
            }
        }
        Value::Array(items) if !items.is_empty() => lines.extend(items.iter().map(|item| format!("- {}", indented(item)))),
        Value::String(text) => lines.push(text.trim_end().to_owned()),
        _ => lines.push(value.to_string()),
    }
    lines.join("\n")
}

pub async fn search(cx: &Context) -> Result<Page> {
    let mut page = Page { filters: vec![search_field(cx)], is_static: true, ..Page::new("Search") };
    let (text, mut table) = (cx.value("q"), Table::new(&["Object"], Vec::new()));
    if !text.is_empty() {
        let (mut objects, pages) = find(cx).await?;
        // A job's instances are not stored as objects, so only their full name finds them.
        if text.contains('/') {
            let instance = cx.get::<ObjectMeta>(&format!("{PATH}/container/{}", segment(text))).await;
            objects.extend(instance.ok());
        }
        let (exact, others): (Vec<_>, Vec<_>) = objects.iter().partition(|object| object.name == text);
        table.rows = exact.into_iter().chain(others).map(|object| vec![links::link(cx, object.kind, &object.name)]).collect();
        table.pages = pages;
    }
    page.add("", table_or(cx, table, note("Search by name", "Type part of the name of a job, a server or any other object.")));
    Ok(page)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn settings_are_indented_and_keep_their_line_breaks() {
        let spec = serde_json::json!({"a": [{"b": 1, "c": "x"}], "d": null, "e": "one\ntwo\n", "f": []});
        assert_eq!(outline(&spec), "a:\n  - b: 1\n    c: x\ne:\n  one\n  two\nf: []");
    }
}
