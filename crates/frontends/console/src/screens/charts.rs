//! The charts of an object's history, with a choice of period.

use super::parts::{notice, utc};
use crate::context::{Context, append};
use api::{
    Result, Span, Timestamp,
    history::{DeploymentMark, Metric, PATH, Series, UsageHistory},
    object::ObjectKind,
};
use futures_util::future::join_all;
use web::{Block, Chart, Link, Tone};

const PERIODS: [(&str, &str); 5] =
    [("1h", "1 hour"), ("6h", "6 hours"), ("24h", "24 hours"), ("7d", "7 days"), ("30d", "30 days")];
const DEFAULT_PERIOD: &str = "24h";
/// How long an open page reuses a history. It is the interval at which agents measure.
const REUSE: Span = Span::seconds(15);
/// The most deployments that are named below the charts.
const NAMED_DEPLOYMENTS: usize = 5;

/// Returns the charts of some objects for the period in the parameter `period`. All have the first object's deployments.
pub async fn history(cx: &Context, objects: &[(ObjectKind, &str)]) -> Vec<Block> {
    let chosen = PERIODS.iter().map(|one| one.0).find(|period| *period == cx.value("period"));
    let mut period = chosen.unwrap_or(DEFAULT_PERIOD);
    let mut replies = read(cx, objects, period).await;
    if chosen.is_none() && replies.iter().all(|reply| reply.as_ref().is_ok_and(fits_last_hour)) {
        period = "1h";
        replies = read(cx, objects, period).await;
    }
    let links =
        PERIODS.map(|(value, text)| Link { is_current: value == period, ..Link::new(text, cx.with(&[("period", value)])) });
    let (mut blocks, mut all) = (vec![Block::Choices("Period", links.into())], Vec::new());
    for reply in replies {
        match reply {
            Ok(history) => all.push(history),
            Err(error) => blocks.push(Block::Paragraph(format!("The history cannot be shown: {}.", error.message))),
        }
    }
    let Some(UsageHistory { deployments, .. }) = all.first() else { return blocks };
    let charts = all.iter().flat_map(|history| history.series.iter().map(|series| chart(history, series, deployments)));
    blocks.extend([Block::Charts(charts.collect()), Block::Paragraph(legend(deployments))]);
    let mut warnings = Vec::from_iter(all.iter().flat_map(|history| history.warnings.clone()));
    warnings.dedup();
    blocks.extend((!warnings.is_empty()).then(|| notice(Tone::Warning, "Some values may be missing", warnings)));
    blocks
}

async fn read(cx: &Context, objects: &[(ObjectKind, &str)], period: &str) -> Vec<Result<UsageHistory>> {
    let path = |&(kind, name): &(ObjectKind, &str)| append(PATH, &[("kind", kind.as_str()), ("name", name), ("since", period)]);
    let paths = Vec::from_iter(objects.iter().map(path));
    let replies = join_all(Vec::from_iter(paths.iter().map(|path| cx.get_part(path, REUSE)))).await;
    replies.into_iter().map(|reply| reply?.json()).collect()
}

/// Whether a history has values, and all are from its last hour. The chart of a day would squeeze them against its edge.
fn fits_last_hour(history: &UsageHistory) -> bool {
    let steps = history.series.iter().map(|series| series.mean.iter().skip_while(|value| value.is_none()).count());
    (1..=Span::seconds(3_600).0).contains(&(steps.max().unwrap_or(0) as u64 * history.step.0))
}

/// Returns a time in UTC, to the minute.
fn minute(at: Timestamp) -> String {
    utc(at).chars().take(16).collect()
}

fn describe(mark: &DeploymentMark) -> String {
    format!("{} at {}", mark.label, minute(mark.at))
}

fn legend(deployments: &[DeploymentMark]) -> String {
    let text = "The line is the mean, and the shaded area reaches the highest value. Times are in UTC.";
    let mut named = Vec::from_iter(deployments.iter().rev().take(NAMED_DEPLOYMENTS).map(describe));
    named.extend((deployments.len() > named.len()).then(|| format!("and {} more", deployments.len() - NAMED_DEPLOYMENTS)));
    if named.is_empty() { text.to_owned() } else { format!("{text} Dotted lines mark deployments: {}.", named.join(", ")) }
}

