//! Bounds the discovery data of a project other than the default one, since all projects share the manager's memory and store.

use api::{Error, Result, collections::CollectMap as _};
use discovery::{Answer, Change, Command, Decision, Entry, State, Verb};
use std::collections::BTreeMap;

/// The maximum [`size`] of a project's entries, in bytes. It also bounds the changes that its feed retains.
pub const PROJECT_BYTES_MAX: usize = 16 << 20;
/// The maximum [`size`] of one entry, in bytes. The largest value of a key fits.
const ENTRY_BYTES_MAX: usize = 1 << 20;
/// The maximum length of an entry's key, in bytes. The keys of its deadlines are longer, and must fit into the store too.
const KEY_MAX: usize = 450;
/// The approximate memory of an entry's row and indexes, in bytes.
const OVERHEAD: usize = 512;
/// The bytes that are reserved for a check's output, so that its reports never need more room.
const OUTPUT_BYTES: usize = 4096;
/// The maximum number of trees that a transaction reads. Each can be a copy of all keys.
const TREES_MAX: usize = 4;

/// Returns the approximate memory of a change, in bytes.
pub fn size(change: &Change) -> usize {
    let encoded = |entry: &Entry| serde_json::to_vec(entry).map_or(0, |bytes| bytes.len());
    let content = match &change.entry {
        None | Some(Entry::Deadline(_)) => 0,
        Some(Entry::Pair(pair)) => pair.value.len(),
        Some(entry @ Entry::Check(check)) => encoded(entry) + OUTPUT_BYTES.saturating_sub(check.output.len()),
        Some(entry) => encoded(entry),
    };
    OVERHEAD + change.key.len() + content
}

/// How much of its limits a project uses.
#[derive(Clone, Copy)]
pub struct Usage {
    /// The size of the entries that are not derived from containers.
    stored: usize,
    /// The size of the keys that transactions have returned in the current round.
    answered: usize,
}

impl Usage {
    pub fn of(stored: &[Change]) -> Self {
        Self { stored: stored.iter().map(size).sum(), answered: 0 }
    }

    /// Returns the usage with which the next round starts.
    pub const fn next_round(self) -> Self {
        Self { answered: 0, ..self }
    }

    /// Applies changes to `state`, and counts them.
    pub fn apply(&mut self, state: &mut State, index: u64, changes: &[Change]) {
        let changed = last_by_key(changes);
        let before = stored_size(state, &changed);
        state.apply(index, changes);
        self.stored = (self.stored + stored_size(state, &changed)).saturating_sub(before);
    }

    /// Like [`State::decide`], within the limits. A full project can still delete entries, report checks and keep its locks.
    pub fn decide(&mut self, state: &State, command: &Command, now: u64) -> Result<Decision> {
        if let Command::Transaction(parts) = command {
            if parts.iter().filter(|part| part.verb == Verb::GetTree).count() > TREES_MAX {
                return Err(Error::usage(format!("a transaction in a project reads at most {TREES_MAX} trees")));
            }
            if self.answered > PROJECT_BYTES_MAX {
                return Err(Error::conflict("the project's transactions read too much at once: try again"));
            }
        }
        let decision = state.decide(command, now)?;
        if !matches!(command, Command::Deregister(_) | Command::Report(_) | Command::DestroySession(_) | Command::RenewSession(_))
        {
            self.check_room(state, &decision.changes)?;
        }
        if let Answer::Pairs(found) = &decision.answer {
            self.answered += found.iter().map(|one| OVERHEAD + one.pair.value.len()).sum::<usize>();
        }
        Ok(decision)
    }

    fn check_room(self, state: &State, changes: &[Change]) -> Result<()> {
        let (changed, mut added) = (last_by_key(changes), 0);
        for change in changed.values().filter(|change| change.entry.is_some()) {
            let bytes = size(change);
            if bytes > ENTRY_BYTES_MAX || change.key.len() > KEY_MAX {
                let limits = format!("{} MiB, and {KEY_MAX} bytes for its node and id", ENTRY_BYTES_MAX >> 20);
                return Err(Error::usage(format!("an entry in a project has at most {limits}")));
            }
            added += bytes;
        }
        let growth = added.saturating_sub(stored_size(state, &changed));
        if growth > 0 && self.stored + growth > PROJECT_BYTES_MAX {
            let limit = PROJECT_BYTES_MAX >> 20;
            return Err(Error::conflict(format!("a project has at most {limit} MiB of keys, services, checks and sessions")));
        }
        Ok(())
    }
}

fn last_by_key(changes: &[Change]) -> BTreeMap<&str, &Change> {
    changes.iter().map(|change| (change.key.as_str(), change)).collect_map()
}

/// Returns the size of what `state` stores under the changed keys.
fn stored_size(state: &State, changed: &BTreeMap<&str, &Change>) -> usize {
    changed.keys().filter(|key| !state.is_derived(key)).filter_map(|key| state.entry(key)).map(|change| size(&change)).sum()
}
