//! `roost logs`: prints the output of containers and jobs.

mod attached;
mod jobs;
mod printer;
mod source;
mod targets;

pub use attached::print_during;

use crate::{
    output::{self, message},
    parser::time::TimeArg,
};
use api::{
    Kind, Name, Result, Timestamp,
    collections::CollectMap as _,
    stream::{
        check_grep,
        job_logs::{JobLogQuery, MAX_JOBS},
    },
};
use clap::Args;
use futures_util::StreamExt as _;
use printer::{LogPrinter, Style};
use source::{Item, Source};
use std::time::Duration;
use wire::client::Client;

/// Show the output of an application, job or container
///
/// A job's output is merged by time from all its instances and runs, including those that were replaced or deleted. Each server
/// keeps the logs of removed instances for 7 days, up to 1 GiB in total.
///
/// The name of an application or stack stands for its jobs and containers. A job with the same name takes precedence, unless it
/// is one of several processes of an application.
///
/// With -f, new output is printed until the container has exited and will not be restarted automatically, or until the job has
/// completed or is deleted.
///
/// Example: roost logs -f --tail 20 s3:c1
///
/// Example: roost logs web --since 1h --grep timeout
///
/// Example: roost logs --previous web/1
#[derive(Args)]
pub struct LogsArgs {
    /// [server:]name, job/number, or a job, whose instances' output is merged by time
    #[arg(required = true)]
    pub targets: Vec<String>,
    /// Keep printing new lines
    #[arg(short, long)]
    pub follow: bool,
    /// Show only this many lines from the end, or all. For a job, they are counted for each instance number
    #[arg(short = 'n', long, value_name = "COUNT", value_parser = parse_tail, allow_negative_numbers = true)]
    pub tail: Option<Tail>,
    /// Show only lines since this time, such as 10m or 2026-01-31T08:00:00Z
    #[arg(long, value_name = "TIME")]
    pub since: Option<TimeArg>,
    /// Show only lines up to this time, in the same format as --since
    #[arg(long, value_name = "TIME")]
    pub until: Option<TimeArg>,
    /// Show only lines that contain this text. It is case-sensitive, and is not a regular expression
    #[arg(long, value_name = "TEXT", allow_hyphen_values = true)]
    pub grep: Option<String>,
    /// The container, in a pod that has several (default: the first)
    #[arg(short, long, value_name = "NAME")]
    pub container: Option<Name>,
    /// Show the output of the previous job instance with this number. This is the default while no current instance has the
    /// number
    #[arg(short, long)]
    pub previous: bool,
    /// Prefix each line with the container's labels
    #[arg(long)]
    pub details: bool,
    /// Prefix each line with its timestamp
    #[arg(short, long)]
    pub timestamps: bool,
    /// Output format; json prints one object per line
    #[arg(short, long, value_parser = output::format_parser(output::STREAM_FORMATS), default_value = "table")]
    pub output: output::Format,
    /// Whether a name never stands for a stack.
    #[arg(skip)]
    pub ignores_stacks: bool,
}

impl LogsArgs {
    /// Returns the selection of lines that the flags ask for.
    fn job_query(&self) -> JobLogQuery {
        JobLogQuery {
            follow: self.follow,
            since: self.since.map(|TimeArg(since)| since),
            tail: self.tail.and_then(|Tail(tail)| tail),
            grep: self.grep.clone(),
            container: self.container.clone(),
            server: None,
        }
    }
}

/// Which lines [`print_jobs`] prints, and how.
#[derive(Default)]
pub struct JobLogOptions {
    /// Keeps printing new lines until every job has completed or is deleted.
    pub follow: bool,
    pub since: Option<Timestamp>,
    /// The number of lines from the end, for each instance number.
    pub tail: Option<usize>,
    pub timestamps: bool,
    /// The text that a line must contain.
    pub grep: Option<String>,
    /// Whether each line starts with its job's label.
    pub prefix: bool,
}

/// The maximum time that `roost logs` waits for the time given in `--until`.
const MAX_UNTIL_WAIT: Duration = Duration::from_secs(365 * 86_400);

