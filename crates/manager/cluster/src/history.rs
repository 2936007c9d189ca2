//! The store's history, by which the manager and the agents notice that the store has gone back in time.

use crate::{CachedState, Cluster, codec::store_error, leader};
use api::{
    Result,
    cluster::{
        generations::{StoreHead, StoreHistory, Term, append_term},
        store_key,
    },
};
use store::Commit;

impl Cluster {
    /// Notes the counters at which this leader starts. The first hello stores them, so a leader that no agent has seen leaves no
    /// term.
    pub(crate) fn begin_term(&self) {
        let (state, id, epoch) = (self.state(), base::env::seed(), self.leader().epoch());
        let term = Term { id, epoch, first_revision: state.revision, first_instance: state.next_instance, recovered: None };
        self.0.own_term.get_or_init(|| term);
    }

    /// Returns the store's history, including this leader's term.
    pub fn history(&self) -> StoreHistory {
        self.history_of(&self.cached())
    }

    /// Like [`Self::history`], for a given state of the store.
    pub fn history_of(&self, CachedState { state, terms, .. }: &CachedState) -> StoreHistory {
        let (mut terms, leader) = (Vec::clone(terms), self.leader());
        if let Some(own) = self.0.own_term.get().filter(|own| !terms.contains(own)) {
            append_term(&mut terms, *own);
        }
        let (revision, next_instance) = (state.revision, state.next_instance);
        StoreHistory {
            terms,
            head: StoreHead { epoch: leader.epoch(), revision, next_instance, generation: leader.last_generation() },
        }
    }

    /// Whether a state of the store is from a later leader's term. A deposed leader's cache follows the store until the leader
    /// ends. An agent must not get that state from it, because the next leader would take the agent's position for lost changes.
    pub fn is_after_own_term(&self, cached: &CachedState) -> bool {
        cached.revisions.get(store_key::LEADER).is_some_and(|revision| self.leader().is_replaced_at(*revision))
    }

    /// Ends this manager's process, and gives the next leader an epoch above `epoch`.
    pub async fn resign_at(&self, epoch: u64) -> Result<()> {
        let record = leader::encoded_record(self.server(), epoch)?;
        self.commit(Commit::new().put(store_key::LEADER, record)).await.map_err(store_error)?;
        self.restart();
        Ok(())
    }
}
