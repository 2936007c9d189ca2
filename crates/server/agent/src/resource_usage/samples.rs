//! The recent history of instances' CPU and memory usage. It is telemetry: it is kept in memory only and never triggers an
//! action.

use driver::runtime::PodUsage;
use model::{
    primitives::{
        name::InstanceId,
        quantity::{Bytes, Timestamp},
    },
    report::Sample,
};
use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    time::Duration,
};
use tokio::time::Instant;

/// How often a sample is taken.
pub const SAMPLE_INTERVAL: Duration = Duration::from_secs(15);
/// How long samples are kept, in seconds (two hours).
const MAX_AGE_SECS: u32 = 7_200;
/// The maximum number of samples per instance, which covers [`MAX_AGE_SECS`].
const MAX_PER_INSTANCE: usize = 480;
/// The maximum number of samples across all instances, which take 8 MiB. With many instances, each has a shorter history.
const MAX_TOTAL: usize = 1 << 19;

/// The usage of all instances at one moment.
pub struct UsageReading {
    /// The wall-clock time of the reading, for display.
    pub at: Timestamp,
    /// The monotonic time of the reading, for computing rates.
    pub when: Instant,
    /// All instances on this server. The history of any other instance is dropped.
    pub instances: BTreeSet<InstanceId>,
    /// The usage of the running instances.
    pub used: BTreeMap<InstanceId, PodUsage>,
}

/// The recent CPU and memory usage samples of all instances.
#[derive(Default)]
pub struct Samples {
    last_reading: Option<Instant>,
    all: BTreeMap<InstanceId, History>,
}

/// The usage history of one instance.
struct History {
    last_reading: Instant,
    cpu_micros: u64,
    samples: VecDeque<PackedSample>,
}

/// A usage sample packed into 16 bytes.
#[derive(Clone, Copy)]
struct PackedSample {
    /// The time of the sample, in seconds since the Unix epoch.
    at: u32,
    cpu_milli: u32,
    memory: u64,
}

impl Samples {
    /// Adds a reading to the history, and drops samples that are too old or too many.
    pub fn record(&mut self, reading: &UsageReading) {
        self.all.retain(|id, _| reading.instances.contains(id));
        let at = seconds(reading.at);
        for (id, used) in &reading.used {
            // An instance that is new since the last reading started with zero CPU time. At the first reading there is no earlier
            // value to compare with.
            let last_reading = self.last_reading.unwrap_or(reading.when);
            let begun = if self.last_reading.is_some() { 0 } else { used.cpu_micros };
            let course =
                self.all.entry(*id).or_insert_with(|| History { last_reading, cpu_micros: begun, samples: VecDeque::new() });
            course.record(at, reading.when, *used);
        }
        self.last_reading = Some(reading.when);
        let capacity = capacity_per_instance(self.all.len());
        self.all.values_mut().for_each(|course| course.trim(capacity, at.saturating_sub(MAX_AGE_SECS)));
    }

    /// Returns each instance's samples from `since` onwards, oldest first.
    pub fn since(&self, since: Timestamp) -> BTreeMap<InstanceId, Vec<Sample>> {
        let from = seconds(since);
        let of = |course: &History| course.samples.iter().filter(|kept| kept.at >= from).map(|kept| kept.sample()).collect();
        self.all.iter().map(|(id, course)| (*id, of(course))).collect()
    }
}

impl History {
    fn record(&mut self, at: u32, when: Instant, used: PodUsage) {
        let passed = when.saturating_duration_since(self.last_reading).as_millis();
        // The kernel's CPU counter starts again at 0 whenever an instance restarts.
        let before = if used.cpu_micros < self.cpu_micros { 0 } else { self.cpu_micros };
        if let Some(cpu_milli) = u128::from(used.cpu_micros - before).checked_div(passed) {
            let cpu_milli = u32::try_from(cpu_milli).unwrap_or(u32::MAX);
            self.samples.push_back(PackedSample { at, cpu_milli, memory: used.memory.0 });
        }
        (self.last_reading, self.cpu_micros) = (when, used.cpu_micros);
    }

    /// Drops old samples, leaving space for the next one so that it needs no allocation.
    fn trim(&mut self, capacity: usize, oldest: u32) {
        let old = self.samples.iter().take_while(|kept| kept.at < oldest).count();
        let many = (self.samples.len() + 1).saturating_sub(capacity);
        self.samples.drain(..old.max(many).min(self.samples.len()));
        if self.samples.capacity() > capacity {
            self.samples.shrink_to(capacity);
        }
    }
}

