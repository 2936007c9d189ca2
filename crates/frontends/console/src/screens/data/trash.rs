//! The trash: deleted data that can still be restored.

use api::Result;
use api::trash::{EMPTY_PATH, PATH, RESTORE_PATH, SETTINGS_PATH, TrashEntry, TrashKind, TrashList, TrashSettings};
use serde_json::json;
use web::{Page, Table, Text, Tone};

use crate::action::{Action, Change, Prompt};
use crate::context::{Context, search_field};
use crate::screens::parts::{buttons, line, note, notice, option, optional, prompt, ready, server_link, table_or, time};

const FINAL: &str = "The data is deleted permanently. This cannot be undone.";
const FINAL_FOR_POOL: &str = "The files stay in the pool's directories, but Roost can never use them again.";

pub static RESTORE: Action = Action {
    id: "trash-restore",
    label: "Restore",
    route: "POST /v1/trash:restore",
    is_dangerous: false,
    prompt: |cx| Box::pin(restore_form(cx)),
    plan: |cx| ready(restore(cx)),
};

pub static DELETE: Action = Action {
    id: "trash-delete",
    label: "Delete permanently",
    route: "POST /v1/trash:empty",
    is_dangerous: true,
    prompt: |cx| Box::pin(delete_form(cx)),
    plan: |cx| ready(cx.required("entry").map(|entry| empty(&[entry], None))),
};

pub static EMPTY: Action = Action {
    id: "trash-empty",
    label: "Empty the trash",
    route: "POST /v1/trash:empty",
    is_dangerous: true,
    prompt: |cx| {
        let form = prompt("Empty this project's trash".to_owned(), FINAL, cx.href("/trash", &[]));
        ready(Ok(Prompt { confirmation: Some("trash".to_owned()), ..form }))
    },
    plan: |cx| ready(optional(cx, "until", "1800000000000").map(|until| empty(&[], until))),
};

pub async fn list(cx: &Context) -> Result<Page> {
    let (trash, settings): (TrashList, TrashSettings) = (cx.get(PATH).await?, cx.get(SETTINGS_PATH).await?);
    let mut page = Page { filters: vec![search_field(cx)], ..Page::new("Trash") };
    let newest = trash.entries.iter().map(|entry| entry.deleted.0).max();
    page.buttons.extend(newest.and_then(|until| EMPTY.button(cx, &[("until", &until.to_string())])));
    let silent = trash.unreachable.iter().map(|server| format!("{server} does not answer, so its entries are missing"));
    let off = (!settings.enabled).then(|| "The trash is turned off, so deletions cannot be undone".to_owned());
    page.add("", silent.chain(off).map(|title| notice(Tone::Warning, &title, Vec::new())).collect());
    let rows = trash.entries.iter().map(|entry| row(cx, entry)).collect();
    let table = cx.paged(Table::new(&["Name", "Kind", "Server", "Size", "Deleted", "Expires in", "Actions"], rows));
    let purpose = format!("The trash keeps deleted data for {}, unless its disk needs the space sooner.", settings.retention);
    page.add("", table_or(cx, table, note("The trash is empty", &purpose)));
    Ok(page)
}

fn row(cx: &Context, entry: &TrashEntry) -> Vec<Text> {
    let origin = entry.deleted_project.as_ref().map(|project| format!(" (deleted project {project})"));
    vec![
        Text::plain(format!("{}{}", entry.name, origin.unwrap_or_default())),
        Text::plain(entry.kind.as_str()),
        server_link(cx, entry.server.as_ref()),
        Text::optional(entry.size),
        time(entry.deleted),
        Text::plain(entry.expires.since(cx.now)),
        Text::Buttons(buttons(cx, &[&RESTORE, &DELETE], &[("entry", entry.id.as_str())])),
    ]
}

/// Returns the entry whose id is in the parameter `entry`.
async fn selected(cx: &Context) -> Result<TrashEntry> {
    let id = cx.required("entry")?;
    let found = cx.get::<TrashList>(PATH).await?.entries.into_iter().find(|entry| entry.id == id);
    found.ok_or_else(|| api::Error::not_found(format!("the trash has no entry {id}")))
}

async fn restore_form(cx: &Context) -> Result<Prompt> {
    let entry = selected(cx).await?;
    let name = line("as", "New name").help("Default: the name that it had.");
    let path = line("path", "Directory");
    let (explanation, fields) = match entry.kind {
        TrashKind::Instance => (
            "The files that the instance wrote in one directory are copied to a new volume.",
            vec![path.required(), line("as", "New volume").required()],
        ),
        TrashKind::Container => (
            "The container is created again with its files.",
            vec![name, path.help("Copies only this directory, to a volume with the new name.")],
        ),
        TrashKind::Copy => ("This is a second server's copy of a volume. It may lack the last writes.", vec![name]),
        TrashKind::Pool => ("The pool starts again on the files in its directories, with its volumes.", Vec::new()),
        TrashKind::Volume | TrashKind::Replaced | TrashKind::Dump => {
            ("The data returns as it was when it was removed.", vec![name])
        }
    };
    Ok(Prompt { fields, ..prompt(format!("Restore {}", entry.name), explanation, cx.href("/trash", &[])) })
}

async fn delete_form(cx: &Context) -> Result<Prompt> {
    let TrashEntry { name, kind, .. } = selected(cx).await?;
    let explanation = if kind == TrashKind::Pool { FINAL_FOR_POOL } else { FINAL };
    let form = prompt(format!("Delete {name} from the trash"), explanation, cx.href("/trash", &[]));
    Ok(Prompt { confirmation: Some(name), ..form })
}

fn restore(cx: &Context) -> Result<Change> {
    let entry = cx.required("entry")?;
    let mut change = Change::new("POST", RESTORE_PATH.to_owned(), &["trash", "restore", entry]);
    let (name, path) = (option(cx, &mut change, "as"), option(cx, &mut change, "path"));
    Ok(Change { body: json!({ "entry": entry, "name": name, "path": path }), ..change })
}

/// Returns the request that deletes these entries, or without any, all entries of the project. `until` spares the entries that
/// are newer than the list that the user has seen.
fn empty(entries: &[&str], until: Option<u64>) -> Change {
    let change = Change::new("POST", EMPTY_PATH.to_owned(), &[&["trash", "empty"], entries].concat());
    Change { body: json!({ "entries": entries, "all": entries.is_empty(), "until": until }), ..change }
}
