//! Serves `/ui`, a single HTML page that lists services and checks. It has no scripts or images, and reloads itself every 5
//! seconds.

use crate::consul::api::{Context, Reply};
use discovery::{Instance, ServiceGroup, State};
use model::Result;
use std::{fmt::Write as _, sync::Arc};

const HEAD: &str = "<!doctype html><html lang=en><meta charset=utf-8><meta http-equiv=refresh content=5>\
<meta name=viewport content='width=device-width'><title>Services</title><style>\
body{font:15px/1.5 system-ui,sans-serif;max-width:70em;margin:2em auto;padding:0 1em;color:#222;background:#fff}\
h1{font-size:1.4em}h2{font-size:1.1em;margin:1.6em 0 .3em}table{border-collapse:collapse;width:100%}\
td,th{text-align:left;padding:.3em .8em .3em 0;border-bottom:1px solid #ddd;vertical-align:top}th{font-weight:600}\
.passing{color:#17753a}.warning{color:#8a5a00}.critical{color:#b3261e}small{color:#666}\
@media(prefers-color-scheme:dark){body{color:#ddd;background:#161616}td,th{border-color:#333}.passing{color:#6fcf97}\
.warning{color:#f2c94c}.critical{color:#ff8a80}small{color:#999}}</style>";

/// Renders the status page from the replica's current state.
pub fn render(ctx: &Context<'_>) -> Result<Reply> {
    let state = ctx.endpoint.replica.current();
    let silence = ctx.endpoint.replica.last_contact_ms();
    let away = if silence > 0 {
        format!("<p class=warning>The manager has been away for {} s.</p>", silence / 1000)
    } else {
        String::new()
    };
    Ok(Reply::html(format!("{HEAD}<h1>Services of {}</h1>{away}{}", escape_html(&ctx.endpoint.options.datacenter), body(&state))))
}

fn body(state: &State) -> String {
    let mut page = String::new();
    for (_, group) in state.groups() {
        page += &section(group);
    }
    if page.is_empty() { "<p>Nobody has registered a service.</p>".to_owned() } else { page }
}

fn section(group: &Arc<ServiceGroup>) -> String {
    let name = group.instances().next().map(|one| one.service.name.as_str()).unwrap_or_default();
    let rows: String = group.instances().map(|one| row(one)).collect();
    format!("<h2>{}</h2><table><tr><th>Instance<th>Address<th>Tags<th>Checks</tr>{rows}</table>", escape_html(name))
}

fn row(one: &Instance) -> String {
    let mut checks = String::new();
    for check in &one.checks {
        let (word, name, output) = (check.status.as_str(), escape_html(&check.name), escape_html(&check.output));
        let _ = write!(checks, "<div><span class={word}>{word}</span> {name} <small>{output}</small></div>");
    }
    if checks.is_empty() {
        checks = "<small>none</small>".to_owned();
    }
    let (id, node) = (escape_html(&one.service.id), escape_html(&one.node.name));
    let (address, tags) = (escape_html(one.address()), escape_html(&one.service.tags.join(", ")));
    format!("<tr><td>{id} <small>on {node}</small><td>{address}:{}<td>{tags}<td>{checks}</tr>", one.service.port)
}

/// Escapes client-supplied text for use in HTML.
fn escape_html(text: &str) -> String {
    let mut out = String::with_capacity(text.len());
    for c in text.chars() {
        match c {
            '&' => out += "&amp;",
            '<' => out += "&lt;",
            '>' => out += "&gt;",
            '"' => out += "&quot;",
            '\'' => out += "&#39;",
            c => out.push(c),
        }
    }
    out
}
