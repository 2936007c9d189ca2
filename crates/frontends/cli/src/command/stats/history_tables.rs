//! Prints usage histories: each metric's mean and peak, and for a single object also a timeline with its deployments.

use crate::output::{self, Column, Format, ListArgs, column, message::note, or_dash};
use api::{
    Bytes, Result, Timestamp,
    history::{Metric, Series, UsageHistory},
    object::ObjectKind,
};
use jiff::tz::TimeZone;
use serde::Serialize;
use std::ops::Range;

/// The lengths of a timeline's rows to choose from, in minutes.
const ROW_MINUTES: [u64; 10] = [1, 2, 5, 15, 30, 60, 120, 360, 720, 1_440];
/// The most whole rows of a timeline, which gives a month a row for each day.
const ROWS_MAX: usize = 30;

/// The history of one object.
#[derive(Serialize)]
pub struct ObjectHistory {
    pub kind: ObjectKind,
    pub name: String,
    #[serde(flatten)]
    pub history: UsageHistory,
}

/// The cells of a row.
type Cells = Vec<String>;

const SUMMARY: &[Column<Cells>] =
    &[cell::<0>("NAME"), cell::<1>("METRIC"), cell::<2>("MEAN"), cell::<3>("PEAK"), cell::<4>("PEAK-AT")];

// A row of a timeline has its time, its deployments, and the mean and the peak of each series.
const USAGE_TIMELINE: &[Column<Cells>] = &[
    cell::<0>("FROM"),
    cell::<2>("CPU"),
    cell::<3>("CPU-PEAK"),
    cell::<4>("MEMORY"),
    cell::<5>("MEMORY-PEAK"),
    cell::<6>("DISK"),
    cell::<10>("RECEIVED"),
    cell::<12>("SENT"),
    cell::<1>("DEPLOYED"),
];
const SITE_TIMELINE: &[Column<Cells>] = &[
    cell::<0>("FROM"),
    cell::<2>("REQUESTS"),
    cell::<3>("REQUESTS-PEAK"),
    cell::<4>("ERRORS"),
    cell::<6>("LATENCY"),
    cell::<7>("SLOWEST"),
    cell::<1>("DEPLOYED"),
];
const VOLUME_TIMELINE: &[Column<Cells>] = &[cell::<0>("FROM"), cell::<2>("DISK"), cell::<3>("DISK-PEAK")];

const fn cell<const AT: usize>(head: &'static str) -> Column<Cells> {
    column(head, |cells| or_dash(cells.get(AT)))
}

pub fn print(all: Vec<ObjectHistory>, args: &ListArgs) -> Result<()> {
    if args.quiet || matches!(args.output, Format::Json | Format::Yaml | Format::Name) {
        return output::list(all, &[column("NAME", |one: &ObjectHistory| one.name.clone())], args);
    }
    if let ([one], Format::Table | Format::Wide) = (all.as_slice(), args.output) {
        let columns = match one.kind {
            ObjectKind::Site => SITE_TIMELINE,
            ObjectKind::Volume => VOLUME_TIMELINE,
            ObjectKind::Server | ObjectKind::Container => &USAGE_TIMELINE[..USAGE_TIMELINE.len() - 1],
            _ => USAGE_TIMELINE,
        };
        let rows = timeline(&one.history);
        if rows.is_empty() {
            note("nothing was measured in this period");
        } else {
            output::list(rows, columns, &ListArgs::default())?;
            output::print("\n")?;
        }
    }
    output::list(all.iter().flat_map(summary).collect(), SUMMARY, args)
}

fn summary(ObjectHistory { kind, name, history }: &ObjectHistory) -> Vec<Cells> {
    let row = |series: &Series| {
        let steps = 0..series.mean.len();
        let at = peak(series, &steps).filter(|(_, value)| *value > 0.0).map(|(index, _)| format_time(start_of(history, index)));
        let [mean, peak] = mean_and_peak(history, series, &steps);
        vec![format!("{}/{name}", kind.as_str()), label(series.metric).to_owned(), mean, peak, or_dash(at)]
    };
    history.series.iter().map(row).collect()
}

