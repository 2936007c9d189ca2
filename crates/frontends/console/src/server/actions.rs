//! The steps that every action shares: its form, its command line, its preview and its execution.

use super::pages;
use crate::{
    action::{Action, Change, Outcome},
    context::{Connection, Context, Reply, append},
    difference,
};
use api::{Error, Kind, Result, collections::CollectMap as _, view::ChangeWarning};
use axum::{
    http::StatusCode,
    response::{Html, IntoResponse as _, Response},
};
use serde_json::Value;
use web::{Block, Button, Field, Form, Input, Notice, Page, Tone, render};

/// The field in which the user types the name of what is deleted.
const CONFIRMATION: &str = "confirmation";

pub async fn show(mut cx: Context, action: &Action) -> Response {
    let nonce = pages::nonce();
    let page = form_page(&mut cx, action, &nonce).await;
    pages::document(&cx, &nonce, page)
}

fn check_right(cx: &Context, action: &Action) -> Result<()> {
    match cx.role() {
        Ok(_) if cx.may(action.route) => Ok(()),
        _ => Err(Error::not_allowed("your role does not allow this action")),
    }
}

async fn form_page(cx: &mut Context, action: &Action, nonce: &str) -> Result<Page> {
    check_right(cx, action)?;
    let mut prompt = (action.prompt)(cx).await?;
    cx.posted = prompt.fields.iter().map(|field| (field.name.clone(), initial_value(field))).collect_map();
    let command = (action.plan)(cx).await.map(|change| commands(cx, &change)).unwrap_or_default();
    // A cleared check box is not posted, so a parameter of the same name would take its place.
    let boxes = prompt.fields.iter().filter(|field| matches!(field.input, Input::Check));
    let href = cx.with(&boxes.map(|field| (field.name.as_str(), "")).chain([("nonce", nonce)]).collect::<Vec<_>>());
    prompt
        .fields
        .extend(prompt.confirmation.map(|name| Field::new(CONFIRMATION, &format!("Type \"{name}\" to confirm"), Input::Line)));
    let (submit, is_dangerous) = (action.label.to_owned(), action.is_dangerous);
    let mut blocks = prompt.blocks;
    blocks.push(Block::Form(Form { href, fields: prompt.fields, submit, is_dangerous, cancel: prompt.back, command }));
    if !prompt.explanation.is_empty() {
        blocks.insert(0, Block::Paragraph(prompt.explanation));
    }
    let mut page = Page { is_static: true, ..Page::new(prompt.title) };
    page.add("", blocks);
    Ok(page)
}

fn initial_value(field: &Field) -> String {
    match &field.input {
        Input::Choice(choices) if choices.iter().all(|choice| choice.0 != field.value) => {
            choices.first().map(|choice| choice.0.clone()).unwrap_or_default()
        }
        _ => field.value.clone(),
    }
}

pub async fn submit(cx: Context, action: &'static Action, nonce: &str) -> Response {
    if let Err(error) = check_right(&cx, action) {
        return failure(nonce, "", &error);
    }
    let change = (action.plan)(&cx).await;
    let command = change.as_ref().map(|change| commands(&cx, change)).unwrap_or_default();
    let intent = cx.posted.get("intent").cloned();
    let outcome = match (intent.as_deref(), change) {
        (Some("preview"), Ok(change)) => preview(&cx, action, &change).await.map(Outcome::Show),
        (Some("run"), Ok(change)) => run(&cx, action, change).await,
        (Some("preview" | "run"), Err(error)) => Err(error),
        _ => return Html(render::answer(nonce, &command, None)).into_response(),
    };
    match outcome {
        Ok(Outcome::Show(blocks)) => Html(render::answer(nonce, &command, Some(blocks.as_slice()))).into_response(),
        Ok(Outcome::Open(url)) => [("hx-redirect", url)].into_response(),
        // A form holds the revision that it was opened with, so sending it again would fail again.
        Err(error) if error.reason == Some(api::Reason::Outdated) => {
            failure(nonce, &command, &error.hint("copy your changes, and reload this page to get the current version"))
        }
        Err(error) => failure(nonce, &command, &error),
    }
}

/// Shows an error below the form. Only a missing right has an error status, because browsers log those as faults of the page.
pub fn failure(nonce: &str, command: &str, error: &Error) -> Response {
    let status = if error.kind == Kind::NotAllowed { StatusCode::FORBIDDEN } else { StatusCode::OK };
    (status, Html(render::answer(nonce, command, Some(&[Block::Notice(pages::notice(error))])))).into_response()
}

/// Adds `dry_run=true` to a path. After a `#` it would be part of a fragment, which the manager never sees.
fn dry_run_path(path: &str) -> Result<String> {
    if path.contains('#') {
        return Err(Error::usage("a name cannot contain #"));
    }
    Ok(append(path, &[("dry_run", "true")]))
}

async fn send(cx: &Context, change: &Change, path: &str) -> Result<Reply> {
    let token = change.credential.clone().or_else(|| cx.connection.token.clone());
    Connection { token, ..cx.connection.clone() }.send(change.method, path, &change.body).await
}

