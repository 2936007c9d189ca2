//! The small parts that these screens share.

use crate::screens::status;
use crate::{
    action::{Change, Prompt},
    context::{Context, segment},
};
use api::{Result, resource::RecordView, spec::PublishedPort};
use futures_util::future::BoxFuture;
use web::{Block, Button, Field, Input, Link, Notice, Page, Table, Text, Tone};

/// Turns the result of a function that calls no API into that of a handler.
pub fn ready<'a, T: Send + 'a>(result: Result<T>) -> BoxFuture<'a, Result<T>> {
    Box::pin(std::future::ready(result))
}

/// Returns the API path of the object that the parameter `name` names.
pub fn named(cx: &Context, plural: &str) -> Result<String> {
    Ok(format!("/v1/{plural}/{}", segment(cx.required("name")?)))
}

pub fn link(cx: &Context, path: &str, name: &str) -> Text {
    Text::link(name, cx.href(path, &[("name", name)]))
}

/// Starts the page of the object `name`, below the list with this title and path.
pub fn detail_page(cx: &Context, list: &str, path: &str) -> Page {
    Page { parents: vec![Link::new(list, cx.href(path, &[]))], ..Page::new(cx.value("name")) }
}

/// Returns links that set the parameter `tab`, from pairs of its value and a title.
pub fn tabs(cx: &Context, all: &[[&str; 2]]) -> Vec<Link> {
    let tab = |&[value, title]: &[&str; 2]| Link {
        is_current: cx.value("tab") == value,
        ..Link::new(title, cx.href(&cx.path, &[("tab", value)]))
    };
    all.iter().map(tab).collect()
}

/// Returns the filter that keeps the tab during a search.
pub fn tab_field(cx: &Context) -> Field {
    Field::new("tab", "", Input::Hidden).value(cx.value("tab"))
}

pub fn relabel(button: Option<Button>, text: &str) -> Option<Button> {
    button.map(|button| Button { text: text.to_owned(), ..button })
}

pub fn empty(title: &str, line: &str, button: Option<Button>) -> Notice {
    Notice { title: title.to_owned(), lines: vec![line.to_owned()], buttons: Vec::from_iter(button), ..Notice::default() }
}

/// Returns one page of a table, or the notice if the table has no rows.
pub fn table_or(cx: &Context, table: Table, notice: Notice) -> Vec<Block> {
    vec![if table.rows.is_empty() { Block::Empty(notice) } else { Block::Table(cx.paged(table)) }]
}

pub fn fact(label: &str, value: Text) -> (String, Text) {
    (label.to_owned(), value)
}

pub fn joined(items: Vec<String>) -> Text {
    Text::optional((!items.is_empty()).then(|| items.join(", ")))
}

pub fn ports(publish: &[PublishedPort]) -> Text {
    joined(publish.iter().map(|port| format!("{} → {}", port.host_ports().span(), port.container_ports())).collect())
}

/// Returns the state of the containers of a web server or load balancer.
pub fn service_state(view: &RecordView) -> Text {
    let (tone, state) = status::service(view);
    match view.runs.iter().find_map(|runs| runs.message.as_ref().filter(|_| !runs.diagnosed().is_starting())) {
        Some(message) => Text::Status(if tone == Tone::Good { Tone::Warning } else { tone }, format!("{state}: {message}")),
        None => Text::status(tone, state),
    }
}

/// Returns a prompt without fields. Its title ends with the parameter `name`.
pub fn prompt(cx: &Context, title: &str, explanation: &str, back: &str) -> Prompt {
    let name = cx.value("name");
    Prompt {
        title: format!("{title} {name}").trim_end().to_owned(),
        explanation: explanation.to_owned(),
        back: cx.href(back, &[("name", name)]),
        ..Prompt::default()
    }
}

/// Makes the user type the parameter `name`.
pub fn confirmed(cx: &Context, prompt: Prompt) -> Result<Prompt> {
    Ok(Prompt { confirmation: Some(cx.required("name")?.to_owned()), ..prompt })
}

/// Returns the change that deletes the object `name` and then opens the page `next`.
pub fn deletion(cx: &Context, plural: &str, noun: &str, next: &str) -> Result<Change> {
    let change = Change::new("DELETE", named(cx, plural)?, &[noun, "delete", cx.value("name")]);
    Ok(Change { next: Some(cx.href(next, &[])), ..change })
}

/// Returns the value of a field, unless it is blank.
pub fn given<'a>(cx: &'a Context, key: &str) -> Option<&'a str> {
    Some(cx.value(key).trim()).filter(|value| !value.is_empty())
}

pub fn add_words(command: &mut Vec<String>, words: &[&str]) {
    command.extend(words.iter().map(|word| (*word).to_owned()));
}
