//! How lines are shown.

use super::LogsArgs;
use crate::output::{self, message};
use api::{Error, Result, path, stream::LogLine, view::ContainerView};
use std::{collections::BTreeSet, io::Write, sync::Arc};
use wire::client::Client;

/// How lines are shown.
pub struct LogPrinter {
    json: bool,
    timestamps: bool,
    /// Who has spoken, or may. Of several, each line has its name in front.
    names: BTreeSet<Arc<str>>,
    labels: String,
    /// Whether the last line of standard output and of standard error goes on.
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

    /// One that breaks off among several is named, and the others go on.
    pub fn handle_stream_error(&self, name: &str, error: Error) -> Result<()> {
        if self.names.len() < 2 {
            return Err(error);
        }
        message::note(&format!("{name}: {}", error.message));
        Ok(())
    }

    /// Shows a line. Somebody who was not there at the beginning may say it.
    pub fn add(&mut self, name: &Arc<str>, line: &LogLine) -> Result<()> {
        if !self.names.contains(name) {
            self.names.insert(Arc::clone(name));
        }
        let name = (self.names.len() > 1).then_some(name.as_ref());
        if self.json {
            return self.buffer.add(false, &json(line, name)?);
        }
        let width = self.names.iter().map(|name| name.len()).max().unwrap_or_default();
        // Parts of a long line stand together, unless somebody else may speak between them.
        let within = std::mem::replace(&mut self.is_partial[usize::from(line.stderr)], line.partial) && name.is_none();
        let time = if self.timestamps { format!("{} ", line.at) } else { String::new() };
        let whose = name.map(|name| format!("{name:width$} | ")).unwrap_or_default();
        let before = if within { String::new() } else { [&whose, &time, &self.labels].map(String::as_str).concat() };
        let end = if line.partial && name.is_none() { "" } else { "\n" };
        self.buffer.add(line.stderr, &format!("{before}{}{end}", line.message))
    }
}

/// A line as JSON, with whose it is when there are several.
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

/// Text on its way to one of the two outputs, in the order in which it came.
#[derive(Default)]
pub struct OutputBuffer {
    stderr: bool,
    text: String,
}

impl OutputBuffer {
    /// So many bytes are written at once.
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

/// What the container is labelled with, in front of each line.
async fn labels(client: &Client, target: &str) -> Result<String> {
    let view: ContainerView = client.get(&format!("{}/{}", path::CONTAINERS, path::segment(target))).await?;
    let all: Vec<String> = view.labels.iter().map(|(name, value)| format!("{name}={value}")).collect();
    Ok(if all.is_empty() { String::new() } else { all.join(",") + " " })
}
