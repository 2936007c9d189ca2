//! Compares the autoscaler with a model of Kubernetes' `HorizontalPodAutoscaler` (HPA) after a step in load.
//!
//! The model has the documented defaults for scaling up: a run every 15 s, a tolerance of 10 %, and at most 100 % or four pods
//! more in one run. Pods that are not ready or have no metrics count as idle when the others ask for more.

use super::model::{Controller, Job, Roost, TICK};
use std::{collections::BTreeMap, fmt::Write as _};

/// The period of the HPA, and that of metrics-server in its standard manifest, in milliseconds.
const PERIOD: u64 = 15_000;
/// The CPU target, in thousandths of a pod's request.
const TARGET: u64 = 500;
/// The time for which a trace runs before its step, and after it besides the starts, in milliseconds.
const SPANS: (u64, u64) = (45_000, 160_000);

/// The model of the HPA.
struct Hpa {
    /// The offset of the runs within [`PERIOD`].
    phase: u64,
    /// The offset of the scrapes within [`PERIOD`]. Without it, the HPA sees the use of the latest tick, as no real one does.
    scrape_phase: Option<u64>,
    /// The CPU time of each ready pod at the latest scrape.
    scraped: BTreeMap<usize, u64>,
    /// The mean use of each pod that was ready at the last two scrapes, in thousandths of a CPU.
    metrics: Vec<u64>,
}

impl Controller for Hpa {
    fn count(&mut self, job: &Job) -> usize {
        let at = job.now % PERIOD;
        if self.scrape_phase.map_or(at == self.phase || at + TICK == self.phase, |phase| at == phase) {
            let window = if self.scrape_phase.is_some() { PERIOD } else { TICK };
            let scraped: BTreeMap<usize, u64> = job.ready().map(|(at, pod)| (at, pod.cpu_micros)).collect();
            self.metrics = scraped.iter().filter_map(|(at, micros)| Some((micros - self.scraped.get(at)?) / window)).collect();
            self.scraped = scraped;
        }
        let (count, total) = (job.pods.len(), self.metrics.iter().sum::<u64>());
        if at != self.phase || total * 10 <= TARGET * count as u64 * 11 {
            return count;
        }
        (total.div_ceil(TARGET) as usize).min(count + count.max(4))
    }
}

/// The results of one controller, over all the moments of its cycle at which the step can happen.
pub struct Outcome {
    /// The mean time until enough instances are ready, in seconds.
    pub mean: f64,
    /// The shortest of those times.
    pub best: f64,
    /// The most instances beyond those that the load needs.
    pub overshoot: usize,
}

/// The results for a step from one CPU.
pub struct Comparison {
    pub roost: Outcome,
    pub hpa: Outcome,
    pub hpa_without_metrics_delay: Outcome,
}

/// Runs a step from one CPU to `cpus`, with instances that take `start` milliseconds to get ready.
pub fn compare(cpus: u64, start: u64) -> Comparison {
    let hpa = |phase, scrape_phase| Hpa { phase, scrape_phase, scraped: BTreeMap::new(), metrics: Vec::new() };
    let phases = || (0..PERIOD).step_by(1_000);
    let both_phases = phases().flat_map(|run| (0..PERIOD).step_by(3_000).map(move |scrape| (run + 500, scrape)));
    Comparison {
        roost: measure((0..1_000).step_by(100).map(Roost::new), cpus, start),
        hpa: measure(both_phases.map(|(run, scrape)| hpa(run, Some(scrape))), cpus, start),
        hpa_without_metrics_delay: measure(phases().map(|run| hpa(run + 500, None)), cpus, start),
    }
}

fn measure(controllers: impl Iterator<Item = impl Controller>, cpus: u64, start: u64) -> Outcome {
    let (needed, mut times, mut overshoot) = ((cpus * 1_000 / TARGET) as usize, Vec::new(), 0);
    // Either controller may stop at a count that is within its tolerance.
    let enough = (needed * 10).div_ceil(11);
    for mut controller in controllers {
        let mut job = Job::new(2, start);
        job.run(&mut controller, 1_000, SPANS.0);
        let step = job.now;
        job.run(&mut controller, cpus * 1_000, SPANS.1 + 4 * start);
        times.push(job.pods.get(enough - 1).map_or(f64::INFINITY, |last| (last.ready - step) as f64 / 1e3));
        overshoot = job.changes.iter().map(|(_, count)| count.saturating_sub(needed)).fold(overshoot, usize::max);
    }
    let best = times.iter().copied().fold(f64::INFINITY, f64::min);
    Outcome { mean: times.iter().sum::<f64>() / times.len() as f64, best, overshoot }
}

/// Returns a Markdown table of several steps.
pub fn table() -> String {
    let mut text =
        "| load | start | Roost | overshoot | HPA | its best | ratio | HPA without metrics delay | ratio |\n".to_owned();
    text += "|---|---:|---:|---:|---:|---:|---:|---:|---:|\n";
    for (cpus, start) in [(8, 5_000), (8, 1_000), (8, 30_000), (4, 5_000), (3, 5_000)] {
        let Comparison { roost, hpa, hpa_without_metrics_delay: ideal } = compare(cpus, start);
        let _ = write!(text, "| 1 to {cpus} CPUs | {} s | {:.1} s | {} ", start / 1_000, roost.mean, roost.overshoot);
        let _ = write!(text, "| {:.1} s | {:.1} s | {:.2} ", hpa.mean, hpa.best, roost.mean / hpa.mean);
        let _ = writeln!(text, "| {:.1} s | {:.2} |", ideal.mean, roost.mean / ideal.mean);
    }
    text
}
