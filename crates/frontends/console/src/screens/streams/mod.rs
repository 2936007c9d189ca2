//! The log viewer and the terminal, and the streams that their scripts open.

mod logs;
mod terminal;

pub use logs::recent as recent_logs;

use crate::{
    action::{Action, Screen},
    context::Context,
};
use api::{Error, Kind, Result, path};
use axum::{extract::Request, response::Response};
use serde_json::Value;
use std::time::Duration;
use web::{Field, Input, Link, Page};
use wire::client::Client;

/// How often an idle stream sends something. Proxies commonly close a connection after 60 idle seconds.
const PING_INTERVAL: Duration = Duration::from_secs(20);

pub static SCREENS: &[Screen] = &[
    Screen { path: "/logs", page: |cx| Box::pin(logs::page(cx)) },
    Screen { path: "/terminal", page: |cx| Box::pin(terminal::page(cx)) },
];
pub static ACTIONS: &[&Action] = &[];

/// Answers a request for a path under `/stream/`.
pub async fn serve(cx: Context, request: Request) -> Result<Response> {
    let (mut parts, _) = request.into_parts();
    match parts.uri.path() {
        logs::STREAM => logs::follow(&cx).await,
        logs::DOWNLOAD => logs::download(&cx).await,
        terminal::SOCKET => terminal::accept(&cx, &mut parts),
        _ => Err(Error::not_found("the console has no such stream")),
    }
}

/// What the parameter `name` refers to.
struct Subject {
    is_job: bool,
    /// The API's view, or null for a removed job or instance, whose logs may still be kept.
    view: Value,
}

impl Subject {
    /// Looks the name up. As on the command line, a standalone container takes precedence over a job.
    async fn find(cx: &Context) -> Result<Self> {
        let name = cx.required("name")?;
        let container = view(cx, &format!("{}/{}", path::CONTAINERS, path::segment(name))).await?;
        if name.contains('/') || !container.is_null() && container["job"].is_null() {
            return Ok(Self { is_job: false, view: container });
        }
        Ok(Self { is_job: true, view: view(cx, &format!("{}/{}?brief=true", path::JOBS, path::segment(name))).await? })
    }

    /// Returns a page with a link to the subject, and with a choice of containers if its pods have several.
    fn page(&self, cx: &Context, title: &str) -> Page {
        let name = cx.value("name");
        let mut page = Page { is_static: true, ..Page::new(format!("{title} of {name}")) };
        if !self.view.is_null() {
            page.parents.push(Link::new(name, cx.href(if self.is_job { "/job" } else { "/container" }, &[("name", name)])));
        }
        let containers = self.view["template"]["containers"].as_array().into_iter().flatten();
        let choices: Vec<_> = containers.filter_map(|one| one["name"].as_str()).map(|name| (name.into(), name.into())).collect();
        if choices.len() > 1 {
            page.filters.push(Field::new("container", "Container", Input::Choice(choices)).value(cx.value("container")));
        }
        page
    }
}

async fn view(cx: &Context, path: &str) -> Result<Value> {
    match cx.get::<Value>(path).await {
        Err(error) if matches!(error.kind, Kind::NotFound | Kind::Usage) => Ok(Value::Null),
        other => other,
    }
}

fn optional<'a>(cx: &'a Context, key: &str) -> Option<&'a str> {
    Some(cx.value(key)).filter(|value| !value.is_empty())
}

/// Waits until the API refuses the session's token, so that a stream does not outlast its sign-in. Each request also counts as use
/// of the session, which would otherwise expire while the user types in a terminal.
async fn signed_out(client: Client) -> Error {
    loop {
        tokio::time::sleep(PING_INTERVAL).await;
        if client.get::<Value>(path::WHOAMI).await.is_err_and(|error| error.kind == Kind::NotAllowed) {
            return Error::not_allowed("you are signed out");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::atomic::{AtomicU32, Ordering};

    #[tokio::test(start_paused = true)]
    async fn an_open_stream_keeps_using_its_session() {
        static USES: AtomicU32 = AtomicU32::new(0);
        let api = axum::Router::new().fallback(|| async { axum::Json(USES.fetch_add(1, Ordering::SeqCst)) });
        let waiting = signed_out(Client::in_process(api, "secret", None));
        assert!(tokio::time::timeout(PING_INTERVAL * 4, waiting).await.is_err());
        assert!(USES.load(Ordering::SeqCst) >= 3);
    }
}
