//! Secrets and configs: the files that containers get, with their versions.

use crate::{
    action::{Action, Change, Prompt},
    context::{Context, search_field, segment},
    difference,
    screens::parts::{buttons, detail_page, facts, joined, line, named_link, note, prompt, ready, table_or, time},
};
use api::{
    Error, Result,
    object::ObjectKind,
    resource::{Kind, Record, RecordView, Spec},
};
use base64::{Engine as _, engine::general_purpose::STANDARD};
use serde_json::json;
use web::{Block, Field, Input, Notice, Page, Table, Text, Tone};

pub struct Actions {
    pub add: Action,
    pub set: Action,
    pub rollback: Action,
    pub delete: Action,
}

macro_rules! actions {
    ($kind:expr, $noun:literal) => {
        Actions {
            add: Action {
                id: concat!($noun, "-add"),
                label: concat!("Create a ", $noun),
                route: concat!("PUT /v1/", $noun, "s/x"),
                is_dangerous: false,
                prompt: |cx| ready(Ok(ask_add(cx, $kind))),
                plan: |cx| ready(put(cx, $kind, "add")),
            },
            set: Action {
                id: concat!($noun, "-set"),
                label: "Change",
                route: concat!("PUT /v1/", $noun, "s/x"),
                is_dangerous: false,
                prompt: |cx| Box::pin(ask_set(cx, $kind)),
                plan: |cx| ready(put(cx, $kind, "set")),
            },
            rollback: Action {
                id: concat!($noun, "-rollback"),
                label: "Restore",
                route: concat!("POST /v1/", $noun, "s/x/rollback"),
                is_dangerous: false,
                prompt: |cx| ready(Ok(ask(cx, $kind, &format!("Restore version {} of", cx.value("version")), DELIVERY))),
                plan: |cx| Box::pin(rollback(cx, $kind)),
            },
            delete: Action {
                id: concat!($noun, "-delete"),
                label: "Delete",
                route: concat!("DELETE /v1/", $noun, "s/x"),
                is_dangerous: true,
                prompt: |cx| ready(Ok(ask_delete(cx, $kind))),
                plan: |cx| ready(delete(cx, $kind)),
            },
        }
    };
}

pub static SECRET: Actions = actions!(Kind::Secret, "secret");
pub static CONFIG: Actions = actions!(Kind::Config, "config");

const DELIVERY: &str = "Running containers get the new version, and restart if their settings say so.";

/// Returns a kind's actions, the title of its list, and its purpose.
fn about(kind: Kind) -> (&'static Actions, &'static str, &'static str) {
    match kind {
        Kind::Secret => (&SECRET, "Secrets", "A secret is a password or a key. It is stored encrypted, and is not shown again."),
        _ => (&CONFIG, "Configs", "A config is a file of settings that containers mount."),
    }
}

fn path(cx: &Context, kind: Kind) -> Result<String> {
    Ok(format!("{}/{}", api::path::resources(kind), segment(cx.required("name")?.trim())))
}

fn page_path(kind: Kind) -> String {
    format!("/{}", kind.as_str())
}

fn text_of(record: &Record) -> Option<&str> {
    if let Spec::Config(config) = &record.spec { Some(&config.text) } else { None }
}

fn users(view: &RecordView) -> Text {
    joined(&Vec::from_iter(view.used_by.iter().map(ToString::to_string)))
}

/// Both pages get no updates, because the audit log records each read.
pub async fn list(cx: &Context, kind: Kind) -> Result<Page> {
    let (actions, title, purpose) = about(kind);
    let (views, Table { summary, pages, .. }) = cx.list::<RecordView>(&api::path::resources(kind)).await?;
    let row = |view: &RecordView| {
        let Record { name, generation, changed, .. } = &view.record;
        vec![named_link(cx, &page_path(kind), name.as_str()), Text::plain(generation), users(view), time(*changed)]
    };
    let table =
        Table { summary, pages, ..Table::new(&["Name", "Version", "Used by", "Changed"], views.iter().map(row).collect()) };
    let mut page =
        Page { buttons: buttons(cx, &[&actions.add], &[]), filters: vec![search_field(cx)], is_static: true, ..Page::new(title) };
    let empty = Notice { buttons: page.buttons.clone(), ..note(&format!("No {} yet", kind.plural()), purpose) };
    page.add("", table_or(cx, table, empty));
    Ok(page)
}

