//! `logs`.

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
/// With -f it goes on with what comes, until the program has ended and nothing starts it again by itself.
///
/// Example: roost logs -f --tail 20 s3:c1
///
/// Example: roost logs --previous web/1
#[derive(Args)]
pub struct LogsArgs {
    /// [server:]name, job/number, or a job: what all its instances say, by time
    #[arg(required = true)]
    pub targets: Vec<String>,
    /// Go on with new lines
    #[arg(short, long)]
    pub follow: bool,
    /// Only the last so many, or all
    #[arg(short = 'n', long, value_name = "COUNT", value_parser = parse_tail, allow_negative_numbers = true)]
    pub tail: Option<Tail>,
    /// Only those younger than this: 10m, or since a time: 2026-01-31T08:00:00Z
    #[arg(long, value_name = "TIME")]
    pub since: Option<TimeArg>,
    /// Only those before this, written alike
    #[arg(long, value_name = "TIME")]
    pub until: Option<TimeArg>,
    /// Which container of a pod of several. Default: its first
    #[arg(short, long, value_name = "NAME")]
    pub container: Option<Name>,
    /// Of a job's instance: what the one before it said. That is also shown while none is there
    #[arg(short, long)]
    pub previous: bool,
    /// With its labels, as docker has it
    #[arg(long)]
    pub details: bool,
    /// With the time of each line
    #[arg(short, long)]
    pub timestamps: bool,
    /// As JSON, a line each
    #[arg(short, long, value_parser = output::format_parser(output::STREAM_FORMATS), default_value = "table")]
    pub output: output::Format,
}

/// Longest time that is waited for a moment to come.
const MAX_UNTIL_WAIT: Duration = Duration::from_secs(365 * 86_400);

/// `roost logs`.
pub async fn logs(client: &Client, args: LogsArgs) -> Result<()> {
    let until = args.until.map_or(Timestamp(u64::MAX), |TimeArg(until)| until);
    let over = tokio::time::sleep(until.since(Timestamp(base::env::now_millis())).duration().min(MAX_UNTIL_WAIT));
    let sources = sources::open(client, &args).await?;
    let mut screen = LogPrinter::new(client, &args, &sources.names()).await?;
    let mut lines = sources.merge();
    let gone = output::wait_for_closed_pipe();
    tokio::pin!(gone, over);
    loop {
        // What is here already is shown together.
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

/// How many lines from the end; None: all.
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
