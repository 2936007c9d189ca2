//! Formats log lines and writes them to standard output and standard error.

use super::LogsArgs;
use crate::output::{self, message};
use api::{Error, Result, path, stream::LogLine, view::ContainerView};
use std::{collections::BTreeSet, io::Write, sync::Arc};
use wire::client::Client;

/// Formats and prints log lines from one or more containers.
pub struct LogPrinter {
    json: bool,
    timestamps: bool,
    /// The names of all containers seen or expected so far. If there are several, each line is prefixed with its container's
    /// name.
    names: BTreeSet<Arc<str>>,
    labels: String,
    /// Whether the last line on standard output, and on standard error, was partial and will be continued.
    is_partial: [bool; 2],
    pub buffer: OutputBuffer,
}

impl LogPrinter {
    pub async fn new(client: &Client, args: &LogsArgs, names: &[Arc<str>]) -> Result<Self> {
        let labels = match names {
            [one] if args.details => labels(client, one).await?,
            _ => String::new(),
        };
        Ok(Self {
            json: args.output == output::Format::Json,
            timestamps: args.timestamps,
            names: names.iter().cloned().collect(),
            labels,
            is_partial: [false; 2],
            buffer: OutputBuffer::default(),
        })
    }

    /// Handles a failed log stream. With several containers, prints a warning so that the others continue; with one, returns the
    /// error.
    pub fn handle_stream_error(&self, name: &str, error: Error) -> Result<()> {
        if self.names.len() < 2 {
            return Err(error);
        }
        message::note(&format!("{name}: {}", error.message));
        Ok(())
    }

    /// Formats a line and adds it to the buffer. `name` may be a container that appeared after the command started.
    pub fn add(&mut self, name: &Arc<str>, line: &LogLine) -> Result<()> {
        if !self.names.contains(name) {
            self.names.insert(Arc::clone(name));
        }
        let name = (self.names.len() > 1).then_some(name.as_ref());
        if self.json {
            return self.buffer.add(false, &json(line, name)?);
        }
        let width = self.names.iter().map(|name| name.len()).max().unwrap_or_default();
        // Join the parts of a long line, unless lines of another container could come between them.
        let within = std::mem::replace(&mut self.is_partial[usize::from(line.stderr)], line.partial) && name.is_none();
        let time = if self.timestamps { format!("{} ", line.at) } else { String::new() };
        let whose = name.map(|name| format!("{name:width$} | ")).unwrap_or_default();
        let before = if within { String::new() } else { [&whose, &time, &self.labels].map(String::as_str).concat() };
        let end = if line.partial && name.is_none() { "" } else { "\n" };
        self.buffer.add(line.stderr, &format!("{before}{}{end}", line.message))
    }
}

/// Formats a line as JSON. `name` is added as a field when there are several containers.
fn json(line: &LogLine, name: Option<&str>) -> Result<String> {
    let failed = |error: serde_json::Error| Error::failed(format!("cannot be written as JSON: {error}"));
    let mut value = serde_json::to_value(line).map_err(failed)?;
    if let (Some(name), Some(fields)) = (name, value.as_object_mut()) {
        fields.insert("name".to_owned(), name.into());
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

/// Fetches a container's labels and formats them as the line prefix for `--details`.
async fn labels(client: &Client, target: &str) -> Result<String> {
    let view: ContainerView = client.get(&format!("{}/{}", path::CONTAINERS, path::segment(target))).await?;
    let all: Vec<String> = view.labels.iter().map(|(name, value)| format!("{name}={value}")).collect();
    Ok(if all.is_empty() { String::new() } else { all.join(",") + " " })
}