/// Runs `roost logs`.
pub async fn logs(client: &Client, args: LogsArgs) -> Result<()> {
    check_grep(args.grep.as_deref())?;
    let sources = targets::open(client, &args).await?;
    let labels = match (sources.as_slice(), args.details) {
        ([Source { names, .. }], true) if names.len() == 1 => printer::labels(client, &names[0]).await?,
        _ => String::new(),
    };
    let style = Style { json: args.output == output::Format::Json, timestamps: args.timestamps, prefix: None, labels };
    print(sources, style, args.follow, args.until.map(|TimeArg(until)| until)).await
}

/// Prints the logs of jobs, merged by time, each under its label. A job that does not exist and has no retained log is skipped.
pub async fn print_jobs(client: &Client, jobs: &[(String, Name)], options: &JobLogOptions) -> Result<()> {
    let &JobLogOptions { follow, timestamps, prefix, .. } = options;
    let sources = open_jobs(client, jobs, options).await?;
    print(sources, Style { json: false, timestamps, prefix: Some(prefix), labels: String::new() }, follow, None).await
}

async fn open_jobs(client: &Client, jobs: &[(String, Name)], options: &JobLogOptions) -> Result<Vec<Source>> {
    let &JobLogOptions { follow, since, tail, .. } = options;
    let query = JobLogQuery { follow, since, tail, grep: options.grep.clone(), ..JobLogQuery::default() };
    let mut sources = Vec::new();
    for part in jobs.chunks(MAX_JOBS) {
        let names: Vec<Name> = part.iter().map(|(_, job)| job.clone()).collect();
        let labels = part.iter().map(|(label, job)| (job.clone(), label.clone())).collect_map();
        match jobs::open(client, &names, &query, labels).await {
            Err(error) if error.kind == Kind::NotFound => error.details.iter().for_each(|detail| warn(detail)),
            opened => sources.push(opened?),
        }
    }
    Ok(sources)
}

fn warn(text: &str) {
    message::note(&format!("warning: {text}"));
}

/// Prints the lines of all sources, up to the time `until`.
async fn print(sources: Vec<Source>, style: Style, follow: bool, until: Option<Timestamp>) -> Result<()> {
    let until = until.unwrap_or(Timestamp(u64::MAX));
    let over = tokio::time::sleep(until.since(Timestamp(base::env::now_millis())).duration().min(MAX_UNTIL_WAIT));
    let mut screen = LogPrinter::new(style, sources.iter().flat_map(|source| &source.names));
    let mut remaining = sources.len();
    let mut lines = source::merge(sources, follow);
    let gone = output::wait_for_closed_pipe();
    tokio::pin!(gone, over);
    loop {
        // Buffer the lines that are already available, and flush only before waiting for more.
        let here = tokio::select! {
            biased;
            line = lines.next(), if !screen.buffer.is_full() => Some(line),
            () = std::future::ready(()) => None,
        };
        let line = match here {
            Some(line) => line,
            None => {
                screen.buffer.flush()?;
                tokio::select! {
                    line = lines.next() => line,
                    _ = tokio::signal::ctrl_c() => return Ok(()),
                    () = &mut gone => return Ok(()),
                    () = &mut over, if follow => return Ok(()),
                }
            }
        };
        match line {
            None => return screen.buffer.flush(),
            Some(Item::Line { line, .. }) if line.at > until => return screen.buffer.flush(),
            Some(Item::Line { name, origin, line }) => screen.add(&name, origin, &line)?,
            Some(Item::Warning(text)) => screen.buffer.flush().map(|()| warn(&text))?,
            Some(Item::Failed(name, error)) => {
                screen.buffer.flush()?;
                // The other sources continue. The command fails if all have failed.
                remaining -= 1;
                if remaining == 0 {
                    return Err(error);
                }
                message::note(&format!("{name}: {}", error.message));
            }
        }
    }
}

/// The value of `--tail`: the number of lines from the end, or `None` for all.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Tail(Option<usize>);

fn parse_tail(text: &str) -> std::result::Result<Tail, String> {
    match text {
        "all" | "-1" => Ok(Tail(None)),
        text => text
            .parse()
            .map(|count| Tail(Some(count)))
            .map_err(|_| format!("{text:?} is not a number of lines: write 20, or all")),
    }
}
