//! Follows the logs of jobs while a command waits for something else, and prints their last lines afterwards.

use super::{
    JobLogOptions, open_jobs,
    printer::{LogPrinter, Style},
    source::{self, Item},
    warn,
};
use api::{InstanceId, Name, Result, Timestamp};
use futures_util::StreamExt as _;
use std::{collections::BTreeMap, convert::Infallible, time::Duration};
use wire::client::Client;

/// The pause before logs that have ended or broken off are opened again.
const REOPEN_DELAY: Duration = Duration::from_secs(1);

/// Prints logs, and repeats no line when it opens them again.
struct Follower<'a> {
    client: &'a Client,
    jobs: &'a [(String, Name)],
    options: JobLogOptions,
    /// For each instance, the time of the last printed line, and the number of printed lines with that time.
    printed: BTreeMap<InstanceId, (Timestamp, usize)>,
}

impl Follower<'_> {
    async fn follow(&mut self) -> Infallible {
        loop {
            // An error that lasts is reported by the final read.
            let _ = self.print().await;
            tokio::time::sleep(REOPEN_DELAY).await;
        }
    }

    async fn print(&mut self) -> Result<()> {
        let sources = open_jobs(self.client, self.jobs, &self.options).await?;
        let JobLogOptions { follow, timestamps, prefix, .. } = self.options;
        let style = Style { json: false, timestamps, prefix: Some(prefix), labels: String::new() };
        let mut screen = LogPrinter::new(style, sources.iter().flat_map(|source| &source.names));
        let (mut items, mut repeated) = (source::merge(sources, follow), self.printed.clone());
        while let Some(item) = items.next().await {
            match item {
                Item::Line { name, origin: Some((id, _)), line } => match repeated.get_mut(&id) {
                    Some((last, _)) if line.at < *last => {}
                    Some((last, count)) if line.at == *last && *count > 0 => *count -= 1,
                    _ => {
                        let own = self.printed.entry(id).or_insert((line.at, 0));
                        *own = (*own).max((line.at, if own.0 == line.at { own.1 + 1 } else { 1 }));
                        screen.add(&name, None, &line)?;
                        screen.buffer.flush()?;
                    }
                },
                Item::Line { origin: None, .. } => {}
                Item::Warning(text) => warn(&text),
                Item::Failed(_, error) => return Err(error),
            }
        }
        Ok(())
    }
}

/// Prints everything that the jobs write until `work` has ended, and returns its result.
pub async fn print_during<T>(
    client: &Client,
    jobs: &[(String, Name)],
    options: JobLogOptions,
    work: impl Future<Output = T>,
) -> T {
    let mut follower = Follower { client, jobs, options: JobLogOptions { follow: true, ..options }, printed: BTreeMap::new() };
    let result = tokio::select! {
        biased;
        result = work => result,
        never = follower.follow() => match never {},
    };
    follower.options.follow = false;
    if let Err(error) = follower.print().await {
        warn(&format!("the output may be incomplete: {error}"));
    }
    result
}
