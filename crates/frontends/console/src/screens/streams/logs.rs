//! The log viewer. Its stream has one JSON array of [`Entry`] values on each line, and an empty array when it is idle.

use super::{PING_INTERVAL, Subject, optional, signed_out};
use crate::context::Context;
use crate::screens::{parts::utc, workload_parts::shorten};
use api::{
    Error, InstanceId, Name, Result, Span, Timestamp, path,
    stream::{
        LogLine,
        job_logs::{JobLogEntry, JobLogQuery},
    },
};
use axum::{
    body::Body,
    response::{IntoResponse as _, Response},
};
use futures_util::{
    StreamExt as _,
    stream::{self, BoxStream},
};
use serde::Serialize;
use std::future::ready;
use web::{Block, Field, Input, Page, styled, visible};

pub const STREAM: &str = "/stream/logs";
pub const DOWNLOAD: &str = "/stream/download";
/// The number of stored lines that a page starts with, divided among the replicas. The script keeps as many.
const TAIL_LINES: u64 = 2000;
/// The most entries in one batch. It bounds the memory of a stream.
const BATCH_ENTRIES: usize = 256;
/// The most characters of a line that a page shows, because browsers lay out long lines slowly.
const MAX_LINE_CHARS: usize = 8192;
/// The number of lines on an application's page, and how long an open page reuses them.
const RECENT_LINES: usize = 15;
const RECENT_REUSE: Span = Span::seconds(3);

type Entries = BoxStream<'static, Entry>;

#[derive(Serialize)]
#[serde(tag = "kind", rename_all = "snake_case")]
enum Entry {
    /// A line. Only those of a job have a name and an instance.
    Line {
        at: u64,
        name: String,
        instance: Option<InstanceId>,
        stderr: bool,
        text: String,
        /// If the line has colours: its parts, each as style classes and a text.
        #[serde(skip_serializing_if = "Vec::is_empty")]
        parts: Vec<(String, String)>,
    },
    /// A part of the log cannot be read.
    Warning { text: String },
    /// The stream has broken off.
    Failure { text: String },
    /// The log is complete, unless a failure came first.
    End,
}

impl Entry {
    fn line(name: String, instance: Option<InstanceId>, line: LogLine) -> Self {
        Self::Line { at: line.at.0, name, instance, stderr: line.stderr, text: line.message, parts: Vec::new() }
    }

    fn of_job(entry: Result<JobLogEntry>) -> Option<Self> {
        match entry {
            Ok(JobLogEntry::Output(output)) => Some(Self::line(output.name, Some(output.instance), output.line)),
            Ok(JobLogEntry::Missing(missing)) => Some(Self::Warning { text: missing.message }),
            Ok(_) => None,
            Err(error) => Some(Self::Failure { text: error.message }),
        }
    }

    fn for_page(mut self) -> Self {
        let (text, parts) = match &mut self {
            Self::Line { text, parts, .. } => (text, Some(parts)),
            Self::Warning { text } | Self::Failure { text } => (text, None),
            Self::End => return self,
        };
        if let Some((end, _)) = text.char_indices().nth(MAX_LINE_CHARS) {
            text.replace_range(end.., "… (the download has the whole line)");
        }
        match parts.filter(|_| text.contains('\x1b')) {
            Some(parts) => {
                parts.extend(styled(text).into_iter().map(|(classes, part)| (classes, visible(&part))));
                *text = parts.iter().map(|part| part.1.as_str()).collect();
            }
            None => *text = visible(text),
        }
        self
    }

    fn for_file(self) -> std::io::Result<String> {
        match self {
            Self::Line { at, name, text, .. } if name.is_empty() => Ok(format!("{} {}\n", Timestamp(at), visible(&text))),
            Self::Line { at, name, text, .. } => Ok(format!("{} {name} {}\n", Timestamp(at), visible(&text))),
            Self::Warning { text } => Ok(format!("warning: {}\n", visible(&text))),
            Self::Failure { text } => Err(std::io::Error::other(text)),
            Self::End => Ok(String::new()),
        }
    }
}

pub async fn page(cx: &Context) -> Result<Page> {
    if !cx.may("GET /v1/logs/x") {
        return Err(Error::not_allowed("your role may not read logs"));
    }
    let mut page = Subject::find(cx).await?.page(cx, "Logs");
    let filters = [("q", "Search the whole log"), ("since", "Since (15m, or a time)"), ("until", "Until")];
    page.filters.extend(filters.map(|(key, label)| Field::new(key, label, Input::Line).value(cx.value(key))));
    let query = ["name", "container", "q", "since", "until"].map(|key| (key, cx.value(key)));
    page.add("", vec![Block::Logs { stream: cx.href(STREAM, &query), download: cx.href(DOWNLOAD, &query) }]);
    Ok(page)
}

/// Returns the last lines of some jobs together.
pub async fn recent(cx: &Context, jobs: &[Name]) -> Block {
    let query = JobLogQuery { follow: false, since: None, tail: Some(RECENT_LINES), grep: None, container: None, server: None };
    let entries = match cx.get_part(&query.path(jobs), RECENT_REUSE).await.and_then(|reply| reply.lines::<JobLogEntry>()) {
        Ok(entries) => entries,
        Err(error) => return Block::Paragraph(format!("The logs cannot be shown: {}.", error.message)),
    };
    let mut lines = Vec::from_iter(entries.into_iter().filter_map(|entry| match Entry::of_job(Ok(entry))? {
        Entry::Line { at, name, text, .. } => Some((format!("{} {name}", utc(Timestamp(at))), shorten(&text))),
        Entry::Warning { text } => Some(("warning".to_owned(), text)),
        _ => None,
    }));
    lines.drain(..lines.len().saturating_sub(RECENT_LINES));
    if lines.is_empty() { Block::Paragraph("Nothing has been logged yet.".to_owned()) } else { Block::LogLines(lines) }
}

