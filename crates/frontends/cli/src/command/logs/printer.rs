//! Formats log lines and writes them to standard output and standard error.

use crate::output;
use api::{Error, InstanceId, Kind, Name, Result, path, stream::LogLine, view::ContainerView};
use std::{collections::BTreeSet, io::Write, sync::Arc};
use wire::client::Client;

/// How log lines are printed.
pub struct Style {
    pub json: bool,
    pub timestamps: bool,
    /// Whether each line starts with its container's name. By default it does once there are several names.
    pub prefix: Option<bool>,
    /// The text that `--details` puts before each line.
    pub labels: String,
}

/// Formats and prints log lines from one or more containers.
pub struct LogPrinter {
    style: Style,
    /// The names of all containers seen or expected so far.
    names: BTreeSet<Arc<str>>,
    /// The length of the longest name.
    width: usize,
    /// Whether the last line on standard output, and on standard error, was partial and will be continued.
    is_partial: [bool; 2],
    pub buffer: OutputBuffer,
}

impl LogPrinter {
    pub fn new<'a>(style: Style, names: impl Iterator<Item = &'a Arc<str>>) -> Self {
        let names: BTreeSet<Arc<str>> = names.cloned().collect();
        let width = names.iter().map(|name| name.len()).max().unwrap_or_default();
        Self { style, names, width, is_partial: [false; 2], buffer: OutputBuffer::default() }
    }

    /// Formats a line and adds it to the buffer. `name` may be a container that appeared after the command started. `origin` is
    /// the id and the server of a job's instance.
    pub fn add(&mut self, name: &Arc<str>, origin: Option<(InstanceId, Name)>, line: &LogLine) -> Result<()> {
        if !self.names.contains(name) {
            self.names.insert(Arc::clone(name));
            self.width = self.width.max(name.len());
        }
        let has_prefix = self.style.prefix.unwrap_or(self.names.len() > 1);
        if self.style.json {
            return self.buffer.add(false, &json(line, (has_prefix || origin.is_some()).then_some(name.as_ref()), origin)?);
        }
        let (name, width) = (has_prefix.then_some(name.as_ref()), self.width);
        // Join the parts of a long line, unless lines of another container could come between them.
        let within = std::mem::replace(&mut self.is_partial[usize::from(line.stderr)], line.partial) && name.is_none();
        let time = if self.style.timestamps { format!("{} ", line.at) } else { String::new() };
        let whose = name.map(|name| format!("{name:width$} | ")).unwrap_or_default();
        let before = if within { String::new() } else { [&whose, &time, &self.style.labels].map(String::as_str).concat() };
        let end = if line.partial && name.is_none() { "" } else { "\n" };
        self.buffer.add(line.stderr, &format!("{before}{}{end}", line.message))
    }
}

/// Formats a line as JSON, with the fields `name`, `instance` and `server` if they are given.
fn json(line: &LogLine, name: Option<&str>, origin: Option<(InstanceId, Name)>) -> Result<String> {
    let failed = |error: serde_json::Error| Error::failed(format!("cannot be written as JSON: {error}"));
    let mut value = api::json::to_value(line).map_err(failed)?;
    if let (Some(name), Some(fields)) = (name, value.as_object_mut()) {
        fields.insert("name".to_owned(), name.into());
    }
    if let (Some((instance, server)), Some(fields)) = (origin, value.as_object_mut()) {
        fields.insert("instance".to_owned(), instance.to_string().into());
        fields.insert("server".to_owned(), server.as_str().into());
    }
    Ok(value.to_string() + "\n")
}

fn write_ignoring_broken_pipe(out: &mut impl Write, bytes: &[u8]) -> Result<()> {
    match out.write_all(bytes).and_then(|()| out.flush()) {
        Err(error) if error.kind() != std::io::ErrorKind::BrokenPipe => {
            Err(Error::failed(format!("cannot write output: {error}")))
        }
        _ => Ok(()),
    }
}

/// Buffers text for standard output or standard error. It is flushed when the stream changes, which preserves the order of lines.
#[derive(Default)]
pub struct OutputBuffer {
    stderr: bool,
    text: String,
}

impl OutputBuffer {
    /// The size at which the buffer should be flushed.
    const FLUSH_BYTES: usize = 64 << 10;

    pub fn is_full(&self) -> bool {
        self.text.len() >= Self::FLUSH_BYTES
    }

    fn add(&mut self, stderr: bool, text: &str) -> Result<()> {
        if stderr != self.stderr {
            self.flush()?;
            self.stderr = stderr;
        }
        self.text.push_str(text);
        Ok(())
    }

    pub fn flush(&mut self) -> Result<()> {
        let text = std::mem::take(&mut self.text);
        match (text.is_empty(), self.stderr) {
            (true, _) => Ok(()),
            (false, true) => write_ignoring_broken_pipe(&mut std::io::stderr(), text.as_bytes()),
            (false, false) => output::print(&text),
        }
    }
}

/// Fetches a container's labels and formats them as the line prefix for `--details`. A removed instance has none.
pub async fn labels(client: &Client, target: &str) -> Result<String> {
    let view = match client.get::<ContainerView>(&format!("{}/{}", path::CONTAINERS, path::segment(target))).await {
        Err(error) if error.kind == Kind::NotFound => return Ok(String::new()),
        view => view?,
    };
    let all: Vec<String> = view.labels.iter().map(|(name, value)| format!("{name}={value}")).collect();
    Ok(if all.is_empty() { String::new() } else { all.join(",") + " " })
}
