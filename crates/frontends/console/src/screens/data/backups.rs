//! Backups, with their outcomes and restore points.

use api::backup::{BackupView, Point, STATUS, Status, Subject, Window};
use api::{Error, Result, Timestamp};
use web::{Block, Notice, Page, Table, Text, Tone};

use super::backup_actions::{ADD, DELETE, FORGET, PROVE, PRUNE, PURPOSE, REPAIR, REPLACE, RESTORE, RUN, path};
use crate::context::{Context, search_field};
use crate::screens::parts::{
    buttons, detail_page, facts, failure, link_button, named_link, note, notice, table_or, tabs, time, utc,
};

fn state(view: &BackupView) -> (Tone, &'static str) {
    let status = &view.status;
    match status.failure() {
        Some((word, _)) => (Tone::Bad, word),
        None if view.activity.is_some() => (Tone::Busy, "running"),
        None if !status.held.is_empty() => (Tone::Warning, "holding"),
        None if view.next.is_none() => (Tone::Neutral, "paused"),
        None if status.saved.is_none() => (Tone::Busy, "pending"),
        None if status.proven < status.saved => (Tone::Good, "saved"),
        None => (Tone::Good, "proven"),
    }
}

fn age(cx: &Context, at: Option<Timestamp>) -> Text {
    Text::Plain(at.map_or_else(|| "never".to_owned(), |at| cx.age(at) + " ago"))
}

pub async fn list(cx: &Context) -> Result<Page> {
    let views: Vec<BackupView> = cx.get(STATUS).await?;
    let rows = views.iter().map(|view| {
        let (tone, word) = state(view);
        vec![
            named_link(cx, "/backup", view.name.as_str()),
            Text::status(tone, word),
            Text::plain(&view.subject),
            age(cx, view.status.saved),
            age(cx, view.status.proven),
            Text::optional(view.status.size),
            Text::code(&view.to),
        ]
    });
    let table = cx.paged(Table::new(&["Name", "State", "Subject", "Saved", "Proven", "Size", "Repository"], rows.collect()));
    let mut page = Page { filters: vec![search_field(cx)], buttons: buttons(cx, &[&ADD], &[]), ..Page::new("Backups") };
    let empty = Notice { buttons: page.buttons.clone(), ..note("No backups yet", PURPOSE) };
    page.add("", table_or(cx, table, empty));
    Ok(page)
}

pub async fn show(cx: &Context) -> Result<Page> {
    let name = cx.required("name")?;
    let views: Vec<BackupView> = cx.get(STATUS).await?;
    let view =
        views.into_iter().find(|view| view.name.as_str() == name).ok_or_else(|| Error::not_found(format!("no backup {name}")))?;
    let ((tone, word), mut page) = (state(&view), detail_page(cx, name, "Backups", "/backups"));
    page.status = Some((tone, word.to_owned()));
    page.buttons = buttons(cx, &[&RUN, &PROVE, &RESTORE, &REPLACE, &PRUNE, &REPAIR, &DELETE], &[("name", name)]);
    if cx.may("GET /v1/backups/x/points") {
        page.tabs = tabs(cx, "points", "Restore points");
    }
    if cx.value("tab") == "points" {
        // The points come from the repository, which is too slow to read for every update.
        page.is_static = true;
        let blocks = match cx.get::<Vec<Point>>(&path(name, "/points")).await {
            Ok(all) => {
                let table = table_or(cx, points(cx, &all), note("No restore points yet", "Each run of the backup adds one."));
                windows(&all).into_iter().chain(table).collect()
            }
            Err(error) => vec![Block::Notice(failure("The restore points cannot be read", &error))],
        };
        page.add("", blocks);
        return Ok(page);
    }
    page.add("", notices(cx, &view));
    let periods =
        [(view.keep, "newest"), (view.keep_daily, "daily"), (view.keep_weekly, "weekly"), (view.keep_monthly, "monthly")];
    let kept = Vec::from_iter(periods.iter().filter(|(count, _)| *count > 0).map(|(count, word)| format!("{count} {word}")));
    let mut details = vec![
        ("Subject", Text::plain(&view.subject)),
        ("Repository", Text::code(&view.to)),
        ("Saved", age(cx, view.status.saved)),
        ("Proven", age(cx, view.status.proven)),
        ("Size", Text::optional(view.status.size)),
        ("Runs every", Text::plain(view.every)),
        (
            "Next run",
            view.next.map_or_else(|| Text::plain("paused"), |at| if at > cx.now { time(at) } else { Text::plain("now") }),
        ),
        ("Keeps", Text::Plain(kept.join(", "))),
    ];
    details.extend(log_state(&view).map(|text| ("Continuous", text)));
    page.add("Details", vec![facts(details)]);
    page.add("Latest outcomes", outcomes(&view.status));
    Ok(page)
}

