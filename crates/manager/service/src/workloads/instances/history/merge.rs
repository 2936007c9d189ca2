//! Adds up the steps of several servers.

use api::{
    Span, Timestamp,
    history::{Metric, Series},
    report::history::{Resolution, Row, Step, StepQuery, column},
};
use std::collections::{BTreeMap, BTreeSet};

/// The steps of a response.
#[derive(Clone, Copy)]
pub struct Period {
    pub resolution: Resolution,
    first: u64,
    pub count: u64,
}

impl Period {
    /// Returns the shortest steps that are kept for the whole time.
    pub fn new(since: Span, now: Timestamp) -> Self {
        let resolution = Resolution::ALL.into_iter().find(|own| since.0 <= own.retention().0).unwrap_or(Resolution::Hour);
        let first = resolution.number(Timestamp(now.0.saturating_sub(since.0.min(resolution.retention().0))));
        Self { resolution, first, count: resolution.number(now) - first + 1 }
    }

    pub const fn start_of(self, index: u64) -> Timestamp {
        Timestamp((self.first + index) * self.resolution.step().0)
    }

    pub const fn query(self, keys: BTreeSet<String>) -> StepQuery {
        StepQuery { resolution: self.resolution, last: Some(self.first + self.count - 1), count: self.count, keys }
    }
}

/// The revisions of a job that ran, by the index of the step.
pub type Revisions = BTreeMap<u64, BTreeSet<u32>>;

/// The sum of the answers so far.
pub struct Merged {
    period: Period,
    steps: Vec<Sum>,
    /// The revisions by the key of the job's row.
    pub revisions: BTreeMap<String, Revisions>,
}

#[derive(Clone, Default)]
struct Sum {
    /// The longest time for which one of the servers measured.
    seconds: f64,
    totals: [f64; column::COUNT],
    /// The sums of the peaks of the rows that have the same [`Row::minutes`].
    peaks: BTreeMap<u64, [f64; column::COUNT]>,
    /// The highest peak of any one row.
    highest: [f64; column::COUNT],
}

impl Merged {
    pub fn new(period: Period) -> Self {
        Self { period, steps: vec![Sum::default(); period.count as usize], revisions: BTreeMap::new() }
    }

    /// Adds the values of the rows with these keys, and the revisions of all rows.
    pub fn add(&mut self, step: &Step, keys: &BTreeSet<String>) {
        let index = step.number.wrapping_sub(self.period.first);
        let Some(sum) = self.steps.get_mut(index as usize) else { return };
        for (key, row) in &step.rows {
            if keys.contains(key) {
                sum.add(row, step.seconds.into());
            }
            if !row.revisions.is_empty() {
                self.revisions.entry(key.clone()).or_default().entry(index).or_default().extend(&row.revisions);
            }
        }
    }

    pub fn series(&self, metric: Metric) -> Series {
        let (mean, peak) = self.steps.iter().map(|sum| sum.mean_and_peak(metric).unzip()).unzip();
        Series { metric, mean, peak }
    }
}

impl Sum {
    fn add(&mut self, row: &Row, seconds: f64) {
        self.seconds = self.seconds.max(seconds);
        let peaks = self.peaks.entry(row.minutes).or_default();
        for (at, (total, peak)) in row.cells.iter().take(column::COUNT).enumerate() {
            self.totals[at] += f64::from(*total);
            peaks[at] += f64::from(*peak);
            self.highest[at] = self.highest[at].max(f64::from(*peak));
        }
    }

    fn mean_and_peak(&self, metric: Metric) -> Option<(f64, f64)> {
        let at = column_of(metric);
        let (divisor, peak) = match metric {
            Metric::Latency => (self.totals[column::REQUESTS], self.highest[at]),
            _ => (self.seconds, self.concurrent_peak(at)),
        };
        let scale = if matches!(metric, Metric::Memory | Metric::Disk) { 1.0 } else { 1e6 };
        let rounded = |value: f64| (value * scale).round() / scale;
        (divisor > 0.0).then(|| (rounded((self.totals[at] / divisor).min(peak)), rounded(peak)))
    }

    /// Returns the highest sum of the peaks of rows that share a minute. An instance that moved is thus not counted twice.
    fn concurrent_peak(&self, at: usize) -> f64 {
        // The sum can rise only in a minute in which a row begins.
        let beginnings = self.peaks.keys().fold(0, |all, minutes| all | (minutes & !(minutes << 1)));
        let sum = |bit: u64| self.peaks.iter().filter(|(minutes, _)| *minutes & bit != 0).map(|(_, peaks)| peaks[at]).sum();
        (0..u64::BITS - beginnings.leading_zeros())
            .map(|minute| 1 << minute)
            .filter(|bit| beginnings & bit != 0)
            .map(sum)
            .fold(0.0, f64::max)
    }
}

const fn column_of(metric: Metric) -> usize {
    match metric {
        Metric::Cpu => column::CPU,
        Metric::Memory => column::MEMORY,
        Metric::Disk => column::DISK,
        Metric::DiskIo => column::DISK_IO,
        Metric::Received => column::RECEIVED,
        Metric::Sent => column::SENT,
        Metric::Requests => column::REQUESTS,
        Metric::Errors => column::ERRORS,
        Metric::Latency => column::LATENCY,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_period_fits_into_its_ring() {
        let steps = |hours: u64| Period::new(Span::seconds(hours * 3_600), Timestamp(1_800_000_012_345)).count;
        assert_eq!([1, 6, 24, 48, 168, 720, 1_000_000].map(steps), [61, 361, 289, 577, 169, 721, 721]);
    }

    #[test]
    fn instances_are_added_only_while_they_run_together() {
        let (mut sum, row) =
            (Sum::default(), |minutes, total| Row { minutes, cells: vec![(total, 10.0)], revisions: Vec::new() });
        assert_eq!(sum.mean_and_peak(Metric::Disk), None);
        // The first server fails after two minutes, and the second takes its instance over.
        sum.add(&row(0b00011, 1_200.0), 120.0);
        sum.add(&row(0b11100, 1_800.0), 300.0);
        assert_eq!(sum.mean_and_peak(Metric::Disk), Some((10.0, 10.0)));
        sum.add(&row(0b01000, 600.0), 300.0);
        assert_eq!(sum.mean_and_peak(Metric::Disk), Some((12.0, 20.0)));
    }

    #[test]
    fn latency_is_weighted_by_requests() {
        let mut sum = Sum::default();
        for (requests, latency) in [(9.0, (9.0, 1.0)), (1.0, (11.0, 11.0))] {
            sum.add(&Row { minutes: 1, cells: vec![(requests, 1.0), (0.0, 0.0), latency], revisions: Vec::new() }, 60.0);
        }
        assert_eq!(sum.mean_and_peak(Metric::Latency), Some((2.0, 11.0)));
    }
}
