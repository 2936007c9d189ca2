//! Turns the counters of the server, its pods and its sites into samples of the history.

use super::{history::Tree, responses, samples::UsageReading, store::Rows};
use crate::{
    engine::{context::AgentContext, state::State},
    pod::desired,
};
use base::sync::IgnorePoison as _;
use model::{
    InstanceId,
    object::{ObjectKind, ObjectRef},
    report::history::{Row, column},
};
use std::{collections::BTreeMap, fs, mem, path::Path};
use tokio::time::Instant;

/// The clock ticks in a second of `/proc/stat`, on every architecture that Roost runs on.
const TICKS_PER_SECOND: f32 = 100.0;

/// The last value of each column's counter, if it is known.
#[derive(Default)]
struct Counters([Option<u64>; column::COUNT]);

impl Counters {
    /// Returns how much a counter has grown. A cgroup's counters restart from zero. A pod's traffic also falls when it leaves one
    /// of its networks, so nothing is counted then.
    fn advance(&mut self, at: usize, value: u64) -> f32 {
        let after_fall = if matches!(at, column::RECEIVED | column::SENT) { 0 } else { value };
        self.0[at].replace(value).map_or(0, |before| value.checked_sub(before).unwrap_or(after_fall)) as f32
    }
}

/// The counters at the last sample.
#[derive(Default)]
pub struct Recorder {
    last_sample: Option<Instant>,
    server: Counters,
    interfaces: BTreeMap<String, Counters>,
    pods: BTreeMap<InstanceId, Counters>,
}

impl Recorder {
    /// Records a sample. The first call only reads the counters, because the period that they cover is unknown.
    pub fn record(&mut self, ctx: &AgentContext, reading: &UsageReading) {
        let seconds = self.last_sample.map_or(0.0, |last| reading.when.saturating_duration_since(last).as_secs_f32());
        responses::collect(ctx);
        let mut rows = mem::take(&mut *ctx.history.responses.lock().ignore_poison());
        self.add_pods(ctx, reading, seconds, &mut rows);
        add(row(&mut rows, ObjectKind::Server, ctx.server.as_str()), &self.read_server(&ctx.state_dir, seconds));
        for (tree, size) in ctx.history.sizes.lock().ignore_poison().iter() {
            if let Tree::Volume(name) = tree {
                add(row(&mut rows, ObjectKind::Volume, name), &[*size as f32 * seconds]);
            }
        }
        self.last_sample = Some(reading.when);
        if seconds > 0.0 {
            // The peak of one sample is its mean. Only latencies come with a peak of their own.
            let cells = rows.values_mut().flat_map(|row| &mut row.cells).filter(|(_, peak)| *peak == 0.0);
            cells.for_each(|(total, peak)| *peak = *total / seconds);
            ctx.history.store.record(reading.at, seconds, &rows);
        }
    }

    fn add_pods(&mut self, ctx: &AgentContext, reading: &UsageReading, seconds: f32, rows: &mut Rows) {
        self.pods.retain(|id, _| reading.instances.contains(id));
        let mut pods = Vec::with_capacity(reading.used.len());
        for id in reading.instances.iter().copied() {
            // The counters of a pod that is new since the last sample have started from zero.
            let counters = self.pods.entry(id).or_insert(Counters([self.last_sample.map(|_| 0); column::COUNT]));
            let Some(used) = reading.used.get(&id) else { continue };
            let mut totals = [0.0; column::COUNT];
            let size = ctx.history.sizes.lock().ignore_poison().get(&Tree::WritableLayers(id)).copied();
            totals[column::DISK] = size.unwrap_or(0) as f32 * seconds;
            totals[column::MEMORY] = used.memory.0 as f32 * seconds;
            totals[column::CPU] = counters.advance(column::CPU, used.cpu_micros) / 1e6;
            totals[column::DISK_IO] = counters.advance(column::DISK_IO, ctx.drivers.inspect.disk_io(id));
            if let Ok((received, sent)) = ctx.drivers.network.traffic(id) {
                totals[column::RECEIVED] = counters.advance(column::RECEIVED, received);
                totals[column::SENT] = counters.advance(column::SENT, sent);
            }
            pods.push((id, totals));
        }
        add_workloads(&ctx.lock(), &pods, rows);
    }

