//! The usage table, and the charts of one instance of a job. The history has only the sum of a job's instances.

use crate::context::{Context, segment};
use crate::screens::{charts::chart_with_limit, workload_parts};
use api::{
    Result, Span, Timestamp,
    history::{Metric, Series, UsageHistory},
    report::Sample,
    view::{ContainerView, StatsView, overview::UsageRanking},
};
use std::time::Duration;
use web::{Block, Link, Table, Text};

/// The period of a chart, and its step, in milliseconds. A step has two of the agents' samples, so that a late one leaves no gap.
const PERIOD: u64 = 30 * 60_000;
const INTERVAL: u64 = 30_000;
/// How long a page waits for samples, so that a silent server does not delay the rest.
const TIMEOUT: Duration = Duration::from_millis(750);

pub async fn table(cx: &Context, by: &str) -> Result<Table> {
    let ranking: UsageRanking =
        cx.get(&format!("/v1/stats:ranking?by={}&{}", segment(by), workload_parts::offset_query(cx))).await?;
    let rows = ranking.rows.iter().map(|row| {
        vec![
            workload_parts::link(cx, "/container", &row.name),
            workload_parts::link(cx, "/server", row.server.as_str()),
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
    Ok(workload_parts::with_pages(cx, table, ranking.total))
}

/// Draws the recent usage of an instance of a job.
pub async fn charts(cx: &Context, instance: &ContainerView) -> Vec<Block> {
    let Some(job) = instance.job.as_ref().filter(|_| instance.pid.is_some() && !instance.is_server_lost()) else {
        return Vec::new();
    };
    let start = Timestamp(cx.now.0.next_multiple_of(INTERVAL).saturating_sub(PERIOD));
    let path = format!("/v1/stats?of={job}&names={}&since={}", segment(&instance.name), start.0);
    let Ok(Ok(stats)) = tokio::time::timeout(TIMEOUT, cx.get::<Vec<StatsView>>(&path)).await else {
        return vec![Block::Paragraph("The usage is not available at the moment.".to_owned())];
    };
    let samples: Vec<_> = stats.into_iter().flat_map(|one| one.samples).collect();
    let period = UsageHistory { start, step: Span(INTERVAL), series: Vec::new(), deployments: Vec::new(), warnings: Vec::new() };
    let cpu = series(Metric::Cpu, &samples, start, |one| f64::from(one.cpu_milli) / 1000.0);
    let memory = series(Metric::Memory, &samples, start, |one| one.memory.0 as f64);
    vec![
        Block::Charts(vec![
            chart_with_limit(&period, &cpu, instance.limits.cpu.map(|cpu| f64::from(cpu.0) / 1000.0)),
            chart_with_limit(&period, &memory, instance.limits.memory.map(|size| size.0 as f64)),
        ]),
        Block::Paragraph("The job's page has the last 30 days of all its instances together.".to_owned()),
    ]
}

fn series(metric: Metric, samples: &[Sample], start: Timestamp, value: fn(&Sample) -> f64) -> Series {
    let step = |index: u64| {
        let own = samples.iter().filter(|one| one.at >= start && one.at.since(start).0 / INTERVAL == index).map(value);
        let peak = own.clone().reduce(f64::max);
        (peak.map(|_| own.clone().sum::<f64>() / own.count() as f64), peak)
    };
    let (mean, peak) = (0..PERIOD / INTERVAL).map(step).unzip();
    Series { metric, mean, peak }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn samples_of_one_interval_are_averaged() {
        let samples = [(61_000, 7), (15_001, 10), (19_000, 30)].map(|(at, cpu_milli)| Sample {
            at: Timestamp(at),
            cpu_milli,
            memory: api::Bytes(0),
        });
        let series = series(Metric::Cpu, &samples, Timestamp(0), |one| one.cpu_milli.into());
        assert_eq!((&series.mean[..3], series.peak[0]), (&[Some(20.0), None, Some(7.0)][..], Some(30.0)));
    }
}
