//! Commands that are decided together: each on what those before it have left, all of them written at once.

use super::Feed;
use crate::{
    Control,
    store_codec::{encode, store_error},
};
use api::{Result, cluster::store_key};
use discovery::{Batch, Change, Command, Entry, IndexedAnswer, Outcome, State};
use std::collections::BTreeSet;
use store::{Commit, MAX_WRITES, Write};

/// Most bytes in a commit's values: half of what the store takes, since keys count too.
const BYTES_MAX: usize = store::MAX_COMMIT_BYTES / 2;

/// What was decided so far.
pub struct Round {
    state: State,
    now: u64,
    batches: Vec<Batch>,
    touched: BTreeSet<String>,
}

impl Round {
    /// Begins on a state.
    pub fn new(state: &State, now: u64) -> Self {
        Self { state: state.clone(), now, batches: Vec::new(), touched: BTreeSet::new() }
    }

    fn apply(&mut self, changes: Vec<Change>) {
        if changes.is_empty() {
            return;
        }
        let index = self.state.index() + 1;
        self.state.apply(index, &changes);
        self.touched.extend(changes.iter().map(|change| change.key.clone()));
        self.batches.push(Batch { index, changes, ..Batch::default() });
    }

    /// What happens by itself.
    pub fn apply_deadlines(&mut self) {
        self.apply(self.state.expire_deadlines(self.now));
    }

    /// Makes the cluster's own entries be these.
    pub fn derive(&mut self, entries: Vec<Entry>) {
        self.apply(self.state.derive(entries, self.now));
    }

    /// Decides a command.
    pub fn decide(&mut self, command: &Command) -> Outcome {
        match self.state.decide(command, self.now) {
            Ok(decision) => {
                self.apply(decision.changes);
                Outcome::Answered(IndexedAnswer { index: self.state.index(), answer: decision.answer })
            }
            Err(error) => Outcome::Refused(error),
        }
    }

    /// Writes what has changed, in one commit unless that is larger than the store takes.
    pub async fn write(&self, control: &Control, before: &State) -> Result<()> {
        for writes in split_into_commits(self.writes(before)?) {
            let commit = Commit { guards: vec![control.leader.guard()], writes };
            control.store.commit(commit).await.map_err(store_error)?;
        }
        Ok(())
    }

    /// What follows from the cluster's containers is not stored, and what it has taken the place of goes.
    fn writes(&self, before: &State) -> Result<Vec<Write>> {
        let stored = self.touched.iter().filter_map(|name| {
            let key = format!("{}{name}", store_key::DISCOVERY);
            match self.state.entry(name).filter(|_| !self.state.is_derived(name)) {
                Some(change) => Some(encode(&change).map(|value| Write::Put { key, value })),
                None if before.entry(name).is_some() && !before.is_derived(name) => Some(Ok(Write::Delete { key })),
                None => None,
            }
        });
        stored.collect()
    }

    /// Tells everybody. The state from now on.
    pub fn publish(self, feed: &Feed) -> State {
        if !self.batches.is_empty() {
            feed.publish(self.state.clone(), self.batches);
        }
        self.state
    }
}

/// As few commits as the store's limits allow; none when there is nothing to write.
fn split_into_commits(writes: Vec<Write>) -> Vec<Vec<Write>> {
    let mut packs: Vec<Vec<Write>> = Vec::new();
    let mut bytes = 0;
    for write in writes {
        let size = if let Write::Put { value, .. } = &write { value.len() } else { 0 };
        match packs.last_mut() {
            Some(pack) if pack.len() < MAX_WRITES && bytes + size <= BYTES_MAX => pack.push(write),
            _ => {
                packs.push(vec![write]);
                bytes = 0;
            }
        }
        bytes += size;
    }
    packs
}
