//! Turns pages into HTML documents, and into the fragments that update them.

use askama::Template;

use crate::assets::url;
use crate::escape::{href, visible};
use crate::icons::icon;
use crate::page::{Block, Frame, Page, Section};
use crate::parts::{BadgeHtml, BlocksHtml, ButtonsHtml, FieldsHtml, LinkHtml};
use crate::table::Button;

/// The number of sections that are updated separately. Further ones share a region.
const SEPARATE_SECTIONS: usize = 6;
/// The number of a page's buttons beside its menu. A single further button takes the place of the menu.
const SHOWN_BUTTONS: usize = 3;

#[derive(Template)]
#[template(path = "document.html")]
struct Document<'a> {
    frame: &'a Frame,
    page: &'a Page,
    regions: Vec<String>,
}

#[derive(Template)]
#[template(path = "heading.html")]
struct Heading<'a> {
    page: &'a Page,
    shown: &'a [Button],
    more: &'a [Button],
}

#[derive(Template)]
#[template(path = "sections.html")]
struct Sections<'a> {
    sections: &'a [Section],
    nonce: &'a str,
}

#[derive(Template)]
#[template(path = "answer.html")]
struct Answer<'a> {
    nonce: &'a str,
    command: &'a str,
    blocks: Option<&'a [Block]>,
}

#[derive(Template)]
#[template(path = "sign_in.html")]
struct SignIn<'a> {
    nonce: &'a str,
    has_sso: bool,
}

pub fn document(frame: &Frame, page: &Page) -> String {
    finish(Document { frame, page, regions: contents(frame, page) }.render())
}

/// Returns the same number of fragments for every page. Each names the element that it updates, and has no carriage return.
pub fn regions(frame: &Frame, page: &Page) -> Vec<String> {
    let address =
        |(index, html)| format!(r##"<hx-partial hx-target="#region-{index}" hx-swap="innerMorph">{html}</hx-partial>"##);
    contents(frame, page).into_iter().enumerate().map(address).collect()
}

/// Returns the response to a posted form. Without blocks, the form keeps the result that it shows.
pub fn answer(nonce: &str, command: &str, blocks: Option<&[Block]>) -> String {
    finish(Answer { nonce, command, blocks }.render())
}

pub fn sign_in(nonce: &str, has_sso: bool) -> String {
    finish(SignIn { nonce, has_sso }.render())
}

/// Returns the Content Security Policy. Only the terminal needs style attributes.
pub fn policy(nonce: &str, has_terminal: bool) -> String {
    let attributes = if has_terminal { "unsafe-inline" } else { "none" };
    format!(
        "default-src 'none'; script-src 'self' 'nonce-{nonce}'; style-src-elem 'self' 'nonce-{nonce}'; \
         style-src-attr '{attributes}'; img-src 'self' data:; connect-src 'self'; form-action 'self'; \
         frame-ancestors 'none'; base-uri 'none'; require-trusted-types-for 'script'; trusted-types htmx"
    )
}

fn contents(frame: &Frame, page: &Page) -> Vec<String> {
    let count = page.buttons.len();
    let (shown, more) = page.buttons.split_at(if count > SHOWN_BUTTONS + 1 { SHOWN_BUTTONS } else { count });
    let mut contents = vec![finish(Heading { page, shown, more }.render())];
    for start in 0..=SEPARATE_SECTIONS {
        let end = if start < SEPARATE_SECTIONS { start + 1 } else { page.sections.len() };
        let sections = page.sections.get(start..end).unwrap_or_default();
        contents.push(finish(Sections { sections, nonce: &frame.nonce }.render()));
    }
    contents
}

fn finish(html: askama::Result<String>) -> String {
    html.map_or_else(|_| "This page could not be rendered.".to_owned(), |html| visible(&html))
}
