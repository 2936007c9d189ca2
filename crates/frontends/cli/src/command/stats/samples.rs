//! `roost stats --since`: instances' recent samples, as time buckets for one or as a summary line each for several.

use crate::{
    output::{self, Column, Format, ListArgs, column, or_dash},
    terminal,
};
use api::{Bytes, Result, Span, Timestamp, path, report::Sample, view::StatsView};
use jiff::tz::TimeZone;
use serde::Serialize;
use std::{collections::BTreeMap, io::IsTerminal};
use wire::client::Client;

/// The bucket lengths to choose from, in minutes.
const BUCKET_MINUTES: [u64; 7] = [1, 2, 5, 10, 15, 30, 60];
/// The maximum number of rows in the bucket table. A small terminal lowers the limit.
const MAX_ROWS: u16 = 20;
/// The terminal lines reserved for the heading, the command line and the next prompt.
const RESERVED_LINES: u16 = 4;
/// The terminal width needed by all columns except the names and the bars.
const RESERVED_WIDTH: usize = 46;
/// The minimum and maximum number of bars in a sparkline.
const BAR_COUNT_RANGE: (usize, usize) = (8, 48);
/// The lowest CPU usage that a sparkline's full height can stand for, in thousandths of a core. It keeps an idle container's bars
/// low.
const MIN_SCALE_MILLICORES: u64 = 100;

/// The minimum, mean and maximum of a set of values.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
struct Range {
    least: u64,
    mean: u64,
    most: u64,
}

impl Range {
    fn from_values(values: &[u64]) -> Option<Self> {
        let (least, most) = (*values.iter().min()?, *values.iter().max()?);
        let mean = values.iter().sum::<u64>().checked_div(values.len() as u64)?;
        Some(Self { least, mean, most })
    }

    fn from_cpu(samples: &[Sample]) -> Option<Self> {
        Self::from_values(&samples.iter().map(|sample| sample.cpu_milli.into()).collect::<Vec<_>>())
    }

    fn from_memory(samples: &[Sample]) -> Option<Self> {
        Self::from_values(&samples.iter().map(|sample| sample.memory.0).collect::<Vec<_>>())
    }
}

/// Formats thousandths of a core as a percentage.
#[allow(clippy::cast_precision_loss, reason = "core counts are far too small to lose precision")]
pub fn percent(milli: u64) -> String {
    format!("{:.1}%", milli as f64 / 10.0)
}

/// The summary row of one container.
#[derive(Serialize)]
struct SummaryRow {
    #[serde(flatten)]
    view: StatsView,
    #[serde(skip)]
    cpu: Option<Range>,
    #[serde(skip)]
    memory: Option<Range>,
    #[serde(skip)]
    bars: String,
}

const SUMMARY_COLUMNS: &[Column<SummaryRow>] = &[
    column("NAME", |line| line.view.name.clone()),
    column("SERVER", |line| line.view.server.to_string()),
    column("CPU", |line| or_dash(line.cpu.map(|cpu| percent(cpu.mean)))),
    column("CPU-MOST", |line| or_dash(line.cpu.map(|cpu| percent(cpu.most)))),
    column("MEMORY", |line| or_dash(line.memory.map(|memory| Bytes(memory.mean)))),
    column("MEMORY-MOST", |line| or_dash(line.memory.map(|memory| Bytes(memory.most)))),
    column("CPU-BARS", |line| line.bars.clone()),
];

/// One container's usage in one time bucket.
#[derive(Debug, PartialEq, Eq, Serialize)]
struct Bucket {
    from: Timestamp,
    cpu: Range,
    memory: Range,
}

const BUCKET_COLUMNS: &[Column<Bucket>] = &[
    column("FROM", |step| format_time_of_day(step.from, &TimeZone::system())),
    column("CPU-LEAST", |step| percent(step.cpu.least)),
    column("CPU", |step| percent(step.cpu.mean)),
    column("CPU-MOST", |step| percent(step.cpu.most)),
    column("MEMORY-LEAST", |step| Bytes(step.memory.least).to_string()),
    column("MEMORY", |step| Bytes(step.memory.mean).to_string()),
    column("MEMORY-MOST", |step| Bytes(step.memory.most).to_string()),
];

