//! Operations, events, projects, users, tokens, the audit log, objects of any kind, and search.

mod audit;
mod events;
pub mod links;
mod objects;
mod operations;
mod projects;
mod tokens;
mod users;

pub use projects::table as project_table;

use web::Link;

use crate::action::{Action, Screen};
use crate::context::Context;

/// The number of rows on one page.
const ROWS: usize = 50;

pub static SCREENS: &[Screen] = &[
    Screen { path: "/operations", page: |cx| Box::pin(operations::list(cx)) },
    Screen { path: "/operation", page: |cx| Box::pin(operations::show(cx)) },
    Screen { path: "/events", page: |cx| Box::pin(events::list(cx)) },
    Screen { path: "/users", page: |cx| Box::pin(users::list(cx)) },
    Screen { path: "/projects", page: |cx| Box::pin(projects::list(cx)) },
    Screen { path: "/project", page: |cx| Box::pin(projects::show(cx)) },
    Screen { path: "/tokens", page: |cx| Box::pin(tokens::list(cx)) },
    Screen { path: "/audit", page: |cx| Box::pin(audit::show(cx)) },
    Screen { path: "/objects", page: |cx| Box::pin(objects::list(cx)) },
    Screen { path: "/object", page: |cx| Box::pin(objects::show(cx)) },
    Screen { path: "/search", page: |cx| Box::pin(objects::search(cx)) },
];

pub static ACTIONS: &[&Action] = &[
    &operations::CANCEL,
    &users::ADD,
    &users::GRANT,
    &users::REVOKE,
    &users::DELETE,
    &projects::ADD,
    &projects::QUOTA,
    &projects::DELETE,
    &tokens::ADD,
    &tokens::REVOKE,
];

/// Returns the number of rows on the pages before this one.
fn skipped_rows(cx: &Context) -> usize {
    usize::from(cx.value("page").parse::<u16>().unwrap_or(1).saturating_sub(1)) * ROWS
}

/// Returns the links to the neighbouring pages of a list whose length is unknown.
fn page_links(cx: &Context, has_more: bool) -> Vec<Link> {
    let page = skipped_rows(cx) / ROWS + 1;
    let link = |text: &str, page: usize| Link::new(text, cx.with(&[("page", page.to_string().as_str())]));
    (page > 1).then(|| link("Previous", page - 1)).into_iter().chain(has_more.then(|| link("Next", page + 1))).collect()
}
