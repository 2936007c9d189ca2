//! Operations. Most actions lead to the page of the operation that they start.

use api::Result;
use api::object::ObjectKind;
use api::operation::{OperationKind, OperationProgress, OperationState, OperationView, PATH, StepState};
use web::{Block, Meter, Notice, Page, Step, Table, Text, Tone};

use super::{links, objects::capitalised};
use crate::action::{Action, Change};
use crate::context::{Context, search_field, segment};
use crate::screens::parts::{
    choice, detail_page, facts, failure, forwarded, line, link_button, note, notice, prompt, ready, table_or, time,
};

pub static CANCEL: Action = Action {
    id: "operation-cancel",
    label: "Cancel operation",
    route: "DELETE /v1/operations/x",
    is_dangerous: true,
    prompt: |cx| {
        let (id, explanation) = (cx.value("id"), "The operation stops, and its finished steps are undone.");
        ready(Ok(prompt(format!("Cancel operation {id}"), explanation, cx.href("/operation", &[("id", id)]))))
    },
    plan: |cx| ready(cx.required("id").map(|id| Change::new("DELETE", path(id), &["operation", "cancel", id]))),
};

fn path(id: &str) -> String {
    format!("{PATH}/{}", segment(id))
}

const fn tone(state: OperationState) -> Tone {
    match state {
        OperationState::Running => Tone::Busy,
        OperationState::Undoing => Tone::Warning,
        OperationState::Succeeded => Tone::Good,
        OperationState::Failed => Tone::Bad,
        OperationState::Cancelled => Tone::Neutral,
    }
}

fn duration(view: &OperationView) -> Text {
    Text::optional(view.finished.map(|at| at.since(view.started)))
}

pub async fn list(cx: &Context) -> Result<Page> {
    let mut views: Vec<OperationView> = cx.get(&format!("{PATH}?{}", forwarded(cx, &["kind", "state", "target"]))).await?;
    views.sort_unstable_by_key(|view| (view.state.is_finished(), std::cmp::Reverse(view.started)));
    let rows = views.iter().map(|view| {
        vec![
            Text::link(&view.description, cx.href("/operation", &[("id", view.id.as_str())])),
            Text::status(tone(view.state), view.state.as_str()),
            links::link(cx, view.target.kind, &view.target.name),
            Text::plain(&view.actor),
            Text::Plain(cx.age(view.started) + " ago"),
            duration(view),
        ]
    });
    let table = cx.paged(Table::new(&["Operation", "State", "Subject", "Started by", "Started", "Took"], rows.collect()));
    let mut page = Page::new("Operations");
    page.filters = vec![
        search_field(cx),
        choice(cx, "state", "State", vec!["running", "undoing", "succeeded", "failed", "cancelled"]),
        choice(cx, "kind", "Kind", OperationKind::ALL.iter().map(|kind| kind.as_str()).collect()),
        line("target", "Subject").value(cx.value("target")),
    ];
    let mut empty = note("No operations found", "Apply a stack, upgrade a job or run a backup, and follow it here.");
    empty.buttons.extend(crate::screens::deployments::deploy_button(cx));
    page.add("", table_or(cx, table, empty));
    Ok(page)
}

