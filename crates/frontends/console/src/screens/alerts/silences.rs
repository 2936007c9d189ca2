//! The silences of a project's alerts.

use crate::{
    action::{Action, Change, Prompt},
    context::{Context, segment},
    screens::parts::{buttons, choice, line, note, option, prompt, ready, table_or, time},
};
use api::{
    Result, Span,
    alert::{Condition, SILENCES, Silence},
};
use serde_json::json;
use web::{Page, Table, Text};

const PURPOSE: &str = "During a silence, its alerts are still listed, but no messages about them are sent.";

pub static ADD: Action = Action {
    id: "silence-add",
    label: "Silence",
    route: "POST /v1/alerts/silences",
    is_dangerous: false,
    prompt: |cx| {
        let fields = vec![
            line("object", "Object")
                .value(cx.value("object"))
                .help("The name of a job, a site or a server. Default: the whole project."),
            choice(cx, "condition", "Condition", Condition::ALL.map(Condition::as_str).into()),
            line("for", "Duration").value("2h").required(),
            line("comment", "Reason"),
        ];
        ready(Ok(Prompt { fields, ..ask(cx, "Silence alerts", PURPOSE) }))
    },
    plan: |cx| ready(add(cx)),
};

pub static DELETE: Action = Action {
    id: "silence-delete",
    label: "End",
    route: "DELETE /v1/alerts/silences/x",
    is_dangerous: false,
    prompt: |cx| ready(Ok(ask(cx, &format!("End silence {}", cx.value("id")), "Messages about its alerts are sent again."))),
    plan: |cx| {
        let id = cx.value("id");
        let change = Change::new("DELETE", format!("{SILENCES}/{}", segment(id)), &["alert", "unsilence", id]);
        ready(Ok(Change { description: Some(format!("end silence {id}")), ..change }))
    },
};

pub async fn add_list(cx: &Context, page: &mut Page) -> Result<()> {
    let all: Vec<Silence> = cx.get(SILENCES).await?;
    let row = |silence: &Silence| {
        vec![
            Text::plain(silence.name.as_deref().unwrap_or("the whole project")),
            Text::Plain(silence.condition.map_or("all", Condition::as_str).replace('_', " ")),
            time(silence.until),
            Text::plain(&silence.comment),
            Text::plain(&silence.actor),
            Text::Buttons(buttons(cx, &[&DELETE], &[("id", &silence.id)])),
        ]
    };
    let table = cx.paged(Table::new(&["Object", "Condition", "Until", "Reason", "By", "Actions"], all.iter().map(row).collect()));
    page.buttons = buttons(cx, &[&ADD], &[]);
    page.add("", table_or(cx, table, note("No silences", PURPOSE)));
    Ok(())
}

fn ask(cx: &Context, title: &str, explanation: &str) -> Prompt {
    prompt(title.to_owned(), explanation, cx.href("/alerts", &[("tab", "silences")]))
}

fn add(cx: &Context) -> Result<Change> {
    let mut change = Change::new("POST", SILENCES.to_owned(), &["alert", "silence"]);
    let name = Some(cx.value("object").trim()).filter(|name| !name.is_empty());
    change.command.extend(name.map(str::to_owned));
    let [duration, condition, comment] = ["for", "condition", "comment"].map(|key| option(cx, &mut change, key));
    let duration: Span = duration.unwrap_or_default().parse()?;
    let body = json!({"name": name, "condition": condition, "duration": duration, "comment": comment.unwrap_or_default()});
    Ok(Change { body, description: Some(format!("silence alerts about {}", name.unwrap_or("the whole project"))), ..change })
}
