//! The stream of server-sent events that keeps an open page up to date.

use super::{pages, session};
use crate::{
    context::{Connection, Context, Parameters},
    screens,
};
use api::{Error, Kind, Result, cluster::managers::STALE_HEADER};
use axum::{
    body::Body,
    response::{IntoResponse as _, Response},
};
use futures_util::stream;
use std::{convert::Infallible, time::Duration};
use tokio::time::{sleep, timeout};

const MIN_PAUSE: Duration = Duration::from_millis(500);
const MAX_PAUSE: Duration = Duration::from_secs(5);
/// The pause as a multiple of the time that rendering takes, so that eight pages use a fifth of a core.
const PAUSE_FACTOR: u32 = 40;
const RENDER_TIMEOUT: Duration = Duration::from_secs(20);

struct Live {
    connection: Connection,
    path: &'static str,
    query: Parameters,
    nonce: String,
    context: Option<Context>,
    /// The regions as the browser has them.
    regions: Vec<String>,
    /// The last named event.
    status: String,
    /// How long the last two renderings took.
    costs: [Duration; 2],
}

pub fn stream(connection: Connection, path: &str, query: Parameters, nonce: String) -> Result<Response> {
    let path = screens::screen(path).ok_or_else(|| Error::not_found("there is no such page"))?.path;
    let live = Live {
        connection,
        path,
        query,
        nonce,
        context: None,
        regions: Vec::new(),
        status: String::new(),
        costs: [Duration::ZERO; 2],
    };
    let events = stream::unfold(Some(live), |live| async move {
        let mut live = live?;
        let events = live.next_events().await;
        let next = events.is_some().then_some(live);
        Some((Ok::<_, Infallible>(events.unwrap_or_else(|| event("signed-out", "the session has ended"))), next))
    });
    Ok(([("content-type", "text/event-stream"), ("x-accel-buffering", "no")], Body::from_stream(events)).into_response())
}

impl Live {
    /// Waits for the next rendering, and returns its events, or `None` when the session has ended.
    async fn next_events(&mut self) -> Option<String> {
        if !self.status.is_empty() {
            // One slow rendering, such as that during an election, does not delay the next.
            sleep((self.costs[0].min(self.costs[1]) * PAUSE_FACTOR).clamp(MIN_PAUSE, MAX_PAUSE)).await;
        }
        // The comment keeps proxies from closing a quiet stream.
        let (begun, mut events) = (base::env::timer(), ":\n\n".to_owned());
        let status = match timeout(RENDER_TIMEOUT, self.render(&mut events)).await {
            Ok(Ok(status)) => status?,
            Ok(Err(error)) => event("stale", &error.message),
            Err(_) => event("stale", "the manager does not answer"),
        };
        self.costs = [self.costs[1], begun.elapsed()];
        if status != self.status {
            events.push_str(&status);
            self.status = status;
        }
        Some(events)
    }

    /// Appends the regions that have changed, and returns the named event for the page's status.
    async fn render(&mut self, events: &mut String) -> Result<Option<String>> {
        let Some(reply) = session::find(&self.connection).await? else { return Ok(None) };
        let session = reply.json()?;
        let cx = match self.context.take() {
            Some(mut cx) => {
                cx.refresh(session);
                cx
            }
            None => Context::new(self.connection.clone(), session, self.path, self.query.clone()),
        };
        let cx = &*self.context.insert(cx);
        let page = match pages::build(cx).await {
            Err(error) if matches!(error.kind, Kind::NotFound | Kind::NotAllowed) => pages::error_page(cx, &error),
            other => other?,
        };
        let regions = web::render::regions(&pages::frame(cx, &self.nonce, &page), &page);
        for (index, region) in regions.iter().enumerate() {
            if self.regions.get(index) != Some(region) {
                events.push_str(&event("", region));
            }
        }
        self.regions = regions;
        Ok(Some(match reply.header(STALE_HEADER) {
            Some(_) => event("stale", "no manager leads, so this page may be out of date"),
            None => event("fresh", "live"),
        }))
    }
}

fn event(name: &str, data: &str) -> String {
    let head = if name.is_empty() { String::new() } else { format!("event: {name}\n") };
    format!("{head}data: {}\n\n", data.replace(['\r', '\n'], "\ndata: "))
}