pub async fn show(cx: &Context, kind: Kind) -> Result<Page> {
    let ((actions, title, _), path, name) = (about(kind), path(cx, kind)?, ("name", cx.value("name")));
    let (view, versions): (RecordView, Vec<Record>) = (cx.get(&path).await?, cx.get(&format!("{path}/versions")).await?);
    let mut page = Page { is_static: true, ..detail_page(cx, name.1, title, &(page_path(kind) + "s")) };
    page.buttons.extend(actions.set.button(cx, &[name]));
    page.buttons.extend(actions.delete.button(cx, &[name]).filter(|_| view.used_by.is_empty()));
    let mut details = vec![("Version", Text::plain(view.record.generation)), ("Used by", users(&view))];
    let stack = view.metadata.as_ref().and_then(|own| own.owner.as_ref()).filter(|owner| owner.kind == ObjectKind::Stack);
    details.extend(stack.map(|stack| ("Stack", named_link(cx, "/stack", &stack.name))));
    page.add("", vec![facts(details)]);
    if !view.undelivered.is_empty() {
        let rows = view.undelivered.iter().map(|(name, why)| vec![Text::plain(name), Text::status(Tone::Warning, why)]);
        page.add("Not delivered", vec![Block::Table(cx.paged(Table::new(&["Name", "Cause"], rows.collect())))]);
    }
    page.add("Content", Vec::from_iter(text_of(&view.record).map(|text| Block::Code(text.to_owned()))));
    let row = |record: &Record| {
        let (number, is_current) = (record.generation.to_string(), record.generation == view.record.generation);
        let restore = actions.rollback.button(cx, &[name, ("version", &number)]).filter(|_| !is_current);
        vec![
            Text::Plain(if is_current { number + " (current)" } else { number }),
            time(record.changed),
            Text::Buttons(Vec::from_iter(restore)),
        ]
    };
    page.add(
        "Versions",
        vec![Block::Table(Table::new(&["Version", "Stored", "Actions"], versions.iter().rev().map(row).collect()))],
    );
    Ok(page)
}

fn content_field(kind: Kind, text: &str) -> Field {
    match kind {
        Kind::Secret => {
            Field::new("content", "Value", Input::Lines).required().help("A line break at the end is part of the value.")
        }
        _ => Field::new("content", "Content", Input::Editor("content".to_owned())).current(text).required(),
    }
}

fn ask(cx: &Context, kind: Kind, verb: &str, explanation: &str) -> Prompt {
    let name = cx.value("name");
    prompt(format!("{verb} {} {name}", kind.as_str()), explanation, cx.href(&page_path(kind), &[("name", name)]))
}

fn ask_add(cx: &Context, kind: Kind) -> Prompt {
    let ((actions, _, purpose), fields) = (about(kind), vec![line("name", "Name").required(), content_field(kind, "")]);
    Prompt { fields, ..prompt(actions.add.label.to_owned(), purpose, cx.href(&(page_path(kind) + "s"), &[])) }
}

async fn ask_set(cx: &Context, kind: Kind) -> Result<Prompt> {
    let RecordView { record, .. } = cx.get(&path(cx, kind)?).await?;
    let (text, hidden) = (text_of(&record).unwrap_or_default(), |key| Field::new(key, "", Input::Hidden));
    // A browser turns every line end into LF, so only a text with one kind of them can be restored.
    let has_crlf = text.contains('\r');
    if has_crlf && text.replace("\r\n", "").contains(['\r', '\n']) {
        return Err(
            Error::usage("this config mixes kinds of line ends, which a browser would change").hint("use the command line")
        );
    }
    let fields = vec![hidden("generation").value(record.generation), hidden("crlf").value(has_crlf), content_field(kind, text)];
    Ok(Prompt { fields, ..ask(cx, kind, "Change", DELIVERY) })
}

fn ask_delete(cx: &Context, kind: Kind) -> Prompt {
    Prompt { confirmation: Some(cx.value("name").to_owned()), ..ask(cx, kind, "Delete", "All its versions are deleted.") }
}

fn put(cx: &Context, kind: Kind, verb: &str) -> Result<Change> {
    let (name, generation) = (cx.value("name").trim(), if verb == "add" { "0" } else { cx.required("generation")? });
    let content = cx.required("content")?.replace('\n', if cx.flag("crlf") { "\r\n" } else { "\n" });
    let body = if kind == Kind::Secret { json!({"value": STANDARD.encode(content)}) } else { json!({"text": content}) };
    let change = Change::new(
        "PUT",
        format!("{}?generation={}", path(cx, kind)?, segment(generation)),
        &[kind.as_str(), verb, name, "content.txt"],
    );
    Ok(Change { body, next: Some(cx.href(&page_path(kind), &[("name", name)])), ..change })
}

async fn rollback(cx: &Context, kind: Kind) -> Result<Change> {
    let (path, version) = (path(cx, kind)?, cx.required("version")?);
    let versions: Vec<Record> = cx.get(&format!("{path}/versions")).await?;
    let restored = versions.iter().find(|record| record.generation.to_string() == version);
    let texts = versions.last().and_then(text_of).zip(restored.and_then(text_of));
    let change = Change::new(
        "POST",
        format!("{path}/rollback?version={}", segment(version)),
        &[kind.as_str(), "rollback", cx.value("name"), version],
    );
    Ok(Change { difference: texts.map(|(now, then)| difference::text(now, then)), ..change })
}

fn delete(cx: &Context, kind: Kind) -> Result<Change> {
    let change = Change::new("DELETE", path(cx, kind)?, &[kind.as_str(), "delete", cx.value("name")]);
    Ok(Change { next: Some(cx.href(&(page_path(kind) + "s"), &[])), ..change })
}
