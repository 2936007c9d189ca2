//! `roost logs`: prints the output of containers and jobs.

mod printer;
mod sources;

use crate::{output, parser::time::TimeArg};
use api::{Name, Result, Timestamp};
use clap::Args;
use futures_util::StreamExt as _;
use printer::LogPrinter;
use std::time::Duration;
use wire::client::Client;

/// Show the output of a container or job
///
/// With -f, new output is printed until the container has exited and will not be restarted automatically.
///
/// Example: roost logs -f --tail 20 s3:c1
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
    /// Show only this many lines from the end, or all
    #[arg(short = 'n', long, value_name = "COUNT", value_parser = parse_tail, allow_negative_numbers = true)]
    pub tail: Option<Tail>,
    /// Show only lines since this time, such as 10m or 2026-01-31T08:00:00Z
    #[arg(long, value_name = "TIME")]
    pub since: Option<TimeArg>,
    /// Show only lines up to this time, in the same format as --since
    #[arg(long, value_name = "TIME")]
    pub until: Option<TimeArg>,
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
}

/// The maximum time that `roost logs` waits for the time given in `--until`.
const MAX_UNTIL_WAIT: Duration = Duration::from_secs(365 * 86_400);

/// Runs `roost logs`.
pub async fn logs(client: &Client, args: LogsArgs) -> Result<()> {
    let until = args.until.map_or(Timestamp(u64::MAX), |TimeArg(until)| until);
    let over = tokio::time::sleep(until.since(Timestamp(base::env::now_millis())).duration().min(MAX_UNTIL_WAIT));
    let sources = sources::open(client, &args).await?;
    let mut screen = LogPrinter::new(client, &args, &sources.names()).await?;
    let mut lines = sources.merge();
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
                    () = &mut over, if args.follow => return Ok(()),
                }
            }
        };
        match line {
            None => return screen.buffer.flush(),
            Some((source, Err(error))) => {
                screen.buffer.flush()?;
                screen.handle_stream_error(&source, error)?;
            }
            Some((source, Ok(line))) => {
                if line.at > until {
                    return screen.buffer.flush();
                }
                screen.add(&source, &line)?;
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
