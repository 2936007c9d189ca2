//! Measures the resource usage of the server and of its pods, and records its history.

pub mod history;
mod pace;
mod recorder;
mod responses;
pub mod samples;
mod sizes;
mod store;

pub use responses::take_visitors;

use crate::{engine::context::AgentContext, resource_usage::samples::UsageReading, volumes};
use base::supervise::Scope;
use model::{
    collections::CollectMap as _,
    primitives::{
        name::InstanceId,
        quantity::{Bytes, Timestamp},
    },
    report::ServerUsage,
};
use pace::Pace;
use std::{collections::BTreeSet, fs, path::Path, sync::Arc, time::Duration};

/// How often the server's usage is measured. It equals the interval at which an unchanged report is resent.
pub const MEASURE_INTERVAL: Duration = Duration::from_secs(10);
/// How long a stopping agent may take to save the history.
const SAVE_TIMEOUT: Duration = Duration::from_secs(1);

/// CPU time since boot, in ticks, summed over all processors.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Ticks {
    busy: u64,
    all: u64,
    processors: u64,
}

/// Starts all measurements. The history is saved once more when the agent stops.
pub fn start(ctx: &Arc<AgentContext>) {
    let (scope, own) = (&ctx.scope, Arc::clone(ctx));
    scope.component("usage", run(Arc::clone(ctx)));
    scope.component("samples", sample(Arc::clone(ctx)));
    scope.component("sizes", sizes::run(Arc::clone(ctx)));
    scope.component("responses", responses::run(Arc::clone(ctx)));
    scope.graceful_job(SAVE_TIMEOUT, async move {
        own.scope.stopping().await;
        Scope::blocking(move || own.history.store.save()).await.ok();
    });
}

/// Measures the server's usage and the pods' OOM kills periodically, until shutdown.
async fn run(ctx: Arc<AgentContext>) -> Result<(), String> {
    let (mut before, mut pace) = (Ticks::default(), Pace::new(MEASURE_INTERVAL));
    loop {
        let own = Arc::clone(&ctx);
        let measure = move || {
            volumes::rescan(&own);
            read_server_usage(&own.state_dir, before)
        };
        let (usage, ticks) = Scope::blocking(measure).await?;
        before = ticks;
        {
            let mut state = ctx.lock();
            state.usage = ServerUsage { volumes: std::mem::take(&mut state.usage.volumes), ..usage };
        }
        update_oom_kills(&ctx).await?;
        ctx.dirty.wake();
        pace.wait().await;
    }
}

/// Samples the resource usage of running pods periodically, until shutdown.
async fn sample(ctx: Arc<AgentContext>) -> Result<(), String> {
    let (mut recorder, mut pace) = (recorder::Recorder::default(), Pace::new(samples::SAMPLE_INTERVAL));
    loop {
        let own = Arc::clone(&ctx);
        recorder = Scope::blocking(move || {
            let reading = read_pod_usage(&own);
            own.samples().record(&reading);
            recorder.record(&own, &reading);
            recorder
        })
        .await?;
        pace.wait().await;
    }
}

fn read_pod_usage(ctx: &AgentContext) -> UsageReading {
    let (instances, up): (BTreeSet<InstanceId>, Vec<InstanceId>) = {
        let state = ctx.lock();
        let up = state.pods.iter().filter(|(_, pod)| pod.is_up()).map(|(id, _)| *id).collect();
        (state.pods.keys().copied().collect(), up)
    };
    let used = up.into_iter().filter_map(|id| Some((id, ctx.drivers.inspect.usage(id).ok()?))).collect_map();
    UsageReading { at: Timestamp(base::env::now_millis()), when: base::env::timer(), instances, used }
}

/// Updates each running pod's count of processes killed by the OOM killer.
async fn update_oom_kills(ctx: &Arc<AgentContext>) -> Result<(), String> {
    let up: Vec<_> = ctx.lock().pods.iter().filter(|(_, pod)| pod.is_up()).map(|(id, pod)| (*id, pod.oom_kills)).collect();
    let inspect = Arc::clone(&ctx.drivers.inspect);
    let changed = move |(id, known)| Some((id, inspect.oom_kills(id).ok().filter(|count| *count != known)?));
    let counted: Vec<_> = Scope::blocking(move || up.into_iter().filter_map(changed).collect()).await?;
    let mut state = ctx.lock();
    for (id, starved) in counted {
        if let Some(pod) = state.pods.get_mut(&id) {
            pod.oom_kills = starved;
        }
    }
    Ok(())
}

