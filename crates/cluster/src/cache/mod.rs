//! The manager's in-memory cache of the store, together with the soft state that is never stored: reports and liveness.

mod state;
pub(crate) mod sync;

pub use state::CachedState;

use api::{
    Name,
    cluster::server::Liveness,
    report::{HeldPort, Report},
};
use std::sync::Arc;
use tokio::sync::watch;

/// Whether a new report differs from the known one at most in the server's resource usage. Such a report is cached without waking
/// any subscriber.
fn differs_only_in_usage(known: &Report, fresh: &Report) -> bool {
    let Report { server: _, generation, applied, instances, images, usage, problems, ports, keys, shared, sections } = fresh;
    (known.generation, known.applied) == (*generation, *applied)
        && known.usage.volumes == usage.volumes
        && known.instances == *instances
        && known.images == *images
        && known.problems == *problems
        && known.ports == *ports
        && known.keys == *keys
        && known.shared == *shared
        && known.sections == *sections
}

/// The shared, watchable holder of the current [`CachedState`]. All changes to the cached state go through it.
pub struct StateCache(watch::Sender<CachedState>);

impl Default for StateCache {
    fn default() -> Self {
        Self(watch::Sender::new(CachedState::default()))
    }
}

impl StateCache {
    /// Returns a copy of the current state, which later changes do not affect.
    pub fn current(&self) -> CachedState {
        self.0.borrow().clone()
    }

    /// Returns a receiver that is notified whenever the state changes.
    pub fn subscribe(&self) -> watch::Receiver<CachedState> {
        self.0.subscribe()
    }

    /// Modifies the cached state, refreshes the data derived from it, and returns the closure's result. This always wakes every
    /// subscriber, including the stream of every agent.
    pub fn update<T>(&self, change: impl FnOnce(&mut CachedState) -> T) -> T {
        let mut out = None;
        self.0.send_modify(|cached| {
            out = Some(change(cached));
            cached.mark_changed();
        });
        match out {
            Some(out) => out,
            None => unreachable!("send_modify always calls its closure"),
        }
    }

    /// Caches a server's report. Returns `None`, and wakes no subscriber, if nothing but resource usage has changed. Otherwise
    /// returns `Some` of the server's previous report, if it had one.
    pub fn set_report(&self, report: Report) -> Option<Option<Arc<Report>>> {
        let mut previous = None;
        self.0.send_if_modified(|cached| {
            if let Some(known) =
                cached.state.reports.get_mut(&report.server).filter(|known| differs_only_in_usage(known, &report))
            {
                if known.usage != report.usage {
                    Arc::make_mut(known).usage = report.usage;
                }
                return false;
            }
            previous = Some(cached.state.record_report(Arc::new(report)));
            cached.mark_changed();
            true
        });
        previous
    }

    /// Updates a server's cached report with the host ports in use, which were fetched from its agent after that report.
    pub fn set_ports(&self, server: &Name, ports: Vec<HeldPort>) {
        self.0.send_if_modified(|cached| {
            let Some(report) = cached.state.reports.get_mut(server).filter(|report| report.ports != ports) else {
                return false;
            };
            Arc::make_mut(report).ports = ports;
            cached.mark_changed();
            true
        });
    }

    /// Sets a server's liveness, and returns whether it changed.
    pub fn set_liveness(&self, server: &Name, liveness: Liveness) -> bool {
        self.0.send_if_modified(|cached| {
            let changed = cached.state.liveness.get(server) != Some(&liveness);
            if changed {
                cached.state.liveness.insert(server.clone(), liveness);
                if liveness == Liveness::Lost {
                    cached.state.strays.insert(server.clone());
                }
                cached.mark_changed();
            }
            changed
        })
    }

    /// Waits until the cache has applied the store's changes up to `revision`.
    pub async fn wait_for_revision(&self, revision: u64) {
        let mut listen = self.subscribe();
        let _ = listen.wait_for(|cached| cached.state.revision >= revision).await;
    }
}
