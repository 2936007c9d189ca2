//! A model of a job under load. Each instance has one CPU, and the ready instances share the load evenly.

use super::{History, Instance, ObservedJob, Readings, decide};
use api::{
    Cpu, InstanceId, Name, Timestamp,
    resource::{Autoscaler, autoscaler::LoadReading},
};

/// The length of one step of the model, in milliseconds.
pub const TICK: u64 = 100;
/// The time at which a model starts, in milliseconds. Its first instances were placed at 0.
pub const BEGIN: u64 = 3_600_000;

/// One instance.
pub struct Pod {
    pub placed: u64,
    pub ready: u64,
    pub cpu_micros: u64,
}

/// Decides the count of a [`Job`]. It is called at every tick.
pub trait Controller {
    fn count(&mut self, job: &Job) -> usize;
}

/// A job, with a record of how its count has changed.
pub struct Job {
    pub now: u64,
    pub pods: Vec<Pod>,
    /// The time from the decision to add an instance until it is ready, in milliseconds.
    pub start: u64,
    /// How long a new instance uses all of its CPU for itself, in milliseconds.
    pub busy: u64,
    /// The time and the new count of each change.
    pub changes: Vec<(u64, usize)>,
}

impl Job {
    pub fn new(count: usize, start: u64) -> Self {
        let pods = (0..count).map(|_| Pod { placed: 0, ready: 0, cpu_micros: 0 }).collect();
        Self { now: BEGIN, pods, start, busy: 0, changes: Vec::new() }
    }

    /// Returns the instances that are ready, each with its index.
    pub fn ready(&self) -> impl Iterator<Item = (usize, &Pod)> {
        self.pods.iter().enumerate().filter(|(_, pod)| pod.ready <= self.now)
    }

    /// Runs for `millis` under a load in thousandths of a CPU.
    pub fn run(&mut self, controller: &mut dyn Controller, load: u64, millis: u64) {
        for _ in 0..millis / TICK {
            let (count, now) = (controller.count(self), self.now);
            if count != self.pods.len() {
                self.changes.push((now, count));
                self.pods.resize_with(count, || Pod { placed: now, ready: now + self.start, cpu_micros: 0 });
            }
            let share = (load / self.ready().count().max(1) as u64).min(1_000);
            for pod in &mut self.pods {
                let serving = if pod.ready <= now { share } else { 0 };
                pod.cpu_micros += TICK * if now < pod.placed + self.busy { 1_000 } else { serving };
            }
            self.now += TICK;
        }
    }
}

/// Roost's autoscaler, which samples once per second.
pub struct Roost {
    pub rule: Autoscaler,
    pub history: Option<History>,
    /// The offset of the samples within each second, in milliseconds.
    pub phase: u64,
    /// Whether the agents answer.
    pub has_readings: bool,
}

impl Roost {
    /// Creates a rule for 2 to 100 instances at 50 % CPU.
    pub fn new(phase: u64) -> Self {
        Self { rule: Autoscaler { cpu: Some(50), ..Autoscaler::new(2, 100) }, history: None, phase, has_readings: true }
    }
}

impl Controller for Roost {
    fn count(&mut self, job: &Job) -> usize {
        if job.now % 1_000 != self.phase {
            return job.pods.len();
        }
        let mut observed = ObservedJob { count: job.pods.len() as u32, ..ObservedJob::default() };
        let (mut readings, now) = (Readings::default(), Timestamp(job.now));
        for (at, pod) in job.ready() {
            let instance = instance(pod.placed + at as u64, Timestamp(pod.placed));
            if self.has_readings {
                let reading = LoadReading { uptime: job.now, cpu_micros: pod.cpu_micros, ..LoadReading::default() };
                readings.instances.insert(instance.id, reading);
            }
            observed.serving.push(instance);
        }
        let history = self.history.get_or_insert_with(|| History::new(observed.count, now));
        history.record(&self.rule, &observed, &readings, now);
        decide(&self.rule, &observed, Some(history), now).count as usize
    }
}

/// Returns an instance with one CPU.
pub fn instance(id: u64, placed: Timestamp) -> Instance {
    let Ok(server) = Name::parse("server", "s1") else { unreachable!("s1 is a name") };
    Instance { id: InstanceId(id), server, placed, restarts: 0, cpu_limit: Some(Cpu(1_000)), cpu_basis: None, memory_limit: None }
}
