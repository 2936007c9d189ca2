//! Parts of pages and forms that screens of any subject use.

use api::{Error, Result, Timestamp};
use futures_util::future::BoxFuture;
use std::str::FromStr;
use web::{Block, Button, Field, Input, Link, Notice, Page, Table, Text, Tone};

use crate::action::{Action, Change, Prompt};
use crate::context::Context;

/// Returns the result of a handler that does not call the API.
pub fn ready<T: Send + 'static>(result: Result<T>) -> BoxFuture<'static, Result<T>> {
    Box::pin(std::future::ready(result))
}

pub fn prompt(title: String, explanation: &str, back: String) -> Prompt {
    Prompt { title, explanation: explanation.to_owned(), back, ..Prompt::default() }
}

pub fn line(name: &str, label: &str) -> Field {
    Field::new(name, label, Input::Line)
}

/// Returns a filter that offers `words`, or all of them together.
pub fn choice(cx: &Context, name: &str, label: &str, words: Vec<&str>) -> Field {
    let mut options = vec![(String::new(), "all".to_owned())];
    options.extend(words.into_iter().map(|word| (word.to_owned(), word.replace('_', " "))));
    Field::new(name, label, Input::Choice(options)).value(cx.value(name))
}

/// Returns the value of a field unless it is empty, and adds it to the command as the flag of the same name.
pub fn option<'a>(cx: &'a Context, change: &mut Change, key: &str) -> Option<&'a str> {
    let value = Some(cx.value(key).trim()).filter(|value| !value.is_empty())?;
    change.command.extend([format!("--{key}"), value.to_owned()]);
    Some(value)
}

/// Parses a field, unless it is empty.
pub fn optional<T: FromStr>(cx: &Context, key: &str, example: &str) -> Result<Option<T>> {
    let text = Some(cx.value(key).trim()).filter(|text| !text.is_empty());
    text.map(str::parse)
        .transpose()
        .map_err(|_| Error::usage(format!("the value of {key} is not valid: write one such as {example}")))
}

/// Adds a flag for each of these fields. An empty field gets the value `absent`, or no flag.
pub fn add_flags(cx: &Context, change: &mut Change, keys: &[&str], absent: Option<&str>) {
    for key in keys {
        if let Some(value) = Some(cx.value(key).trim()).filter(|value| !value.is_empty()).or(absent) {
            change.command.extend([format!("--{key}"), value.to_owned()]);
        }
    }
}

pub fn or_empty(value: Option<impl ToString>) -> String {
    value.map(|value| value.to_string()).unwrap_or_default()
}

/// Returns a query string with those of the page's parameters among `keys` that are set.
pub fn forwarded(cx: &Context, keys: &[&str]) -> String {
    let set = keys.iter().filter(|key| !cx.value(key).is_empty());
    set.map(|key| format!("{key}={}", api::path::segment(cx.value(key)))).collect::<Vec<_>>().join("&")
}

/// Returns the buttons of the actions that the user may use.
pub fn buttons(cx: &Context, actions: &[&Action], query: &[(&str, &str)]) -> Vec<Button> {
    actions.iter().filter_map(|action| action.button(cx, query)).collect()
}

pub fn link_button(text: &str, href: String) -> Button {
    Button { text: text.to_owned(), href, is_dangerous: false }
}

/// Returns an empty page below the list at `path`.
pub fn detail_page(cx: &Context, title: &str, list: &str, path: &str) -> Page {
    Page { parents: vec![Link::new(list, cx.href(path, &[]))], ..Page::new(title) }
}

/// Returns the tabs of a named object: its overview, and the one that the parameter `tab` selects.
pub fn tabs(cx: &Context, tab: &str, title: &str) -> Vec<Link> {
    let (name, is_current) = (("name", cx.value("name")), cx.value("tab") == tab);
    vec![
        Link { is_current: !is_current, ..Link::new("Overview", cx.href(&cx.path, &[name])) },
        Link { is_current, ..Link::new(title, cx.href(&cx.path, &[name, ("tab", tab)])) },
    ]
}

pub fn named_link(cx: &Context, path: &str, name: &str) -> Text {
    Text::link(name, cx.href(path, &[("name", name)]))
}

pub fn server_link(cx: &Context, server: Option<&api::Name>) -> Text {
    server.map_or_else(|| joined(&[]), |server| named_link(cx, "/server", server.as_str()))
}

pub fn joined(words: &[String]) -> Text {
    Text::optional((!words.is_empty()).then(|| words.join(", ")))
}

/// Returns a time in UTC, to the second.
pub fn utc(at: Timestamp) -> String {
    at.to_string().replace('T', " ").chars().take(19).chain(" UTC".chars()).collect()
}

pub fn time(at: Timestamp) -> Text {
    Text::Plain(utc(at))
}

pub fn facts(all: Vec<(&str, Text)>) -> Block {
    Block::Facts(all.into_iter().map(|(label, text)| (label.to_owned(), text)).collect())
}

pub fn note(title: &str, text: &str) -> Notice {
    Notice { title: title.to_owned(), lines: vec![text.to_owned()], ..Notice::default() }
}

pub fn notice(tone: Tone, title: &str, lines: Vec<String>) -> Block {
    Block::Notice(Notice { tone, title: title.to_owned(), lines, ..Notice::default() })
}

/// Shows an error with its hint and its details, which may be log lines.
pub fn failure(title: &str, error: &Error) -> Notice {
    let mut notice = Notice { tone: Tone::Bad, code: error.details.join("\n"), ..note(title, &error.message) };
    notice.lines.extend(error.hint.clone());
    notice
}

/// Returns the table, or `empty` if it has no rows although nothing was searched for.
pub fn table_or(cx: &Context, table: Table, empty: Notice) -> Vec<Block> {
    vec![match (table.rows.is_empty() && table.pages.is_empty(), cx.value("q")) {
        (false, _) => Block::Table(table),
        (true, "") => Block::Empty(empty),
        (true, _) => Block::Empty(note("Nothing matches", "Search for a shorter text.")),
    }]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_failure_keeps_its_hint_and_log_lines() {
        let notice = failure("Failed", &Error::failed("web/1 exited").detail("one").detail("two").hint("fix it"));
        assert_eq!(notice.lines, ["web/1 exited", "fix it"]);
        assert_eq!(notice.code, "one\ntwo");
    }

    #[test]
    fn times_name_their_zone() {
        assert!(matches!(time(Timestamp(61_500)), Text::Plain(text) if text == "1970-01-01 00:01:01 UTC"));
    }
}