/// Formats a timestamp as the time of day, `HH:MM`.
fn format_time_of_day(at: Timestamp, zone: &TimeZone) -> String {
    let at = i64::try_from(at.0).ok().and_then(|at| jiff::Timestamp::from_millisecond(at).ok());
    or_dash(at.map(|at| zone.to_datetime(at).strftime("%H:%M")))
}

/// Returns the shortest bucket length with which the period `over` fits into `lines` rows.
fn bucket_length(over: Span, lines: u64) -> Span {
    let steps = BUCKET_MINUTES.map(|minutes| Span::seconds(minutes * 60));
    let fits = |step: &Span| over.0 / step.0 + 2 <= lines;
    steps.into_iter().find(fits).unwrap_or(Span::seconds(3_600))
}

/// Groups samples into buckets of length `step`, aligned to the clock.
fn group_into_buckets(samples: &[Sample], step: Span) -> Vec<Bucket> {
    let mut parts: BTreeMap<u64, Vec<Sample>> = BTreeMap::new();
    for sample in samples {
        parts.entry(sample.at.0 / step.0.max(1)).or_default().push(*sample);
    }
    let whole = |(number, part): (u64, Vec<Sample>)| {
        Some(Bucket { from: Timestamp(number * step.0), cpu: Range::from_cpu(&part)?, memory: Range::from_memory(&part)? })
    };
    parts.into_iter().filter_map(whole).collect()
}

/// Draws a sparkline of the mean CPU usage in `count` equal parts of a period. A part without samples is blank.
fn sparkline(samples: &[Sample], from: Timestamp, to: Timestamp, count: usize) -> String {
    const BLOCKS: [char; 8] = ['▁', '▂', '▃', '▄', '▅', '▆', '▇', '█'];
    let long = to.since(from).0.max(1);
    let mut parts = vec![Vec::new(); count];
    for sample in samples {
        // A sample at exactly `to` belongs to the last part.
        let part = (sample.at.since(from).0.saturating_mul(count as u64) / long).min(count.saturating_sub(1) as u64);
        if let Some(part) = usize::try_from(part).ok().and_then(|part| parts.get_mut(part)) {
            part.push(u64::from(sample.cpu_milli));
        }
    }
    let means: Vec<_> = parts.iter().map(|part| Range::from_values(part).map(|range| range.mean)).collect();
    let height = means.iter().flatten().max().copied().unwrap_or(0).max(MIN_SCALE_MILLICORES);
    let block = |mean: u64| usize::try_from(mean * 7 / height).ok().and_then(|block| BLOCKS.get(block)).copied();
    let text: String = means.into_iter().map(|mean| mean.and_then(block).unwrap_or(' ')).collect();
    text.trim_end().to_owned()
}

/// Builds one summary row per container. Adds a sparkline if the terminal's width, `columns`, is known.
fn summary_rows(all: Vec<StatsView>, columns: Option<usize>) -> Vec<SummaryRow> {
    let longest = |text: fn(&StatsView) -> usize| all.iter().map(text).max().unwrap_or(0);
    let names = longest(|view| view.name.len()) + longest(|view| view.server.as_str().len()).max(6);
    let count = columns.map(|columns| columns.saturating_sub(names + RESERVED_WIDTH).clamp(BAR_COUNT_RANGE.0, BAR_COUNT_RANGE.1));
    let from = all.iter().flat_map(|view| view.samples.first()).map(|first| first.at).min().unwrap_or_default();
    let line = |view: StatsView| SummaryRow {
        cpu: Range::from_cpu(&view.samples),
        memory: Range::from_memory(&view.samples),
        bars: count.map(|count| sparkline(&view.samples, from, view.at, count)).unwrap_or_default(),
        view,
    };
    all.into_iter().map(line).collect()
}

/// Fetches the usage history of the named containers, or of all containers if `names` is empty.
pub async fn fetch_history(client: &Client, names: &[String], since: Timestamp) -> Result<Vec<StatsView>> {
    let names = if names.is_empty() { String::new() } else { format!("&names={}", path::segment(&names.join(","))) };
    client.get(&format!("{}?since={}{names}", path::STATS, since.0)).await
}