    fn read_server(&mut self, state_dir: &Path, seconds: f32) -> [f32; column::COUNT] {
        let (mut totals, read) = ([0.0; column::COUNT], |path| fs::read_to_string(path).ok());
        totals[column::DISK] = super::used_disk(state_dir) as f32 * seconds;
        totals[column::MEMORY] = read("/proc/meminfo").map_or(0, |text| super::used_memory(&text)) as f32 * seconds;
        let busy = read("/proc/stat").map(|text| super::parse_ticks(&text).busy);
        for (at, value) in [(column::CPU, busy), (column::DISK_IO, read("/proc/vmstat").map(|text| paged_bytes(&text)))] {
            // These counters never restart, but a hypervisor's steal time can go back.
            self.server.0[at] = self.server.0[at].min(value);
            totals[at] = value.map_or(0.0, |value| self.server.advance(at, value));
        }
        totals[column::CPU] /= TICKS_PER_SECOND;
        let mut known = mem::take(&mut self.interfaces);
        for (name, received, sent) in read("/proc/net/dev").unwrap_or_default().lines().filter_map(uplink_traffic) {
            let counters = self.interfaces.entry(name.to_owned()).or_insert(known.remove(name).unwrap_or_default());
            totals[column::RECEIVED] += counters.advance(column::RECEIVED, received);
            totals[column::SENT] += counters.advance(column::SENT, sent);
        }
        totals
    }
}

fn row<'a>(rows: &'a mut Rows, kind: ObjectKind, name: &str) -> &'a mut Row {
    rows.entry(ObjectRef::new(kind, name).path()).or_default()
}

fn add(row: &mut Row, totals: &[f32]) {
    row.cells.resize(row.cells.len().max(totals.len()), (0.0, 0.0));
    row.cells.iter_mut().zip(totals).for_each(|((sum, _), total)| *sum += total);
}

/// Adds each pod's totals and revision to the row of its job or container. A run counts for the job that it is a run of.
fn add_workloads(state: &State, pods: &[(InstanceId, [f32; column::COUNT])], rows: &mut Rows) {
    let mut sums: BTreeMap<(bool, &str), Row> = BTreeMap::new();
    for (id, totals) in pods {
        let Some(record) = state.pods.get(id).map(|pod| &pod.record) else { continue };
        let name = record.run_of.as_ref().map_or(desired::workload(&record.display), |job| job.as_str());
        let sum = sums.entry((desired::is_job(&record.display), name)).or_default();
        state.desired(*id).and_then(|desired| desired.pod.revision).into_iter().for_each(|revision| sum.add_revision(revision));
        add(sum, totals);
    }
    for ((is_job, name), sum) in sums {
        row(rows, if is_job { ObjectKind::Job } else { ObjectKind::Container }, name).add(&sum);
    }
}

/// Returns the bytes read from and written to all disks. `/proc/vmstat` gives them in KiB.
fn paged_bytes(vmstat: &str) -> u64 {
    let values = vmstat.lines().filter_map(|line| line.strip_prefix("pgpgin ").or(line.strip_prefix("pgpgout ")));
    values.filter_map(|value| value.parse::<u64>().ok()).sum::<u64>().saturating_mul(1024)
}

/// Parses a line of `/proc/net/dev` into the name and the received and sent bytes of a network card. Bridges, bonds, VLANs and
/// tunnels would count its traffic again. The card of a server that is itself a container has no device, and is known by its name.
fn uplink_traffic(line: &str) -> Option<(&str, u64, u64)> {
    let (name, numbers) = line.trim_start().split_once(':')?;
    let is_card = name.strip_prefix("eth").is_some_and(|number| number.parse::<u8>().is_ok())
        || Path::new("/sys/class/net").join(name).join("device").exists();
    let mut numbers = is_card.then(|| numbers.split_whitespace())?;
    Some((name, numbers.next()?.parse().ok()?, numbers.nth(7)?.parse().ok()?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_counter_that_is_new_or_falls_causes_no_spike() {
        let mut counters = Counters::default();
        assert_eq!([9_000, 9_010, 4, 6].map(|value| counters.advance(column::CPU, value)), [0.0, 10.0, 4.0, 2.0]);
        assert_eq!([9_000, 9_010, 8_000, 8_002].map(|value| counters.advance(column::SENT, value)), [0.0, 10.0, 0.0, 2.0]);
    }

    #[test]
    fn traffic_is_counted_only_at_network_cards() {
        let lines = ["lo", "eth0", "eth0.7", "roost0"].map(|name| format!("  {name}:11 1 0 0 0 0 0 0 22 2 0 0 0 0 0 0"));
        assert_eq!(Vec::from_iter(lines.iter().filter_map(|line| uplink_traffic(line))), [("eth0", 11, 22)]);
        assert_eq!(paged_bytes("nr_dirty 9\npgpgin 1\npgpgout 2\npswpin 4\n"), 3_072);
    }
}
