//! The times to which a continuous backup restores its database.

use crate::{
    output::{self, message},
    parser::time::TimeArg,
};
use api::{
    Result, Timestamp,
    backup::{Point, Window, log::Moment},
};
use std::{collections::BTreeMap, time::Duration};
use wire::client::Client;

/// How long `backup show` waits for the repository.
const TIMEOUT: Duration = Duration::from_secs(20);

/// Parses the value of `--at`.
pub fn parse_moment(text: &str) -> Result<Moment> {
    if text == "latest" { Ok(Moment::Latest) } else { text.parse().map(|TimeArg(at)| Moment::Time(at)) }
}

/// Prints the windows of the restore points at `path`. An unreachable repository is only a warning.
pub async fn print(client: &Client, path: &str) -> Result<()> {
    match tokio::time::timeout(TIMEOUT, client.get::<Vec<Point>>(path)).await {
        Ok(Ok(points)) => return output::print(&describe(&points)),
        Ok(Err(error)) => message::note(&format!("warning: the times that can be restored are unknown: {error}")),
        Err(_) => message::note("warning: the times that can be restored are unknown: the repository does not answer"),
    }
    Ok(())
}

fn describe(points: &[Point]) -> String {
    let mut by_cluster: BTreeMap<Timestamp, Vec<Window>> = BTreeMap::new();
    for (cluster, window) in points.iter().filter_map(|point| Some((point.series.cluster, point.window?))) {
        by_cluster.entry(cluster).or_default().push(window);
    }
    let (has_several, mut lines) = (by_cluster.len() > 1, Vec::new());
    for (cluster, windows) in by_cluster {
        let whose = if has_several { format!(", of the cluster founded {cluster}") } else { String::new() };
        lines.extend(Window::merge(windows).iter().map(|window| format!("\nrestores any second from {window}{whose}")));
    }
    if lines.is_empty() { String::new() } else { format!("{}\n", lines.concat()) }
}