/// Prints the history: time buckets for a single container in a tabular format, and otherwise one summary per container.
pub fn print_history(all: Vec<StatsView>, args: &ListArgs) -> Result<()> {
    let terminal = std::io::stdout().is_terminal();
    let (columns, rows) = terminal::size();
    let alone = match all.as_slice() {
        [one] if !args.quiet && matches!(args.output, Format::Table | Format::Wide | Format::Csv) => one.samples.as_slice(),
        _ => &[],
    };
    if let [first, .., last] = alone {
        let lines = rows.saturating_sub(RESERVED_LINES).min(MAX_ROWS);
        return output::list(
            group_into_buckets(alone, bucket_length(last.at.since(first.at), lines.into())),
            BUCKET_COLUMNS,
            args,
        );
    }
    let shown =
        if terminal { SUMMARY_COLUMNS } else { SUMMARY_COLUMNS.split_last().map_or(SUMMARY_COLUMNS, |(_, others)| others) };
    output::list(summary_rows(all, terminal.then_some(columns.into())), shown, args)
}

#[cfg(test)]
mod tests {
    use super::*;
    use api::{Name, report::InstanceStats};

    const MINUTE: u64 = 60_000;
    /// A timestamp ten minutes before a full hour.
    const START: u64 = 1_700_002_200_000;

    /// Returns one sample every 15 seconds, starting `minute` minutes after [`START`].
    fn samples(minute: u64, cpu: &[u32]) -> Vec<Sample> {
        let sample = |(n, cpu): (usize, &u32)| Sample {
            at: Timestamp(START + minute * MINUTE + n as u64 * 15_000),
            cpu_milli: *cpu,
            memory: Bytes(u64::from(*cpu) << 20),
        };
        cpu.iter().enumerate().map(sample).collect()
    }

    #[test]
    fn buckets_are_the_shortest_that_fit() {
        let minutes = |over: u64, lines| bucket_length(Span::seconds(over * 60), lines).0 / MINUTE;
        assert_eq!([minutes(10, 20), minutes(30, 20), minutes(60, 20), minutes(120, 20)], [1, 2, 5, 10]);
        assert_eq!([minutes(60, 8), minutes(120, 3), minutes(0, 0)], [10, 60, 60]);
    }

    #[test]
    fn samples_are_grouped_into_buckets() {
        let all = group_into_buckets(&samples(3, &[10, 30, 20, 40, 500, 500, 500, 500, 0]), Span::seconds(300));
        let range = |least, mean, most| Range { least, mean, most };
        assert_eq!(all.iter().map(|step| step.from.0 - START).collect::<Vec<_>>(), [0, 5 * MINUTE]);
        assert_eq!([all[0].cpu, all[1].cpu], [range(10, 262, 500), range(0, 0, 0)]);
        assert_eq!(all[0].memory, range(10 << 20, (262 << 20) + (1 << 19), 500 << 20));
        assert_eq!(format_time_of_day(all[1].from, &TimeZone::UTC), "22:55");
        assert_eq!(group_into_buckets(&[], Span::seconds(60)), []);
    }

    #[test]
    fn bars_are_positioned_by_time() {
        let bars = |samples: &[Sample]| sparkline(samples, Timestamp(START), Timestamp(START + 4 * MINUTE), 4);
        assert_eq!(bars(&samples(0, &[0, 0, 0, 0, 1000, 1000, 1000, 1000, 500, 500, 500, 500])), "▁█▄");
        assert_eq!(bars(&samples(3, &[1, 2])), "   ▁", "the container started late, and is idle");
        assert_eq!(bars(&[]), "");
    }

    #[test]
    fn several_containers_have_a_line_each() {
        let view = |name: &str, samples: Vec<Sample>| StatsView {
            name: name.to_owned(),
            server: Name::parse("server", "s1").unwrap(),
            stats: InstanceStats::default(),
            memory_limit: None,
            at: Timestamp(START + 8 * MINUTE),
            samples,
        };
        let all = || vec![view("busy", samples(0, &[900, 1100])), view("new", Vec::new())];
        let said = |line: &SummaryRow| SUMMARY_COLUMNS.iter().map(|column| (column.cell)(line)).collect::<Vec<_>>().join(" ");
        let wide = summary_rows(all(), Some(10));
        assert_eq!(said(&wide[0]), "busy s1 100.0% 110.0% 1000M 1.1G █");
        assert_eq!(said(&wide[1]), "new s1 - - - - ");
        assert_eq!(summary_rows(all(), None)[0].bars, "", "no bars when the output is not a terminal");
        let json = output::json(&wide).unwrap();
        assert!(json.contains("\"cpu_milli\": 1100") && !json.contains("bars"), "{json}");
    }
}
