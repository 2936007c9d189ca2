//! The geometry of charts and bars. Coordinates are percentages.

use askama::Template;
use askama::filters::HtmlSafe;

use crate::page::Chart;
use crate::table::Tone;

#[derive(Template)]
#[template(path = "chart.html")]
pub struct Plot<'a> {
    chart: &'a Chart,
    line: String,
    limit: Option<f64>,
    top: f64,
    middle: f64,
    peak: f64,
    latest: Option<f64>,
    unit: String,
    since: String,
    until: String,
}

impl HtmlSafe for Plot<'_> {}

pub fn plot(chart: &Chart) -> Plot<'_> {
    let points: Vec<_> = chart.points.iter().filter(|point| point.1.is_finite()).collect();
    let start = points.first().map_or(0, |point| point.0);
    let millis = points.last().map_or(0, |point| point.0.saturating_sub(start));
    let peak = points.iter().map(|point| point.1).fold(0.0, f64::max);
    let top = axis_top(peak.max(chart.limit.unwrap_or(0.0)));
    let y = |value: f64| percent(&(1.0 - value / top));
    let x = |time: u64| percent(&(time.saturating_sub(start) as f64 / millis as f64));
    let latest = points.last().map(|point| point.1);
    let mut line: Vec<_> = points.iter().map(|point| format!("{},{}", x(point.0), y(point.1))).collect();
    line.extend(latest.filter(|_| millis == 0).map(|value| format!("100,{}", y(value))));
    let unit = if chart.unit.starts_with(char::is_alphabetic) { format!(" {}", chart.unit) } else { chart.unit.clone() };
    let (since, until) = (if millis == 0 { String::new() } else { clock(start) }, clock(start + millis));
    Plot { chart, line: line.join(" "), limit: chart.limit.map(y), top, middle: top / 2.0, peak, latest, unit, since, until }
}

/// Returns the time of day in UTC.
fn clock(millis: u64) -> String {
    let seconds = millis / 1000;
    format!("{:02}:{:02}:{:02}", seconds / 3600 % 24, seconds / 60 % 60, seconds % 60)
}

/// Returns a round number that is at least the value. Its half is whole, so small variations of an idle workload stay flat.
fn axis_top(value: f64) -> f64 {
    let half = (value / 2.0).max(1.0);
    let step = 10_f64.powf(half.log10().floor()).round();
    (half / step).ceil() * step * 2.0
}

fn figure(value: &f64) -> f64 {
    let scale = if *value < 10.0 { 100.0 } else { 1.0 };
    (value * scale).round() / scale
}

pub fn percent(share: &f64) -> f64 {
    if share.is_nan() { 0.0 } else { (share.clamp(0.0, 1.0) * 1000.0).round() / 10.0 }
}

/// Returns the tone, start and width of each part of a bar.
pub fn segments(parts: &[(Tone, u32, String)]) -> Vec<(Tone, f64, f64)> {
    let total: f64 = parts.iter().map(|part| f64::from(part.1)).sum();
    let mut start = 0.0;
    let mut segments = Vec::new();
    for (tone, count, _) in parts {
        let share = f64::from(*count) / total;
        segments.push((*tone, percent(&start), percent(&share)));
        start += share;
    }
    segments
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn axes_have_whole_numbers_and_times_of_day() {
        assert_eq!([0.0, 0.1, 3.0, 100.0, 128.0, 2049.0].map(axis_top), [2.0, 2.0, 4.0, 100.0, 140.0, 4000.0]);
        assert_eq!([86_399_999, 90_061_000].map(clock), ["23:59:59", "01:01:01"]);
    }
}
