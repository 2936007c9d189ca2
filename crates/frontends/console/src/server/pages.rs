//! Whole pages with their frame, and errors.

use crate::{
    context::{Context, append},
    screens,
};
use api::{Error, Kind, Result};
use axum::{
    http::{StatusCode, header},
    response::{Html, IntoResponse as _, Response},
};
use web::{Block, Button, Field, Frame, Input, Link, Notice, Page, Tone, render};

/// The most projects in the navigation. The page of projects lists the others.
const LISTED_PROJECTS: usize = 20;

pub fn nonce() -> String {
    format!("{:032x}", u128::from_le_bytes(base::env::random_bytes()))
}

/// Builds the page of the request's screen.
pub async fn build(cx: &Context) -> Result<Page> {
    let screen = screens::screen(&cx.path).ok_or_else(|| Error::not_found("there is no such page"))?;
    cx.role()?;
    let mut page = (screen.page)(cx).await?;
    if !page.filters.is_empty() {
        // Submitting the filters replaces the whole query.
        for key in ["project", "name", "kind", "id", "tab", "sort"] {
            if !cx.value(key).is_empty() && page.filters.iter().all(|field| field.name != key) {
                page.filters.push(Field::new(key, "", Input::Hidden).value(cx.value(key)));
            }
        }
    }
    Ok(page)
}

pub fn frame(cx: &Context, nonce: &str, page: &Page) -> Frame {
    let role = cx.role().unwrap_or(&cx.whoami.role);
    let link =
        |name: &String| Link { is_current: *name == cx.project, ..Link::new(name, append("/", &[("project", name.as_str())])) };
    let listed = cx.roles.keys().enumerate().filter(|(at, name)| *at < LISTED_PROJECTS || **name == cx.project);
    let others = (cx.roles.len() > LISTED_PROJECTS).then(|| Link::new("More projects", cx.href("/projects", &[])));
    Frame {
        nonce: nonce.to_owned(),
        cluster: cx.whoami.cluster.to_string(),
        caller: cx.whoami.user.as_ref().map_or_else(|| role.to_string(), |user| format!("{user} ({role})")),
        projects: listed.map(|(_, name)| link(name)).chain(others).collect(),
        navigation: screens::navigation(cx, page.parents.first(), screens::NAVIGATION),
        folded: screens::navigation(cx, page.parents.first(), screens::FOLDED),
        search: cx.href("/search", &[]),
        live: (!page.is_static).then(|| format!("/live{}", cx.with(&[("nonce", nonce)]))),
    }
}

pub fn document(cx: &Context, nonce: &str, page: Result<Page>) -> Response {
    let status = page.as_ref().map_or_else(status_of, |_| StatusCode::OK);
    let page = page.unwrap_or_else(|error| Page { is_static: true, ..error_page(cx, &error) });
    let has_terminal =
        page.sections.iter().flat_map(|section| &section.blocks).any(|block| matches!(block, Block::Terminal { .. }));
    let policy = [(header::CONTENT_SECURITY_POLICY, render::policy(nonce, has_terminal))];
    (status, policy, Html(render::document(&frame(cx, nonce, &page), &page))).into_response()
}

pub fn error_page(cx: &Context, error: &Error) -> Page {
    let mut page = Page::new(match error.kind {
        Kind::NotFound => "Not found",
        Kind::NotAllowed => "Not allowed",
        _ => "This page cannot be shown",
    });
    let href = if cx.role().is_ok() { cx.href("/", &[]) } else { "/".to_owned() };
    let buttons = vec![Button { text: "Go to the overview".to_owned(), href, is_dangerous: false }];
    page.add("", vec![Block::Notice(Notice { buttons, ..notice(error) })]);
    page
}

pub fn notice(error: &Error) -> Notice {
    let lines = error.details.iter().chain(&error.hint).cloned().collect();
    Notice { tone: Tone::Bad, title: error.message.clone(), lines, ..Notice::default() }
}

pub fn plain_error(error: &Error) -> Response {
    (status_of(error), error.hint.as_ref().map_or_else(|| error.to_string(), |hint| format!("{error}; {hint}"))).into_response()
}

fn status_of(error: &Error) -> StatusCode {
    StatusCode::from_u16(error.kind.http_status()).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR)
}