pub async fn show(cx: &Context) -> Result<Page> {
    let id = cx.required("id")?;
    let view: OperationView = cx.get(&path(id)).await?;
    let (target, mut page) = (&view.target, detail_page(cx, &capitalised(&view.description), "Operations", "/operations"));
    page.status = Some((tone(view.state), view.state.as_str().to_owned()));
    page.buttons.extend(links::href(cx, target.kind, &target.name).map(|href| link_button(&format!("Open {target}"), href)));
    if matches!(target.kind, ObjectKind::Job | ObjectKind::Container) && cx.may("GET /v1/logs/x") {
        page.buttons.push(link_button("Logs", cx.href("/logs", &[("name", target.name.as_str())])));
    }
    let is_local = |next: &&str| next.strip_prefix('/').is_some_and(|page| page.starts_with(|c: char| c.is_ascii_lowercase()));
    let next = Some(cx.value("next")).filter(is_local).filter(|_| view.state == OperationState::Succeeded);
    page.buttons.extend(next.map(|next| link_button("Continue", next.to_owned())));
    page.emphasise(&["Continue"]);
    let is_backup = OperationKind::OF_BACKUPS.contains(&view.kind);
    if view.state == OperationState::Running && (!is_backup || cx.may("POST /v1/backups/x/cancel")) {
        page.buttons.extend(CANCEL.button(cx, &[("id", view.id.as_str())]));
    }
    page.add("", outcome(&view));
    let mut blocks = vec![Block::Steps(steps(&view))];
    blocks.extend(view.progress.as_ref().filter(|_| !view.state.is_finished()).map(progress));
    page.add("Steps", blocks);
    let details = vec![
        ("Subject", links::link(cx, target.kind, &target.name)),
        ("Started by", Text::plain(&view.actor)),
        ("Started", time(view.started)),
        ("Took", duration(&view)),
        ("ID", Text::code(&view.id)),
    ];
    page.add("Details", vec![facts(details)]);
    Ok(page)
}

fn outcome(view: &OperationView) -> Vec<Block> {
    let title = match view.state {
        OperationState::Undoing => "The operation is being undone",
        OperationState::Cancelled => "The operation was cancelled",
        _ => "The operation failed",
    };
    let mut blocks = Vec::from_iter(
        view.error.as_ref().map(|error| Block::Notice(Notice { tone: tone(view.state), ..failure(title, error) })),
    );
    let result = view.result.clone().unwrap_or_default();
    if view.state == OperationState::Succeeded {
        blocks.push(notice(Tone::Good, "The operation succeeded", result.summary));
    } else if !result.summary.is_empty() {
        blocks.push(notice(Tone::Neutral, "What was done", result.summary));
    }
    if !result.warnings.is_empty() {
        blocks.push(notice(Tone::Warning, "Warnings", result.warnings));
    }
    blocks
}

fn steps(view: &OperationView) -> Vec<Step> {
    let all = view.steps.iter().map(|step| {
        let tone = match step.state {
            StepState::Pending => Tone::Neutral,
            StepState::Running => Tone::Busy,
            StepState::Done => Tone::Good,
            StepState::Failed => Tone::Bad,
            StepState::Undone => Tone::Warning,
        };
        let detail = if step.state == StepState::Pending && view.state.is_finished() { "not run" } else { step.state.as_str() };
        Step { tone, title: capitalised(&step.name.replace('_', " ")), detail: detail.to_owned(), href: None }
    });
    all.collect()
}

fn progress(progress: &OperationProgress) -> Block {
    let mut all = vec![("Now", Text::plain(&progress.message))];
    match (progress.done, progress.total) {
        (Some(done), Some(total)) if total.0 > 0 => {
            let used = (done.0 as f64 / total.0 as f64).min(1.0);
            let meter = Meter { label: "Data".to_owned(), used, reserved: None, text: format!("{done} of {total}") };
            all.push(("Progress", Text::Meter(meter)));
        }
        (Some(done), _) => all.push(("Progress", Text::plain(done))),
        (None, _) => {}
    }
    facts(all)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_failed_operation_shows_its_log_lines_and_the_steps_that_did_not_run() {
        let view = serde_json::json!({
            "id": "1", "kind": "rollout", "target": { "kind": "job", "name": "web" }, "description": "upgrade web",
            "actor": "root", "state": "failed", "started": 0, "error": api::Error::failed("exited").detail("no such file"),
            "steps": [{ "name": "start", "state": "failed" }, { "name": "clean_up", "state": "pending" }],
        });
        let view: OperationView = api::json::from_value(view).unwrap();
        assert!(matches!(&outcome(&view)[..], [Block::Notice(one)] if one.tone == Tone::Bad && one.code == "no such file"));
        assert_eq!(Vec::from_iter(steps(&view).into_iter().map(|step| step.detail)), ["failed", "not run"]);
        assert_eq!(Vec::from_iter(steps(&view).into_iter().map(|step| step.title)), ["Start", "Clean up"]);
    }
}