/// Returns a metric's title, the unit that suits its highest value, and the size of that unit.
fn scale(metric: Metric, highest: f64) -> (&'static str, String, f64) {
    let bytes = |title, per: &str| {
        let larger = [("TiB", 4), ("GiB", 3), ("MiB", 2)].into_iter().find(|unit| highest >= 1024_f64.powi(unit.1));
        let (unit, power) = larger.unwrap_or(("KiB", 1));
        (title, format!("{unit}{per}"), 1024_f64.powi(power))
    };
    match metric {
        Metric::Cpu => ("CPU", "%".to_owned(), 0.01),
        Metric::Memory => bytes("Memory", ""),
        Metric::Disk => bytes("Disk space", ""),
        Metric::DiskIo => bytes("Disk reads and writes", "/s"),
        Metric::Received => bytes("Network received", "/s"),
        Metric::Sent => bytes("Network sent", "/s"),
        Metric::Requests => ("Requests", "/s".to_owned(), 1.0),
        Metric::Errors => ("Errors", "/s".to_owned(), 1.0),
        Metric::Latency => ("Response time", "ms".to_owned(), 0.001),
    }
}

fn chart(history: &UsageHistory, series: &Series, deployments: &[DeploymentMark]) -> Chart {
    let time = |index: usize| history.start.after(Span(history.step.0 * index as u64));
    let peaks = series.peak.iter().enumerate().filter_map(|(index, value)| Some((index, (*value)?)));
    let (peak_index, highest) = peaks.rev().max_by(|one, other| one.1.total_cmp(&other.1)).unwrap_or_default();
    let ((title, unit, size), end) = (scale(series.metric, highest), time(series.mean.len()));
    let place = |at: Timestamp| at.since(history.start).0 as f64 / end.since(history.start).0 as f64;
    let step = |(mean, peak): (&Option<f64>, &Option<f64>)| mean.map(|mean| [mean / size, peak.unwrap_or(mean) / size]);
    Chart {
        title: title.to_owned(),
        unit,
        steps: series.mean.iter().zip(&series.peak).map(step).collect(),
        period: [minute(history.start), "now".to_owned()],
        peak_time: format!("{} UTC", minute(time(peak_index))),
        marks: deployments.iter().map(|mark| (place(mark.at), describe(mark))).collect(),
        limit: None,
    }
}

/// Returns a chart with a line for a limit, which is in the metric's own unit.
pub fn chart_with_limit(history: &UsageHistory, series: &Series, limit: Option<f64>) -> Chart {
    let size = scale(series.metric, series.peak.iter().flatten().copied().fold(0.0, f64::max)).2;
    Chart { limit: limit.map(|limit| limit / size), ..chart(history, series, &[]) }
}

/// Returns the chart of evenly spaced samples, each with its time in milliseconds, unless there are none.
pub fn of_samples(title: &str, unit: &str, samples: Vec<(u64, f64)>) -> Option<Chart> {
    let peak = samples.iter().max_by(|one, other| one.1.total_cmp(&other.1))?;
    let (period, peak_time) = ([minute(Timestamp(samples.first()?.0)), "now".to_owned()], utc(Timestamp(peak.0)));
    let steps = samples.into_iter().map(|(_, value)| Some([value; 2])).collect();
    Some(Chart { title: title.to_owned(), unit: unit.to_owned(), steps, period, peak_time, ..Chart::default() })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_new_object_is_shown_for_an_hour() {
        let fits = |first: usize| {
            let mean = Vec::from_iter((0..288).map(|index| (index == first).then_some(1.0)));
            let series = vec![Series { metric: Metric::Cpu, peak: mean.clone(), mean }];
            let (start, step) = (Timestamp(0), Span::seconds(300));
            fits_last_hour(&UsageHistory { start, step, series, deployments: Vec::new(), warnings: Vec::new() })
        };
        assert_eq!([0, 275, 276, 287, 288].map(fits), [false, false, true, true, false]);
    }

    #[test]
    fn a_short_peak_is_named_with_its_hour_although_the_mean_is_highest_in_another() {
        let mebibytes = |all: [f64; 4]| Vec::from(all.map(|value| (value > 0.0).then_some(value * 1_048_576.0)));
        let series = Series {
            metric: Metric::Memory,
            mean: mebibytes([90.0, 0.0, 20.0, 10.0]),
            peak: mebibytes([95.0, 0.0, 700.0, 10.0]),
        };
        let deployments = vec![DeploymentMark { at: Timestamp(3_600_000), label: "web revision 2".to_owned() }];
        let history = UsageHistory {
            start: Timestamp(0),
            step: Span::seconds(3_600),
            series: Vec::new(),
            deployments,
            warnings: Vec::new(),
        };
        let chart = chart(&history, &series, &history.deployments);
        assert_eq!((chart.unit.as_str(), chart.peak_time.as_str()), ("MiB", "1970-01-01 02:00 UTC"));
        assert_eq!(chart.steps[1..3], [None, Some([20.0, 700.0])]);
        assert_eq!(chart.marks, [(0.25, "web revision 2 at 1970-01-01 01:00".to_owned())]);
    }
}