impl PackedSample {
    fn sample(self) -> Sample {
        Sample { at: Timestamp(u64::from(self.at) * 1000), cpu_milli: self.cpu_milli, memory: Bytes(self.memory) }
    }
}

/// Returns how many samples are kept per instance, given the number of instances.
fn capacity_per_instance(instances: usize) -> usize {
    MAX_TOTAL.checked_div(instances).unwrap_or(MAX_PER_INSTANCE).clamp(1, MAX_PER_INSTANCE)
}

fn seconds(at: Timestamp) -> u32 {
    u32::try_from(at.0 / 1000).unwrap_or(u32::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    const START: u64 = 1_700_000_000;

    /// Records a reading `seconds` after the first one. Each entry of `used` is an instance id, its memory and its total CPU
    /// seconds.
    fn record_reading(samples: &mut Samples, first: Instant, seconds: u64, used: &[[u64; 3]]) {
        let used: BTreeMap<_, _> = used
            .iter()
            .map(|[id, memory, cpu]| (InstanceId(*id), PodUsage { memory: Bytes(*memory), cpu_micros: cpu * 1_000_000 }))
            .collect();
        let (at, when) = (Timestamp((START + seconds) * 1000), first + Duration::from_secs(seconds));
        samples.record(&UsageReading { at, when, instances: used.keys().copied().collect(), used });
    }

    fn cpu(samples: &Samples, id: u64) -> Vec<u32> {
        let all = samples.since(Timestamp(0));
        all.get(&InstanceId(id)).map(|all| all.iter().map(|sample| sample.cpu_milli).collect()).unwrap_or_default()
    }

    #[test]
    fn cpu_usage_is_the_difference_of_two_readings_even_across_a_restart() {
        let (mut samples, first) = (Samples::default(), base::env::timer());
        record_reading(&mut samples, first, 0, &[[1, 5, 1_000]]);
        assert!(cpu(&samples, 1).is_empty(), "how long it took for that is not known");
        record_reading(&mut samples, first, 15, &[[1, 6, 1_015], [2, 5, 3]]);
        assert_eq!((cpu(&samples, 1), cpu(&samples, 2)), (vec![1_000], vec![200]), "the second one has begun since");
        record_reading(&mut samples, first, 45, &[[1, 7, 60], [2, 5, 3]]);
        assert_eq!((cpu(&samples, 1), cpu(&samples, 2)), (vec![1_000, 2_000], vec![200, 0]));
        let last = samples.since(Timestamp((START + 16) * 1000)).remove(&InstanceId(1));
        assert_eq!(last, Some(vec![Sample { at: Timestamp((START + 45) * 1000), cpu_milli: 2_000, memory: Bytes(7) }]));
    }

    #[test]
    fn two_hours_of_samples_are_kept_for_local_instances() {
        let (mut samples, first) = (Samples::default(), base::env::timer());
        for n in 0..1_000 {
            record_reading(&mut samples, first, n * 15, &[[1, n, n], [2, n, n]]);
        }
        let kept = &samples.all[&InstanceId(1)].samples;
        assert!(
            (MAX_PER_INSTANCE - 1..=MAX_PER_INSTANCE).contains(&kept.len()) && kept.capacity() <= MAX_PER_INSTANCE,
            "{}",
            kept.len()
        );
        assert_eq!(kept.back().map(|kept| kept.memory), Some(999));
        // Instance 2 has exited but is still on the server, so its samples age out gradually.
        let instances = BTreeSet::from([InstanceId(2)]);
        let later = Timestamp((START + 15_000 + 3_600) * 1000);
        samples.record(&UsageReading { at: later, when: first + Duration::from_secs(18_600), instances, used: BTreeMap::new() });
        assert_eq!((cpu(&samples, 1).len(), cpu(&samples, 2).len()), (0, 240));
    }

    #[test]
    fn many_instances_share_the_total_capacity() {
        assert_eq!([0, 1, 1_000, 2_048, usize::MAX].map(capacity_per_instance), [480, 480, 480, 256, 1]);
        assert!(size_of::<PackedSample>() <= 24 && MAX_TOTAL * size_of::<PackedSample>() == 8 << 20);
    }
}
