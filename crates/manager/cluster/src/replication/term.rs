//! The time for which an elected manager leads. Its heartbeats keep the others from taking over.

use super::{
    election::Elected,
    heartbeat::{Heartbeat, INTERVAL, LEASE, MAX_LOST},
};
use crate::{Cluster, codec::store_error, deposed, is_deposed};
use api::{
    Error, Name, Result, Timestamp,
    cluster::{server::Liveness, store_key},
};
use std::{
    pin::pin,
    sync::atomic::{AtomicBool, Ordering},
    time::Duration,
};
use store::Commit;
use tokio::{
    sync::watch,
    time::{Instant, timeout},
};

/// The unit in which the wait for a heartbeat's commit is counted.
const TICK: Duration = Duration::from_millis(100);
/// The number of ticks from which a commit is slow. The gap between two heartbeats is then long enough for a claim.
const SLOW_TICKS: u32 = 10;
/// The number of slow heartbeats in a row after which the leader offers to give way.
const SLOW_HEARTBEATS: u32 = 3;
/// How long the successor of a slow leader makes no such offer, in case the leader's own work is the cause.
const MIN_TENURE: Duration = Duration::from_secs(600);
/// The share of the quota in use from which users cannot add to the store.
const GROWTH_LIMIT_PERCENT: u64 = 80;
/// How often the use of the quota is read.
const USAGE_INTERVAL: Duration = Duration::from_secs(1);
/// How long open requests may delay a conversion of the store or a step-down.
const HANDOVER_GRACE: Duration = Duration::from_millis(250);

/// The state of an elected leader.
pub struct Term {
    pub elected: Elected,
    /// When the latest commit that proves the leadership was sent.
    confirmed: watch::Sender<Instant>,
    is_nearly_full: AtomicBool,
}

impl Term {
    pub fn new(elected: Elected) -> Self {
        Self { confirmed: watch::Sender::new(elected.at), elected, is_nearly_full: AtomicBool::new(false) }
    }
}

/// Returns the result of `work`, and the number of ticks for which it was awaited. Any time in which this process gets no
/// processor counts as one tick.
async fn count_ticks<T>(work: impl Future<Output = T>) -> (T, u32) {
    let (mut work, mut ticks) = (pin!(work), 0);
    loop {
        match timeout(TICK, &mut work).await {
            Ok(result) => return (result, ticks),
            Err(_) => ticks += 1,
        }
    }
}

impl Cluster {
    /// Like [`Self::restart`], but soon ends the open connections, because writes may have to wait for the next process.
    pub fn hand_over(&self) {
        self.0.scope.stop_within(HANDOVER_GRACE);
    }

    /// Writes heartbeats until one fails, and then stops the manager. They are not counted in the metrics of commits.
    pub(crate) async fn send_heartbeats(self) {
        let mut slow = 0;
        while let Some(term) = self.term() {
            let sent = base::env::timer();
            let is_slow = slow >= SLOW_HEARTBEATS && (!term.elected.was_quicker || term.elected.at.elapsed() >= MIN_TENURE);
            let commit =
                Commit::new().put(store_key::LEADER_HEARTBEAT, serde_json::to_vec(&self.heartbeat(is_slow)).unwrap_or_default());
            let (committed, ticks) = count_ticks(self.commit_to(&*term.elected.replication.replica, commit)).await;
            if committed.is_err() {
                return self.restart();
            }
            slow = if ticks >= SLOW_TICKS { slow + 1 } else { 0 };
            term.confirmed.send_replace(sent);
            tokio::time::sleep_until(sent + INTERVAL).await;
        }
    }

    /// Keeps the answer of [`Self::check_room`] up to date.
    pub(crate) async fn watch_usage(self) {
        while let Some(term) = self.term() {
            if let Ok(status) = term.elected.replication.replica.status().await {
                term.is_nearly_full.store(status.in_use > status.quota / 100 * GROWTH_LIMIT_PERCENT, Ordering::Relaxed);
            }
            tokio::time::sleep(USAGE_INTERVAL).await;
        }
    }

    /// Fails if users may not add to the store. The rest of the quota is for deletions and for the manager's own writes.
    pub fn check_room(&self) -> Result<()> {
        if self.term().is_some_and(|term| term.is_nearly_full.load(Ordering::Relaxed)) {
            return Err(Error::conflict(format!(
                "the cluster's store is over {GROWTH_LIMIT_PERCENT} % full, so nothing can be added"
            ))
            .hint("delete objects or keys of service discovery, and then: roost cluster repair"));
        }
        Ok(())
    }

    fn heartbeat(&self, is_slow: bool) -> Heartbeat {
        let state = self.state();
        let lost = state.liveness.iter().filter(|(_, liveness)| **liveness == Liveness::Lost).map(|(name, _)| name.clone());
        let servers = u32::try_from(state.servers.len()).unwrap_or(u32::MAX);
        Heartbeat { at: Timestamp(base::env::now_millis()), lost: lost.take(MAX_LOST).collect(), servers, is_slow }
    }

    /// Waits until it is certain that no other manager had taken over when this was called. The cached state then has every change
    /// that was acknowledged before. It normally returns at once.
    pub async fn confirm_leadership(&self) -> Result<()> {
        let Some(term) = self.term() else { return Ok(()) };
        let (called, mut confirmed) = (base::env::timer(), term.confirmed.subscribe());
        tokio::select! {
            biased;
            () = self.0.scope.stopping() => {
                Err(self.0.ended.get().filter(|error| !is_deposed(error)).cloned().map_or_else(deposed, store_error))
            }
            _ = confirmed.wait_for(|sent| *sent + LEASE >= called) => Ok(()),
        }
    }

    /// Returns the time since this manager last proved that it leads.
    pub fn unconfirmed_for(&self) -> Duration {
        self.term().map(|term| term.confirmed.borrow().elapsed()).unwrap_or_default()
    }

    /// Whether a server was already known not to answer when this manager took over.
    pub fn was_silent(&self, server: &Name) -> bool {
        self.term().is_some_and(|term| term.elected.silent.contains(server))
    }
}
