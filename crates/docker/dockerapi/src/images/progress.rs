//! Streams of progress messages. As in Docker, an error before the first message has an HTTP status, and a later one is a message.

use crate::{
    call::Call,
    reply::{self, JSON, Output, Reply},
};
use api::{
    Error, Result,
    image::{ImageProgress, ImageRecord},
};
use axum::{body::Body, response::Response};
use dockermap::image::progress::{failure, messages};
use futures_util::{StreamExt as _, future::BoxFuture, stream};
use serde_json::Value;
use std::sync::{
    Arc,
    atomic::{AtomicBool, Ordering},
};
use wire::client::Lines;

/// The statuses of a layer during and after a pull.
pub const PULLING: Option<[&str; 2]> = Some(["Downloading", "Pull complete"]);

/// The sender of a response's messages. The default one discards them.
#[derive(Clone, Default)]
pub struct Reporter {
    output: Option<Output>,
    has_started: Arc<AtomicBool>,
}

impl Reporter {
    /// Turns any later error into a message.
    pub fn start(&self) {
        self.has_started.store(true, Ordering::Relaxed);
    }

    pub async fn send(&self, message: Value) -> Result<()> {
        self.start();
        let Some(output) = &self.output else { return Ok(()) };
        // Some clients split the stream at CRLF.
        output.send(format!("{message}\r\n")).await
    }

    /// Reports progress, and returns the last line.
    pub async fn follow(&self, mut lines: Lines<ImageProgress>, transfer: Option<[&str; 2]>) -> Result<ImageProgress> {
        loop {
            match lines.next().await.ok_or_else(no_result)?? {
                ImageProgress::Failed { error } => return Err(error),
                last @ (ImageProgress::Done { .. } | ImageProgress::Loaded { .. } | ImageProgress::Pushed { .. }) => {
                    return Ok(last);
                }
                line => {
                    for message in messages(&line, transfer) {
                        self.send(message).await?;
                    }
                }
            }
        }
    }

    /// Like [`Self::follow`], for work that results in one image.
    pub async fn image(&self, lines: Lines<ImageProgress>, transfer: Option<[&str; 2]>) -> Result<ImageRecord> {
        let ImageProgress::Done { image } = self.follow(lines, transfer).await? else { return Err(no_result()) };
        Ok(*image)
    }
}

pub fn no_result() -> Error {
    Error::unreachable("the work on the image ended without a result").hint("repeat the command")
}

/// Answers with the messages that `work` sends.
pub async fn respond(call: Call, work: fn(Call, Reporter) -> BoxFuture<'static, Result<()>>) -> Reply {
    let response = reply::streamed(JSON, move |output| async move {
        let reporter = Reporter { output: Some(output), ..Reporter::default() };
        match work(call, reporter.clone()).await {
            Err(error) if reporter.has_started.load(Ordering::Relaxed) => {
                reporter.send(failure(&error, &reply::message(&error))).await
            }
            outcome => outcome,
        }
    });
    wait_for_start(response?).await
}

/// Waits for the first chunk of a streamed response, and returns the error if that comes first.
pub async fn wait_for_start(response: Response) -> Reply {
    let (parts, body) = response.into_parts();
    let mut chunks = body.into_data_stream().fuse();
    match chunks.next().await {
        Some(Err(error)) => {
            let mut causes = std::iter::successors(std::error::Error::source(&error), |cause| (*cause).source());
            Err(causes.find_map(|cause| cause.downcast_ref::<Error>()).cloned().unwrap_or_else(no_result))
        }
        first => Ok(Response::from_parts(parts, Body::from_stream(stream::iter(first).chain(chunks)))),
    }
}
