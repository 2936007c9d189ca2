//! Sorts instances by their usage. That needs a call to every agent, so all callers share one recent reading.

use super::Instances;
use crate::workloads::containers::Selection;
use api::{
    InstanceId, Timestamp,
    collections::Order as _,
    plan::Owner,
    project::ProjectScope,
    report::{InstanceStats, InstanceUse},
    view::overview::{PAGE_ROWS, RankedInstance, RankedResource, RankingQuery, UsageRanking},
};
use base::supervise::Scope;
use std::{cmp::Reverse, collections::BTreeMap, sync::Arc, time::Duration};
use tokio::sync::{Mutex, watch};

/// How long a reading is reused, in milliseconds. It is shorter than the console's refresh interval.
const MAX_AGE: u64 = 1_500;
/// How long a reading may stand in for the next one while the agents answer, in milliseconds.
const MAX_STALE_AGE: u64 = 10_000;
/// How long a caller waits for the next reading before it takes the previous one.
const REFRESH_WAIT: Duration = Duration::from_millis(20);
/// How old the basis of a CPU rate may be, in milliseconds. Agents take at least one sample in this time.
const MAX_RATE_INTERVAL: u64 = 20_000;

/// The counters of all instances at one time, each with its CPU use in thousandths of a core.
#[derive(Default)]
struct Reading {
    at: u64,
    instances: BTreeMap<InstanceId, (InstanceStats, u64)>,
}

impl Reading {
    /// Returns the CPU use since this reading, or else that of the agent's last sample.
    fn cpu_since(&self, id: InstanceId, used: &InstanceUse, now: u64) -> u64 {
        let elapsed = now.saturating_sub(self.at);
        let before = self.instances.get(&id).filter(|_| elapsed <= MAX_RATE_INTERVAL);
        let rate = before.and_then(|(stats, _)| used.now.cpu_micros.checked_sub(stats.cpu_micros)?.checked_div(elapsed));
        rate.unwrap_or_else(|| used.samples.last().map_or(0, |sample| sample.cpu_milli.into()))
    }
}

/// The latest reading. At most one task refreshes it.
#[derive(Default)]
pub(super) struct SharedReading {
    latest: watch::Sender<Arc<Reading>>,
    refreshing: Arc<Mutex<()>>,
    tasks: Scope,
}

impl SharedReading {
    /// Returns a recent reading. `refresh` makes the next one from the previous one, and continues when the caller stops waiting.
    async fn get<F>(&self, now: u64, refresh: impl FnOnce(Arc<Reading>) -> F) -> Arc<Reading>
    where
        F: Future<Output = Reading> + Send + 'static,
    {
        let mut readings = self.latest.subscribe();
        let previous = Arc::clone(&readings.borrow());
        let age = now.abs_diff(previous.at);
        if age < MAX_AGE {
            return previous;
        }
        if let Ok(guard) = Arc::clone(&self.refreshing).try_lock_owned() {
            let (latest, next) = (self.latest.clone(), refresh(previous));
            self.tasks.job(async move {
                latest.send_replace(Arc::new(next.await));
                drop(guard);
            });
        }
        tokio::select! {
            biased;
            _ = readings.changed() => {}
            () = tokio::time::sleep(REFRESH_WAIT), if age < MAX_STALE_AGE => {}
        }
        Arc::clone(&self.latest.borrow())
    }
}

impl Instances {
    async fn read_all(self, previous: Arc<Reading>) -> Reading {
        let (state, since) = (self.cluster.state(), Timestamp(base::env::now_millis().saturating_sub(MAX_RATE_INTERVAL)));
        let servers = state.servers.keys().collect();
        let answers = self.fetch_usage(&state, servers, Some(since), &[]).await;
        let at = base::env::now_millis();
        let instances = answers.into_values().flatten().map(|(id, used)| (id, (used.now, previous.cpu_since(id, &used, at))));
        Reading { at, instances: instances.collect() }
    }

    /// Returns one page of a project's running instances, highest usage first.
    pub async fn ranking(&self, scope: ProjectScope, query: &RankingQuery) -> UsageRanking {
        let reading = self.reading.get(base::env::now_millis(), |previous| self.clone().read_all(previous)).await;
        let state = self.cluster.state();
        let selection = Selection::of(scope, None, None);
        let found = selection.placements(&state).filter_map(|(owner, one)| {
            let (Owner::Job(name) | Owner::Container(name)) = owner;
            let (stats, cpu) = reading.instances.get(&one.id).filter(|_| name.local().contains(&query.q))?;
            Some((owner, one, stats, *cpu))
        });
        let mut all: Vec<_> = found.collect();
        all.order_by_key(|&(_, _, stats, cpu)| {
            Reverse(match query.by {
                RankedResource::Cpu => cpu,
                RankedResource::Memory => stats.memory.0,
                RankedResource::Network => stats.received.0.saturating_add(stats.sent.0),
            })
        });
        let rows = all.iter().skip(query.offset).take(PAGE_ROWS).map(|&(owner, one, stats, cpu_milli)| RankedInstance {
            name: owner.instance_name(one),
            server: one.server.clone(),
            cpu_milli,
            stats: *stats,
        });
        UsageRanking { total: all.len(), rows: rows.collect() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn slow_agents_delay_only_a_caller_without_a_recent_reading() {
        let shared = SharedReading::default();
        let at = async |now: u64| {
            let slow = move |_| async move {
                tokio::time::sleep(Duration::from_secs(1)).await;
                Reading { at: now, ..Reading::default() }
            };
            shared.get(now, slow).await.at
        };
        assert_eq!([at(60_000).await, at(62_000).await, at(62_500).await], [60_000; 3]);
        tokio::time::sleep(Duration::from_secs(2)).await;
        assert_eq!([at(63_000).await, at(90_000).await], [62_000, 90_000]);
    }

    #[test]
    fn a_rate_needs_a_recent_reading_of_the_same_run() {
        let used =
            |cpu_micros| InstanceUse { now: InstanceStats { cpu_micros, ..InstanceStats::default() }, samples: Vec::new() };
        let reading = Reading { at: 1_000, instances: [(InstanceId(1), (used(1_000_000).now, 0))].into() };
        assert_eq!(reading.cpu_since(InstanceId(1), &used(2_000_000), 3_000), 500);
        assert_eq!(reading.cpu_since(InstanceId(1), &used(5), 3_000), 0);
        assert_eq!(reading.cpu_since(InstanceId(1), &used(2_000_000), 60_000), 0);
    }
}
