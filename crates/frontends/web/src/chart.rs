//! The geometry of charts and bars. Coordinates are percentages.

use askama::Template;
use askama::filters::HtmlSafe;

use crate::page::Chart;
use crate::table::Tone;

#[derive(Template)]
#[template(path = "chart.html")]
pub struct Plot<'a> {
    chart: &'a Chart,
    means: String,
    peaks: String,
    limit: Option<f64>,
    top: f64,
    middle: f64,
    peak: f64,
    latest: Option<f64>,
    unit: String,
}

impl HtmlSafe for Plot<'_> {}

pub fn plot(chart: &Chart) -> Plot<'_> {
    let peak = chart.steps.iter().flatten().map(|step| step[1]).fold(0.0, f64::max);
    let top = axis_top(peak.max(chart.limit.unwrap_or(0.0)));
    let latest = chart.steps.iter().flatten().next_back().map(|step| step[0]);
    let unit = if chart.unit.starts_with(char::is_alphabetic) { format!(" {}", chart.unit) } else { chart.unit.clone() };
    let (mut means, mut peaks, mut index) = (String::new(), String::new(), 0);
    let (x, y) = (|index: usize| percent(&(index as f64 / chart.steps.len() as f64)), |value: f64| percent(&(1.0 - value / top)));
    // Steps without a measurement leave a gap.
    for run in chart.steps.split(Option::is_none) {
        let line = |which: usize| {
            let points = run.iter().flatten().zip(index..).map(|(step, index)| format!("{},{}", x(index), y(step[which])));
            format!("{}H{}", Vec::from_iter(points).join(" "), x(index + run.len()))
        };
        if !run.is_empty() {
            means += &format!("M{}", line(0));
            peaks += &format!("M{},100 {}V100", x(index), line(1));
        }
        index += run.len() + 1;
    }
    Plot { chart, means, peaks, limit: chart.limit.map(y), top, middle: top / 2.0, peak, latest, unit }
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
    fn axes_have_whole_numbers() {
        assert_eq!([0.0, 0.1, 3.0, 100.0, 128.0, 2049.0].map(axis_top), [2.0, 2.0, 4.0, 100.0, 140.0, 4000.0]);
    }
}
