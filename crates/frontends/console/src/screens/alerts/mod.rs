//! The manager's alerts, with their silences, thresholds and channels.

mod channels;
mod silences;
mod thresholds;

use super::{
    administration::links,
    deployments::parts::tabs,
    parts::{buttons, link_button, note, table_or, time, utc},
    workload_parts,
};
use crate::{
    action::{Action, Screen},
    context::{Context, search_field},
};
use api::{
    Result,
    alert::{Alert, PATH},
    project::{DEFAULT, local_name},
    resource::RecordView,
};
use web::{Block, Notice, Page, Table, Text, Tone};

/// The most alerts that are explained above the list. A search selects others.
const EXPLAINED_MAX: usize = 5;

pub static SCREENS: &[Screen] = &[Screen { path: "/alerts", page: |cx| Box::pin(show(cx)) }];

pub static ACTIONS: &[&Action] =
    &[&silences::ADD, &silences::DELETE, &thresholds::SET, &channels::ADD, &channels::TEST, &channels::DELETE];

async fn show(cx: &Context) -> Result<Page> {
    let tabs = tabs(cx, &[["", "Alerts"], ["silences", "Silences"], ["thresholds", "Thresholds"], ["channels", "Channels"]]);
    let mut page = Page { tabs, ..Page::new("Alerts") };
    match cx.value("tab") {
        "silences" => silences::add_list(cx, &mut page).await?,
        "thresholds" => thresholds::add_list(cx, &mut page).await?,
        "channels" => channels::add_list(cx, &mut page).await?,
        _ => add_list(cx, &mut page).await?,
    }
    Ok(page)
}

const fn state(alert: &Alert) -> (Tone, &'static str) {
    match (alert.resolved, alert.silenced_until) {
        (Some(_), _) => (Tone::Good, "resolved"),
        (None, Some(_)) => (Tone::Warning, "silenced"),
        (None, None) => (Tone::Bad, "firing"),
    }
}

/// Explains an alert, with links to its object and to the form that silences it.
pub fn notice(cx: &Context, alert: &Alert) -> Notice {
    let (own, name) = (cx.in_project(&alert.project), local_name(&alert.object.name));
    let mut notice = workload_parts::notice(
        state(alert).0,
        &alert.summary,
        &[std::slice::from_ref(&alert.cause), &alert.consequences].concat(),
    );
    let silence = alert.silenced_until.map(|until| format!(", and is silenced until {}", utc(until))).unwrap_or_default();
    notice.lines.push(format!("The alert fired at {}{silence}. Next: {}", utc(alert.fired), alert.next_command));
    notice.code = Vec::from_iter(alert.last_lines.iter().map(|line| workload_parts::log_line(line))).join("\n");
    notice.buttons.extend(links::href(&own, alert.object.kind, name).map(|href| link_button("Details", href)));
    let subject = [("object", name), ("condition", alert.condition.as_str())];
    notice.buttons.extend(silences::ADD.button(&own, &subject).filter(|_| alert.silenced_until.is_none()));
    cx.localised(&(alert.project_id.prefix() + name), notice)
}

async fn add_list(cx: &Context, page: &mut Page) -> Result<()> {
    let has_channel = !cx.get::<Vec<RecordView>>("/v1/channels?limit=1").await?.is_empty();
    let cx = &if cx.project == DEFAULT { cx.widened().await? } else { cx.clone() };
    let all: Vec<Alert> = cx.get(PATH).await?;
    let summary = |alert: &Alert| alert.summary.replace(&alert.project_id.prefix(), "");
    let firing = Vec::from_iter(all.iter().filter(|alert| alert.resolved.is_none()));
    page.status = Some(if firing.is_empty() {
        (Tone::Good, "none firing".to_owned())
    } else {
        (Tone::Bad, format!("{} firing", firing.len()))
    });
    page.buttons = buttons(cx, &[&silences::ADD], &[]);
    page.buttons.splice(..0, channels::ADD.button(cx, &[]).filter(|_| !has_channel));
    page.filters.push(search_field(cx));
    let wanted = cx.value("q").trim().to_lowercase();
    let explained =
        firing.iter().filter(|alert| summary(alert).to_lowercase().contains(&wanted) || alert.project.contains(&wanted));
    page.add("", explained.take(EXPLAINED_MAX).map(|alert| Block::Notice(notice(cx, alert))).collect());
    let row = |alert: &Alert| {
        let ((tone, word), text) = (state(alert), summary(alert));
        vec![
            if alert.resolved.is_some() { Text::Plain(text) } else { Text::link(&text, cx.href("/alerts", &[("q", &text)])) },
            Text::status(tone, word),
            Text::plain(&alert.project),
            time(alert.fired),
            Text::optional(alert.resolved.map(utc)),
        ]
    };
    let table = cx.paged(Table::new(&["Alert", "State", "Project", "Fired", "Resolved"], all.iter().map(row).collect()));
    page.add(
        "",
        table_or(
            cx,
            table,
            note("No recent alerts", "An alert fires when a problem lasts, such as a site that is down or a full disk."),
        ),
    );
    Ok(())
}