/// Streams the last lines and then new ones. With `resume`, it starts with all lines from that time instead.
pub async fn follow(cx: &Context) -> Result<Response> {
    let entries = open(cx, true).await?;
    let body = Body::from_stream(batches(entries).take_until(signed_out(cx.client())));
    Ok(([("content-type", "application/x-ndjson"), ("x-accel-buffering", "no")], body).into_response())
}

/// Sends all stored lines that match the filters, as a text file.
pub async fn download(cx: &Context) -> Result<Response> {
    let body = Body::from_stream(open(cx, false).await?.map(Entry::for_file));
    let file = cx.value("name").replace(|c: char| !c.is_ascii_alphanumeric(), "-");
    let disposition = format!("attachment; filename=\"{file}.log\"");
    Ok(([("content-type", "text/plain; charset=utf-8"), ("content-disposition", disposition.as_str())], body).into_response())
}

fn batches(entries: Entries) -> BoxStream<'static, serde_json::Result<String>> {
    let chunks = entries.map(Entry::for_page).chain(stream::iter([Entry::End])).ready_chunks(BATCH_ENTRIES);
    Box::pin(stream::unfold(chunks.boxed(), |mut chunks| async move {
        let batch = tokio::time::timeout(PING_INTERVAL, chunks.next()).await.unwrap_or(Some(Vec::new()))?;
        Some((serde_json::to_string(&batch).map(|json| json + "\n"), chunks))
    }))
}

async fn open(cx: &Context, is_for_page: bool) -> Result<Entries> {
    let subject = Subject::find(cx).await?;
    let (resume, until) = (parse_time(cx.value("resume"), cx.now)?, parse_time(cx.value("until"), cx.now)?);
    let follow = is_for_page && until.is_none();
    let replicas = subject.view["count"].as_u64().unwrap_or(1).max(1);
    let query = JobLogQuery {
        follow,
        since: parse_time(cx.value("since"), cx.now)?.max(resume),
        tail: usize::try_from(TAIL_LINES.div_ceil(replicas)).ok().filter(|_| follow && resume.is_none()),
        grep: optional(cx, "q").map(str::to_owned),
        container: optional(cx, "container").map(|name| Name::parse("container", name)).transpose()?,
        server: None,
    };
    let entries = if subject.is_job {
        let path = query.path(&[Name::parse("job", cx.value("name"))?]);
        cx.client().get_lines::<JobLogEntry>(&path).await?.filter_map(|entry| ready(Entry::of_job(entry))).boxed()
    } else {
        open_container(cx, query).await?
    };
    let last = until.map_or(u64::MAX, |until| until.0);
    Ok(entries.take_while(move |entry| ready(!matches!(entry, Entry::Line { at, .. } if *at > last))).boxed())
}

async fn open_container(cx: &Context, query: JobLogQuery) -> Result<Entries> {
    // The routes for jobs and for containers have the same parameters.
    let job_path = query.path(&[]);
    let (_, parameters) = job_path.split_once('?').unwrap_or_default();
    let path = format!("{}/{}/logs?{parameters}", path::CONTAINERS, path::segment(cx.value("name")));
    let lines = cx.client().get_lines::<LogLine>(&path).await?;
    let entry = move |line: Result<LogLine>| match line {
        // An older agent ignores the search.
        Ok(line) => query.matches(&line).then(|| Entry::line(String::new(), None, line)),
        Err(error) => Some(Entry::Failure { text: error.message }),
    };
    Ok(lines.filter_map(move |line| ready(entry(line))).boxed())
}

/// Parses an age, or a time that is in UTC unless it has an offset.
fn parse_time(text: &str, now: Timestamp) -> Result<Option<Timestamp>> {
    let text = text.trim();
    if text.is_empty() {
        return Ok(None);
    }
    let ago = text.parse::<Span>().ok().map(|age| Timestamp(now.0.saturating_sub(age.0)));
    let time = ago.or_else(|| Timestamp::parse(text)).or_else(|| Timestamp::parse(&format!("{text}Z")));
    time.map(Some).ok_or_else(|| Error::usage("write a time as an age, such as 15m, or in UTC, such as 2026-01-31 14:00"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn line(text: &str) -> Entry {
        Entry::Line { at: 0, name: "web/1".into(), instance: None, stderr: false, text: text.into(), parts: Default::default() }
    }

    #[test]
    fn controls_become_text() {
        let shown = line("\x1b[2J\u{202e}\té").for_file().unwrap();
        assert_eq!(shown, "1970-01-01T00:00:00.000Z web/1 \\u{1b}[2J\\u{202e}\té\n");
    }

    #[test]
    fn times_are_ages_or_dates() {
        for text in ["1m", "1970-01-01 00:02", "1970-01-01T00:02:00.000Z"] {
            assert_eq!(parse_time(text, Timestamp(180_000)).unwrap(), Some(Timestamp(120_000)));
        }
        assert!(parse_time("yesterday", Timestamp(0)).is_err());
    }

    #[tokio::test]
    async fn batches_and_their_lines_are_bounded() {
        let lines = (0..BATCH_ENTRIES).map(|_| line("short")).chain([line(&"é".repeat(MAX_LINE_CHARS + 1))]);
        let sent: Vec<String> = batches(stream::iter(lines).boxed()).map(|batch| batch.unwrap()).collect().await;
        assert_eq!(sent.len(), 2);
        assert_eq!(sent[1].matches('é').count(), MAX_LINE_CHARS);
        assert!(sent[1].ends_with("{\"kind\":\"end\"}]\n"));
    }
}
