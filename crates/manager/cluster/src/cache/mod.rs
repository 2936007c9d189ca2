//! The manager's in-memory cache of the store, together with the soft state that is never stored: reports and liveness.

mod state;
pub(crate) mod sync;

pub use state::CachedState;

use api::{
    Name,
    cluster::{server::Liveness, state::Baseline},
    report::{HeldPort, Report},
};
use base::supervise::Signal;
use std::{sync::Arc, time::Duration};
use tokio::sync::watch;

/// The number of servers up to which every report wakes the reconcilers at once.
const MAX_UNBATCHED_SERVERS: usize = 50;
/// The time between two announcements of reports in a larger cluster, for each server. Several reconcilers examine every server.
const BATCH_DELAY_PER_SERVER: Duration = Duration::from_micros(40);

/// Whether a new report differs from the known one at most in the server's resource usage and in the generations that it
/// acknowledges. No decision depends on these, so such a report is cached without waking any subscriber.
fn has_no_news(known: &Report, fresh: &Report) -> bool {
    let Report {
        server: _,
        generation: _,
        applied: _,
        instances,
        images,
        usage,
        problems,
        coded_problems,
        ports,
        keys,
        shared,
        sections,
    } = fresh;
    known.usage.volumes == usage.volumes
        && known.instances == *instances
        && known.images == *images
        && known.problems == *problems
        && known.coded_problems == *coded_problems
        && known.ports == *ports
        && known.keys == *keys
        && known.shared == *shared
        && known.sections.keys().eq(sections.keys())
        && known.sections.values().zip(sections.values()).all(|(known, fresh)| known.observed == fresh.observed)
}

/// The shared, watchable holder of the current [`CachedState`]. All changes to the cached state go through it.
pub struct StateCache {
    current: watch::Sender<CachedState>,
    /// Wakes the planner and the other reconcilers.
    pub(crate) changed: Signal,
    acknowledged: Signal,
    /// Fires when a report has been cached whose announcement is left to [`Self::announce_reports`].
    unannounced: Signal,
    /// The store revision up to which the planner has committed its plans, or `None` while no planner runs.
    pub(crate) planned: watch::Sender<Option<u64>>,
}

impl Default for StateCache {
    fn default() -> Self {
        let (current, planned) = (watch::Sender::new(CachedState::default()), watch::Sender::new(None));
        Self { current, changed: Signal::new(), acknowledged: Signal::new(), unannounced: Signal::new(), planned }
    }
}

impl StateCache {
    /// Returns a copy of the current state, which later changes do not affect.
    pub fn current(&self) -> CachedState {
        self.current.borrow().clone()
    }

    /// Returns the current [`CachedState::sequence`].
    pub(crate) fn sequence(&self) -> u64 {
        self.current.borrow().sequence
    }

    /// Returns a receiver that is notified whenever the state changes.
    pub fn subscribe(&self) -> watch::Receiver<CachedState> {
        self.current.subscribe()
    }

    /// Modifies the cached state, refreshes the data derived from it, and returns the closure's result. This always wakes every
    /// subscriber.
    pub fn update<T>(&self, change: impl FnOnce(&mut CachedState) -> T) -> T {
        let mut out = None;
        self.current.send_modify(|cached| {
            out = Some(change(cached));
            cached.mark_changed();
        });
        match out {
            Some(out) => out,
            None => unreachable!("send_modify always calls its closure"),
        }
    }

    /// Returns a receiver that is notified when a server has applied another assignment.
    pub fn acknowledgments(&self) -> watch::Receiver<u64> {
        self.acknowledged.listen()
    }

    /// Keeps the result of a planning pass, so that later ones, including trial placements, examine only what has changed.
    pub fn set_baseline(&self, baseline: Baseline) {
        // The former baseline may be large, so it is dropped outside the lock.
        let mut other = Some(Arc::new(baseline));
        self.current.send_if_modified(|cached| {
            std::mem::swap(&mut cached.state.baseline, &mut other);
            false
        });
    }

    /// Records that the cached plans take the store's changes up to `revision` into account.
    pub fn set_planned(&self, revision: u64) {
        self.planned.send_if_modified(|planned| planned.replace(revision) != Some(revision));
    }

    /// Caches a server's report. Returns `None`, and wakes no subscriber, if only resource usage and generations have changed.
    /// Otherwise returns `Some` of the server's previous report, if it had one.
    pub fn set_report(&self, report: Report) -> Option<Option<Arc<Report>>> {
        let mut previous = None;
        self.current.send_if_modified(|cached| {
            if let Some(known) = cached.state.reports.get_mut(&report.server).filter(|known| has_no_news(known, &report)) {
                if known.applied != report.applied {
                    self.acknowledged.wake();
                }
                *known = Arc::new(report);
                cached.state.refresh_summaries();
                return false;
            }
            previous = Some(cached.state.record_report(Arc::new(report)));
            cached.mark_changed();
            let is_small = cached.state.servers.len() <= MAX_UNBATCHED_SERVERS;
            let signal = if is_small { &self.changed } else { &self.unannounced };
            signal.wake();
            is_small
        });
        previous
    }

    /// Wakes the subscribers and reconcilers of a large cluster for new reports, until shutdown. The first report after a quiet
    /// time is announced at once, and those of a burst together.
    pub(crate) async fn announce_reports(&self) -> Result<(), String> {
        let mut reports = self.unannounced.listen();
        loop {
            reports.changed().await.map_err(|error| error.to_string())?;
            self.current.send_modify(|_| {});
            self.changed.wake();
            let servers = u32::try_from(self.current.borrow().state.servers.len()).unwrap_or(u32::MAX);
            tokio::time::sleep(BATCH_DELAY_PER_SERVER * servers).await;
        }
    }

    /// Updates a server's cached report with the host ports in use, which were fetched from its agent after that report.
    pub fn set_ports(&self, server: &Name, ports: Vec<HeldPort>) {
        self.current.send_if_modified(|cached| {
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
        self.current.send_if_modified(|cached| {
            let changed = cached.state.liveness.get(server) != Some(&liveness);
            if changed {
                cached.state.liveness.insert(server.clone(), liveness);
                if liveness == Liveness::Lost {
                    cached.state.strays.insert(server.clone());
                    cached.state.presumed_ready.remove(server);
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