async fn preview(cx: &Context, action: &Action, change: &Change) -> Result<Vec<Block>> {
    let value = match &change.description {
        Some(description) => serde_json::json!({"summary": [description]}),
        None => content(&send(cx, change, &dry_run_path(&change.path)?).await?)?,
    };
    let title = "Preview: nothing has been changed".to_owned();
    let mut heading = Notice { title, lines: change.notes.clone(), ..Notice::default() };
    let described = if let Some(describe) = change.preview {
        describe(cx, &value)
    } else {
        let summary = value["summary"].as_array().into_iter().flatten().filter_map(Value::as_str).map(str::to_owned);
        let is_unchanged = value["unchanged"] == true;
        let warned: Vec<ChangeWarning> = api::json::from_value(&value["warnings"]).unwrap_or_default();
        let warned = Vec::from_iter(warned.iter().map(ToString::to_string));
        let (remarks, steps): (Vec<_>, Vec<_>) = summary.partition(|line| is_unchanged || warned.contains(line));
        heading.lines.extend(remarks);
        let mut lines = Vec::from_iter(steps.iter().map(|step| format!("{} {step}", sign(action))));
        lines.extend(match &change.difference {
            Some(lines) => lines.clone(),
            None => difference::form(&(action.prompt)(cx).await?.fields, &cx.posted),
        });
        vec![match is_unchanged {
            true => Block::Paragraph("There is nothing to change.".to_owned()),
            false if lines.is_empty() => Block::Paragraph("The request would be accepted.".to_owned()),
            false => Block::Diff(lines),
        }]
    };
    Ok([vec![Block::Notice(heading)], warnings(&change.warnings), described].concat())
}

/// Returns the sign of an action's steps in a diff.
fn sign(action: &Action) -> char {
    match action.id.rsplit('-').next() {
        Some("add" | "install" | "grant") => '+',
        Some("delete" | "forget" | "prune" | "revoke") => '-',
        _ => '~',
    }
}

fn warnings(lines: &[String]) -> Vec<Block> {
    let notice = Notice { tone: Tone::Warning, title: "Check your input".to_owned(), lines: lines.to_vec(), ..Notice::default() };
    Vec::from_iter((!lines.is_empty()).then_some(Block::Notice(notice)))
}

async fn run(cx: &Context, action: &Action, change: Change) -> Result<Outcome> {
    let prompt = (action.prompt)(cx).await?;
    if let Some(name) = prompt.confirmation.filter(|name| cx.posted.get(CONFIRMATION).is_none_or(|typed| typed.trim() != name)) {
        return Err(Error::usage(format!("type {name} to confirm")));
    }
    let reply = send(cx, &change, &change.path).await?;
    let value = content(&reply)?;
    let own_id = value["id"].as_str().filter(|_| value["steps"].is_array());
    let operation = reply.header(api::operation::HEADER).or(value["operation"].as_str()).or(own_id);
    let href = match (operation, change.next) {
        // The next page needs the object, which exists only after its image has been built.
        (Some(id), Some(next)) if value["building"] == true => cx.href("/operation", &[("id", id), ("next", &next)]),
        (Some(id), None) => cx.href("/operation", &[("id", id)]),
        (_, next) => next.unwrap_or(prompt.back),
    };
    let shown = [warnings(&change.warnings), change.result.map(|describe| describe(&value)).unwrap_or_default()].concat();
    if shown.is_empty() {
        return Ok(Outcome::Open(href));
    }
    if shown.iter().any(|block| matches!(block, Block::Notice(Notice { tone: Tone::Bad, .. }))) {
        return Ok(Outcome::Show(shown));
    }
    let buttons = vec![Button { text: "Continue".to_owned(), href, is_dangerous: false }];
    let done = Block::Notice(Notice { tone: Tone::Good, title: "Done".to_owned(), buttons, ..Notice::default() });
    Ok(Outcome::Show([shown, vec![done]].concat()))
}

/// Returns a response as JSON. A stream becomes the array of its lines, unless one of them reports a failure.
fn content(reply: &Reply) -> Result<Value> {
    if !reply.is_stream() {
        return reply.json();
    }
    let lines: Vec<Value> = reply.lines()?;
    let error = lines.last().and_then(error_in);
    error.map_or(Ok(Value::Array(lines)), Err)
}

fn error_in(line: &Value) -> Option<Error> {
    [line, &line["error"], &line["failed"]].into_iter().find_map(|part| api::json::from_value(part.clone()).ok())
}

fn commands(cx: &Context, change: &Change) -> String {
    let all = [&change.earlier_command, &change.command].into_iter().filter(|words| !words.is_empty());
    Vec::from_iter(all.map(|words| command_line(&cx.project, words))).join(" &&\n")
}

fn command_line(project: &str, words: &[String]) -> String {
    let selection = ["--project", project].into_iter().filter(|_| project != api::project::DEFAULT);
    ["roost"].into_iter().chain(selection).chain(words.iter().map(String::as_str)).map(quote).collect::<Vec<_>>().join(" ")
}

fn quote(word: &str) -> String {
    let is_plain = !word.is_empty() && word.chars().all(|c| c.is_ascii_alphanumeric() || "-_./:=,@%+".contains(c));
    if is_plain { word.to_owned() } else { format!("'{}'", word.replace('\'', r"'\''")) }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn a_preview_has_its_parameter_in_the_query() {
        assert_eq!(dry_run_path("/v1/containers/a?force=true").unwrap(), "/v1/containers/a?force=true&dry_run=true");
        assert!(dry_run_path("/v1/containers/a#").is_err());
    }

    #[test]
    fn a_shell_reads_the_same_words() {
        let words = ["run", "A=b c", "", "it's", "$HOME;*"].map(str::to_owned);
        let read = shlex::split(&command_line("shop", &words)).unwrap();
        assert_eq!(read[..3], ["roost", "--project", "shop"]);
        assert_eq!(read[3..], words);
    }

    #[test]
    fn a_failure_at_the_end_of_a_stream_is_found() {
        let error = Error::failed("no space");
        for line in [json!(error), json!({"step": "failed", "error": error}), json!({"failed": error})] {
            assert_eq!(error_in(&line).as_ref(), Some(&error));
        }
        assert_eq!(error_in(&json!({"step": "working", "message": "unpacking"})), None);
    }
}
