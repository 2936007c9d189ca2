//! `log`: a container's output as plain text.

use crate::Call;
use api::{
    Name, Timestamp,
    stream::{LogLine, LogQuery},
};
use axum::{
    body::Body,
    http::header::CONTENT_TYPE,
    response::{IntoResponse as _, Response},
};
use futures_util::{FutureExt as _, stream};
use kubeobject::failure::{Failure, Result};
use service::{
    kubernetes::manifests::failure,
    workloads::instances::{Instance, Log},
};

pub(super) async fn serve(call: &Call, instance: &Instance, container: Name) -> Result<Response> {
    let query = LogQuery {
        follow: call.flag("follow"),
        since: since(call)?,
        tail: number(call, "tailLines", 0)?,
        container: Some(container.clone()),
        previous: call.flag("previous"),
        ..LogQuery::default()
    };
    let only_stderr = match call.parameter("stream") {
        None | Some("All") => None,
        Some(name @ ("Stdout" | "Stderr")) if query.tail.is_none() => Some(name == "Stderr"),
        Some(_) => return Err(Failure::bad_request("stream must be All, or without tailLines Stdout or Stderr")),
    };
    let remaining = number(call, "limitBytes", 1)?.unwrap_or(usize::MAX);
    let format = Format { timestamps: call.flag("timestamps"), only_stderr, remaining, is_within_line: false };
    let log = instance.log(&call.actor, query).await.map_err(|error| {
        if error.kind != api::Kind::NotFound || !call.flag("previous") {
            return failure(error);
        }
        let pod = call.target.name.as_deref().unwrap_or_default();
        Failure::bad_request(format!("previous terminated container \"{container}\" in pod {pod:?} not found"))
    })?;
    let body = Body::from_stream(stream::try_unfold(Text { log, format }, Text::next_chunk));
    Ok(([(CONTENT_TYPE, "text/plain")], body).into_response())
}

fn number(call: &Call, key: &str, minimum: usize) -> Result<Option<usize>> {
    let Some(text) = call.parameter(key) else { return Ok(None) };
    match text.parse::<usize>() {
        Ok(number) if number >= minimum => Ok(Some(number)),
        _ => Err(Failure::bad_request(format!("{key} must be a whole number of at least {minimum}"))),
    }
}

fn since(call: &Call) -> Result<Option<Timestamp>> {
    match (number(call, "sinceSeconds", 1)?, call.parameter("sinceTime")) {
        (None, None) => Ok(None),
        (Some(seconds), None) => {
            Ok(Some(Timestamp(base::env::now_millis().saturating_sub((seconds as u64).saturating_mul(1000)))))
        }
        (None, Some(time)) => {
            Timestamp::parse(time).map(Some).ok_or_else(|| Failure::bad_request("sinceTime must be an RFC 3339 time"))
        }
        (Some(_), Some(_)) => Err(Failure::bad_request("at most one of sinceTime and sinceSeconds may be specified")),
    }
}

/// The size from which no further lines are added to a chunk of the response, in bytes.
const CHUNK_BYTES: usize = 32 * 1024;

/// The state of a response's body.
struct Text {
    log: Log,
    format: Format,
}

impl Text {
    /// Waits for a line, and returns it with those that have already arrived.
    async fn next_chunk(mut self) -> api::Result<Option<(Vec<u8>, Self)>> {
        let mut chunk = Vec::new();
        while self.format.remaining > 0 && chunk.len() < CHUNK_BYTES {
            let next = if chunk.is_empty() { self.log.next_line().await } else { self.log.next_line().now_or_never().flatten() };
            let Some(line) = next else { break };
            self.format.append(&line?, &mut chunk);
        }
        Ok(if chunk.is_empty() { None } else { Some((chunk, self)) })
    }
}

struct Format {
    timestamps: bool,
    /// Selects standard error if true, and standard output if false.
    only_stderr: Option<bool>,
    /// The number of bytes that may still be sent.
    remaining: usize,
    is_within_line: bool,
}

impl Format {
    fn append(&mut self, line: &LogLine, text: &mut Vec<u8>) {
        if self.only_stderr == Some(!line.stderr) {
            return;
        }
        let start = text.len();
        if self.timestamps && !self.is_within_line {
            // Kubernetes always prints nanoseconds.
            text.extend(line.at.to_string().replace('Z', "000000Z ").as_bytes());
        }
        text.extend(line.message.as_bytes());
        if !line.partial {
            text.push(b'\n');
        }
        self.is_within_line = line.partial;
        text.truncate(start.saturating_add(self.remaining));
        self.remaining -= text.len() - start;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn render(timestamps: bool, only_stderr: Option<bool>, remaining: usize) -> String {
        let (mut format, mut text) = (Format { timestamps, only_stderr, remaining, is_within_line: false }, Vec::new());
        for (message, partial, stderr) in [("a", true, false), ("b", false, false), ("cd", false, true)] {
            format.append(&LogLine { at: Timestamp(1500), stderr, message: message.to_owned(), partial }, &mut text);
        }
        String::from_utf8(text).unwrap()
    }

    #[test]
    fn lines_are_joined_filtered_and_limited() {
        assert_eq!(render(true, Some(false), usize::MAX), "1970-01-01T00:00:01.500000000Z ab\n");
        assert_eq!(render(false, Some(true), usize::MAX), "cd\n");
        assert_eq!(render(false, None, 4), "ab\nc");
    }
}