/// Returns the rows from the first measurement or deployment on. They begin at round local times.
fn timeline(history: &UsageHistory) -> Vec<Cells> {
    let (step, means) = (history.step.0.max(1), history.series.first().map_or(&[][..], |series| &series.mean));
    let deployed = history.deployments.first().map(|mark| (mark.at.since(history.start).0 / step) as usize);
    let first = means.iter().position(Option::is_some).into_iter().chain(deployed).min();
    let indices = Vec::from_iter(first.unwrap_or(means.len())..means.len());
    let fits = |length: &u64| *length >= step && indices.len() <= (length / step) as usize * ROWS_MAX + 1;
    let length = ROW_MINUTES.into_iter().map(|minutes| minutes * 60_000).find(fits).unwrap_or(step);
    let zone = TimeZone::system();
    let row_number = |index: &usize| {
        let at = start_of(history, *index);
        at.0.saturating_add_signed(i64::from(zone.to_offset(instant(at)).seconds()) * 1_000) / length
    };
    indices
        .chunk_by(|a, b| row_number(a) == row_number(b))
        .map(|part| timeline_row(history, part[0]..part[0] + part.len()))
        .collect()
}

fn timeline_row(history: &UsageHistory, steps: Range<usize>) -> Cells {
    let period = start_of(history, steps.start)..start_of(history, steps.end);
    let deployed = match Vec::from_iter(history.deployments.iter().filter(|mark| period.contains(&mark.at))).as_slice() {
        [] => String::new(),
        [only] => only.label.clone(),
        [earlier @ .., last] => format!("{} and {} more", last.label, earlier.len()),
    };
    let values = history.series.iter().flat_map(|series| mean_and_peak(history, series, &steps));
    [format_time(period.start), deployed].into_iter().chain(values).collect()
}

/// Formats the mean and the peak of some steps. Latencies are weighted by the number of requests.
fn mean_and_peak(history: &UsageHistory, series: &Series, steps: &Range<usize>) -> [String; 2] {
    let requests = history.series.iter().find(|other| other.metric == Metric::Requests && series.metric == Metric::Latency);
    let weight = |index: usize| requests.map_or(Some(1.0), |requests| *requests.mean.get(index)?);
    let values = steps.clone().filter_map(|index| series.mean.get(index)?.zip(weight(index)));
    let (sum, weights) = values.fold((0.0, 0.0), |(sum, weights), (value, weight)| (sum + value * weight, weights + weight));
    [(weights > 0.0).then(|| sum / weights), peak(series, steps).map(|(_, value)| value)]
        .map(|value| or_dash(value.map(|value| format_value(series.metric, value))))
}

/// Returns the index and the value of the first highest step.
fn peak(series: &Series, steps: &Range<usize>) -> Option<(usize, f64)> {
    steps.clone().rev().filter_map(|index| Some((index, (*series.peak.get(index)?)?))).max_by(|a, b| a.1.total_cmp(&b.1))
}

const fn start_of(history: &UsageHistory, index: usize) -> Timestamp {
    Timestamp(history.start.0 + history.step.0 * index as u64)
}

fn instant(at: Timestamp) -> jiff::Timestamp {
    jiff::Timestamp::from_millisecond(at.0 as i64).unwrap_or_default()
}

fn format_time(at: Timestamp) -> String {
    TimeZone::system().to_datetime(instant(at)).strftime("%Y-%m-%d %H:%M").to_string()
}

fn format_value(metric: Metric, value: f64) -> String {
    match metric {
        Metric::Cpu => format!("{:.1}%", value * 100.0),
        Metric::Memory | Metric::Disk => Bytes(value as u64).to_string(),
        Metric::DiskIo | Metric::Received | Metric::Sent => format!("{}/s", Bytes(value as u64)),
        // A few errors in a day must not be rounded to none.
        Metric::Requests | Metric::Errors if value > 0.0 && value < 0.01 => "<0.01/s".to_owned(),
        Metric::Requests | Metric::Errors => format!("{value:.2}/s"),
        Metric::Latency => format!("{:.0}ms", value * 1_000.0),
    }
}

const fn label(metric: Metric) -> &'static str {
    match metric {
        Metric::Cpu => "cpu",
        Metric::Memory => "memory",
        Metric::Disk => "disk",
        Metric::DiskIo => "disk_io",
        Metric::Received => "received",
        Metric::Sent => "sent",
        Metric::Requests => "requests",
        Metric::Errors => "errors",
        Metric::Latency => "latency",
    }
}
