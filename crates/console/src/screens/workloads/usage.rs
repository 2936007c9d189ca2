//! The usage table, and the charts of CPU and memory.

use super::parts;
use crate::context::{Context, segment};
use api::{
    Result,
    report::Sample,
    view::{ContainerView, StatsView, overview::UsageRanking},
};
use std::{collections::BTreeMap, time::Duration};
use web::{Block, Chart, Link, Table, Text};

/// The most instances whose samples a page fetches, because each may need a call to an agent.
const MAX_CHARTED: usize = 5;
/// The period of a chart, and the agents' sampling interval, in milliseconds.
const PERIOD: u64 = 30 * 60_000;
const INTERVAL: u64 = 15_000;
/// How long a page waits for samples, so that a silent server does not delay the rest.
const TIMEOUT: Duration = Duration::from_millis(750);
const MIB: f64 = 1_048_576.0;

pub async fn table(cx: &Context, by: &str) -> Result<Table> {
    let ranking: UsageRanking = cx.get(&format!("/v1/stats:ranking?by={}&{}", segment(by), parts::offset_query(cx))).await?;
    let rows = ranking.rows.iter().map(|row| {
        vec![
            parts::link(cx, "/container", &row.name),
            parts::link(cx, "/server", row.server.as_str()),
            Text::Plain(format!("{:.1}%", row.cpu_milli as f64 / 10.0)),
            Text::plain(row.stats.memory),
            Text::Plain(format!("{} in, {} out", row.stats.received, row.stats.sent)),
        ]
    });
    let mut table = Table::new(&["Name", "Server", "CPU", "Memory", "Network"], rows.collect());
    for column in table.columns.iter_mut().skip(2) {
        let key = column.title.to_lowercase();
        column.sort =
            Some(Link { is_current: key == by, ..Link::new(&column.title, cx.with(&[("usage", &key), ("offset", "")])) });
        column.is_numeric = true;
    }
    Ok(parts::with_pages(cx, table, ranking.total))
}

/// Draws the mean usage of the first running instances of one job or container.
pub async fn charts(cx: &Context, instances: &[ContainerView]) -> Vec<Block> {
    let running: Vec<_> = instances.iter().filter(|one| one.pid.is_some() && !one.is_server_lost()).take(MAX_CHARTED).collect();
    let Some(first) = running.first() else { return Vec::new() };
    let names: Vec<_> = running.iter().map(|one| one.name.as_str()).collect();
    let owner = first.job.as_ref().map_or(first.name.as_str(), api::Name::as_str);
    let path =
        format!("/v1/stats?of={}&names={}&since={}", segment(owner), segment(&names.join(",")), cx.now.0.saturating_sub(PERIOD));
    let Ok(Ok(stats)) = tokio::time::timeout(TIMEOUT, cx.get::<Vec<StatsView>>(&path)).await else {
        return vec![Block::Paragraph("The usage is not available at the moment.".to_owned())];
    };
    let samples: Vec<_> = stats.into_iter().flat_map(|one| one.samples).collect();
    let chart = |title: &str, unit: &str, points, limit| Chart { title: title.to_owned(), unit: unit.to_owned(), points, limit };
    let mut blocks = vec![Block::Charts(vec![
        chart(
            "CPU",
            "%",
            means(&samples, |one| f64::from(one.cpu_milli) / 10.0),
            first.limits.cpu.map(|cpu| f64::from(cpu.0) / 10.0),
        ),
        chart(
            "Memory",
            "MiB",
            means(&samples, |one| one.memory.0 as f64 / MIB),
            first.limits.memory.map(|size| size.0 as f64 / MIB),
        ),
    ])];
    blocks
        .extend(first.job.is_some().then(|| Block::Paragraph(format!("Usage per instance, measured on {}.", names.join(", ")))));
    blocks
}

/// Returns the mean of the samples in each interval.
fn means(samples: &[Sample], value: fn(&Sample) -> f64) -> Vec<(u64, f64)> {
    let mut sums = BTreeMap::<u64, (f64, f64)>::new();
    for sample in samples {
        let (sum, count) = sums.entry(sample.at.0 / INTERVAL * INTERVAL).or_default();
        *sum += value(sample);
        *count += 1.0;
    }
    sums.into_iter().map(|(at, (sum, count))| (at, sum / count)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn samples_of_one_interval_are_averaged() {
        let samples = [(31_000, 7), (15_001, 10), (19_000, 30)].map(|(at, cpu_milli)| Sample {
            at: api::Timestamp(at),
            cpu_milli,
            memory: api::Bytes(0),
        });
        assert_eq!(means(&samples, |one| one.cpu_milli.into()), [(15_000, 20.0), (30_000, 7.0)]);
    }
}
