//! The answer to a form whose action builds images first: server-sent events with the build's output, and then the outcome.

use super::{live::event, pages};
use crate::{action::Outcome, screens::BuildLog};
use api::Result;
use axum::{
    body::Body,
    response::{IntoResponse as _, Response},
};
use futures_util::{future::BoxFuture, stream};
use std::{convert::Infallible, time::Duration};
use web::{Block, Notice, Tone, render};

const INTERVAL: Duration = Duration::from_millis(500);

struct Progress {
    work: BoxFuture<'static, Result<Outcome>>,
    log: BuildLog,
    nonce: String,
    command: String,
    /// The build output that was last sent to the browser.
    shown: Option<String>,
}

/// Does the work while the browser reads the response.
pub fn stream(work: BoxFuture<'static, Result<Outcome>>, log: BuildLog, nonce: &str, command: String) -> Response {
    let progress = Progress { work, log, nonce: nonce.to_owned(), command, shown: None };
    let events = stream::unfold(Some(progress), |progress| async move {
        let mut progress = progress?;
        let finished = tokio::time::timeout(INTERVAL, &mut progress.work).await;
        let (text, next) = match finished {
            Ok(outcome) => (progress.last_event(outcome), None),
            Err(_) => (progress.update(), Some(progress)),
        };
        Some((Ok::<_, Infallible>(text), next))
    });
    ([("content-type", "text/event-stream"), ("x-accel-buffering", "no")], Body::from_stream(events)).into_response()
}

impl Progress {
    fn update(&mut self) -> String {
        let code = self.log.text();
        if self.shown.as_ref() == Some(&code) {
            // The comment keeps proxies from closing a quiet stream.
            return ":\n\n".to_owned();
        }
        self.shown = Some(code.clone());
        let lines = vec!["This can take a few minutes. Keep this page open, because your change is made afterwards.".to_owned()];
        let title = "Building an image".to_owned();
        self.show(&[Block::Notice(Notice { tone: Tone::Busy, title, lines, code, ..Notice::default() })])
    }

    fn last_event(&self, outcome: Result<Outcome>) -> String {
        match outcome {
            Ok(Outcome::Open(url)) => event("redirect", &url),
            Ok(Outcome::Show(blocks)) => self.show(&blocks),
            Err(error) => self.show(&[Block::Notice(Notice { code: self.log.text(), ..pages::notice(&error) })]),
        }
    }

    fn show(&self, blocks: &[Block]) -> String {
        event("", &render::answer(&self.nonce, &self.command, Some(blocks)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    async fn events(outcome: Result<Outcome>) -> String {
        let log = BuildLog::default();
        let written = log.clone();
        let work = Box::pin(async move {
            written.add("unpacking <b>nginx");
            tokio::time::sleep(INTERVAL * 5).await;
            outcome
        });
        let body = stream(work, log, "n", String::new()).into_body();
        String::from_utf8(axum::body::to_bytes(body, 1 << 20).await.unwrap().to_vec()).unwrap()
    }

    #[tokio::test(start_paused = true)]
    async fn output_is_sent_once_as_text_and_the_outcome_follows() {
        let done = events(Ok(Outcome::Open("/sites".to_owned()))).await;
        assert_eq!(done.matches("unpacking").count(), 1, "{done}");
        assert!(!done.contains("<b>") && done.ends_with("event: redirect\ndata: /sites\n\n"), "{done}");
        let failed = events(Err(api::Error::failed("no space"))).await;
        assert!(failed.split_once("no space").unwrap().1.contains("unpacking"), "{failed}");
    }
}