/// Describes how far a database's log is saved. Returns `None` for other subjects.
fn log_state(view: &BackupView) -> Option<Text> {
    let text = match view.status.log.as_ref().filter(|log| log.cursor.is_some()) {
        Some(log) => format!("the log is saved up to {}", utc(log.until)),
        None => "no log is being saved".to_owned(),
    };
    matches!(view.subject, Subject::Db(_)).then_some(Text::Plain(text))
}

/// Lists the times to which the saved log restores a database, if there are any.
fn windows(all: &[Point]) -> Option<Block> {
    let merged = Window::merge(all.iter().filter_map(|point| point.window).collect());
    let lines = Vec::from_iter(merged.iter().map(|window| format!("From {} to {}", utc(window.from), utc(window.until))));
    (!lines.is_empty()).then(|| notice(Tone::Good, "Restores any second", lines))
}

fn notices(cx: &Context, view: &BackupView) -> Vec<Block> {
    let mut all = Vec::from_iter(view.status.failure().map(|(_, error)| Block::Notice(failure("The backup has failed", error))));
    if let Some(activity) = &view.activity {
        let mut busy = Notice { tone: Tone::Busy, ..note("In progress", activity) };
        let href = cx.href("/operations", &[("target", format!("backup/{}", view.name).as_str())]);
        busy.buttons.extend(cx.may("GET /v1/backups").then(|| link_button("Show operations", href)));
        all.push(Block::Notice(busy));
    }
    let omitted = view.status.run.iter().flat_map(|run| run.warnings.iter().cloned());
    let warnings = Vec::from_iter(omitted.chain(view.status.held.iter().map(|hold| hold.warning(&view.name))));
    if !warnings.is_empty() {
        all.push(notice(Tone::Warning, "Warnings", warnings));
    }
    all
}

fn outcomes(status: &Status) -> Vec<Block> {
    let mut rows = Vec::new();
    for (work, outcome) in [
        ("Run", &status.run),
        ("Test restore", &status.proof),
        ("Expiry", &status.expiry),
        ("Restore", &status.restore),
        ("Repair", &status.repair),
    ] {
        let Some(outcome) = outcome else { continue };
        let (result, text) = match &outcome.error {
            Some(error) => (Text::status(Tone::Bad, "failed"), Some(&error.message)),
            None => (Text::status(Tone::Good, "succeeded"), outcome.summary.as_ref()),
        };
        rows.push(vec![Text::plain(work), result, time(outcome.at), Text::plain(outcome.took), Text::optional(text)]);
    }
    if rows.is_empty() {
        Vec::new()
    } else {
        vec![Block::Table(Table::new(&["Work", "Result", "Time", "Took", "Summary"], rows))]
    }
}

fn points(cx: &Context, all: &[Point]) -> Table {
    let rows = all.iter().rev().map(|point| {
        let state = match (point.complete, point.held) {
            _ if point.damaged => Text::status(Tone::Warning, "damaged"),
            (false, _) => Text::status(Tone::Warning, "incomplete"),
            (true, true) => Text::status(Tone::Good, "held"),
            (true, false) => Text::status(Tone::Good, "complete"),
        };
        let actions = buttons(cx, &[&RESTORE, &REPLACE, &FORGET], &[("name", cx.value("name")), ("point", point.id.as_str())]);
        vec![
            Text::code(&point.id),
            state,
            time(point.time),
            Text::plain(point.size),
            time(point.series.cluster),
            Text::Buttons(actions),
        ]
    });
    cx.paged(Table::new(&["Point", "State", "Time", "Size", "Cluster founded", "Actions"], rows.collect()))
}