fn read_server_usage(state_dir: &Path, before: Ticks) -> (ServerUsage, Ticks) {
    let now = parse_ticks(&fs::read_to_string("/proc/stat").unwrap_or_default());
    let memory = used_memory(&fs::read_to_string("/proc/meminfo").unwrap_or_default());
    let disk =
        nix::sys::statvfs::statvfs(state_dir).map_or(0, |stat| stat.blocks_available().saturating_mul(stat.fragment_size()));
    // The trash gives way to other data, so it must neither raise an alert nor keep work from this server.
    let trash = base::disk::reclaimable_bytes(&state_dir.join(model::trash::SIZE_FILE), state_dir);
    let (disk, disk_used) = (disk + trash, Bytes(used_disk(state_dir).saturating_sub(trash)));
    (
        ServerUsage {
            memory: Bytes(memory),
            cpu_milli: cpu_millicores(before, now),
            disk_free: Bytes(disk),
            disk_used,
            volumes: BTreeSet::new(),
        },
        now,
    )
}

/// Returns the used bytes of the file system that contains a path.
fn used_disk(path: &Path) -> u64 {
    crate::disk::usage::disk_space(path).map_or(0, |space| space.total.bytes.saturating_sub(space.free.bytes))
}

/// Returns the average CPU usage between two readings, in thousandths of a core.
fn cpu_millicores(before: Ticks, now: Ticks) -> u32 {
    let (busy, all) = (now.busy.saturating_sub(before.busy), now.all.saturating_sub(before.all));
    let milli = busy.saturating_mul(1000).saturating_mul(now.processors).checked_div(all).unwrap_or(0);
    u32::try_from(milli).unwrap_or(u32::MAX)
}

/// Parses `/proc/stat` (proc_stat(5)). Its first line sums all processors, in the columns user, nice, system, idle, iowait, irq,
/// softirq and steal.
fn parse_ticks(stat: &str) -> Ticks {
    let mut out = Ticks::default();
    for line in stat.lines().take_while(|line| line.starts_with("cpu")) {
        let mut fields = line.split_whitespace();
        if fields.next() != Some("cpu") {
            out.processors += 1;
            continue;
        }
        let values: Vec<u64> = fields.take(8).filter_map(|value| value.parse().ok()).collect();
        let idle: u64 = values.iter().skip(3).take(2).sum();
        out.all = values.iter().sum();
        out.busy = out.all.saturating_sub(idle);
    }
    out
}

/// Returns the used memory in bytes: `MemTotal` minus `MemAvailable` in `/proc/meminfo` (proc_meminfo(5)).
fn used_memory(meminfo: &str) -> u64 {
    let field = |name: &str| {
        let line = meminfo.lines().find_map(|line| line.strip_prefix(name))?;
        line.split_whitespace().next()?.parse::<u64>().ok()
    };
    let total = field("MemTotal:").unwrap_or(0);
    total.saturating_sub(field("MemAvailable:").unwrap_or(total)).saturating_mul(1024)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cpu_usage_is_the_difference_of_two_readings_over_all_cores() {
        let first = parse_ticks("cpu  100 0 100 700 100 0 0 0 0 0\ncpu0 1 1\ncpu1 1 1\nintr 5\n");
        let second = parse_ticks("cpu  150 0 150 750 150 0 0 0 0 0\ncpu0 1 1\ncpu1 1 1\nintr 5\n");
        assert_eq!(first, Ticks { busy: 200, all: 1000, processors: 2 });
        assert_eq!(cpu_millicores(first, second), 1000);
        assert_eq!(cpu_millicores(first, first), 0);
    }

    #[test]
    fn memory_in_use_is_what_is_not_available() {
        assert_eq!(used_memory("MemTotal:  1000 kB\nMemFree: 1 kB\nMemAvailable:  400 kB\n"), 600 * 1024);
        assert_eq!(used_memory(""), 0);
    }

    #[test]
    fn this_machine_has_processors_and_memory() {
        let (usage, now) = read_server_usage(Path::new("/"), Ticks::default());
        assert!(now.processors > 0 && usage.memory.0 > 0 && usage.disk_free.0 > 0);
    }
}
