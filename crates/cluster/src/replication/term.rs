//! The time for which an elected manager leads. Its heartbeats keep the others from taking over.

use super::{
    election::Elected,
    heartbeat::{Heartbeat, INTERVAL, LEASE, MAX_LOST},
};
use crate::{Cluster, codec::store_error, deposed, is_deposed};
use api::{
    Name, Result, Timestamp,
    cluster::{server::Liveness, store_key},
};
use std::time::Duration;
use store::Commit;
use tokio::{sync::watch, time::Instant};

/// The state of an elected leader.
pub struct Term {
    pub elected: Elected,
    /// When the latest commit that proves the leadership was sent.
    confirmed: watch::Sender<Instant>,
}

impl Term {
    pub fn new(elected: Elected) -> Self {
        Self { confirmed: watch::Sender::new(elected.at), elected }
    }
}

impl Cluster {
    /// Writes heartbeats until one fails, and then stops the manager. They are not counted in the metrics of commits.
    pub(crate) async fn send_heartbeats(self) {
        while let Some(term) = self.term() {
            let sent = base::env::timer();
            let commit =
                Commit::new().put(store_key::LEADER_HEARTBEAT, serde_json::to_vec(&self.heartbeat()).unwrap_or_default());
            if self.commit_to(&*term.elected.replication.replica, commit).await.is_err() {
                return self.restart();
            }
            term.confirmed.send_replace(sent);
            tokio::time::sleep_until(sent + INTERVAL).await;
        }
    }

    fn heartbeat(&self) -> Heartbeat {
        let state = self.state();
        let lost = state.liveness.iter().filter(|(_, liveness)| **liveness == Liveness::Lost).map(|(name, _)| name.clone());
        let servers = u32::try_from(state.servers.len()).unwrap_or(u32::MAX);
        Heartbeat { at: Timestamp(base::env::now_millis()), lost: lost.take(MAX_LOST).collect(), servers }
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
