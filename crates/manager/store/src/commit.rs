//! The store's entries and commits. A commit consists of guards and writes, and is checked against size limits before it is
//! queued.

use crate::{
    KeyState, Result, Revision, StoreError,
    limits::{MAX_COMMIT_BYTES, MAX_GUARDS, MAX_KEY, MAX_VALUE, MAX_WRITES},
};
use bytes::Bytes;
use std::collections::BTreeMap;

/// A stored key with its value and revision.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Entry {
    /// The key, which is 1 to [`MAX_KEY`] bytes long.
    pub key: String,
    /// The value, of up to [`MAX_VALUE`] bytes. The store does not interpret it.
    pub value: Bytes,
    /// The revision of the commit that last wrote this key.
    pub revision: Revision,
}

/// A precondition on one key. A commit is applied only if all its guards hold.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Guard {
    /// The key must have been last changed at this revision. Revision 0 means that it must not exist.
    Unchanged {
        key: String,
        /// The [`Entry::revision`] that the caller read.
        revision: Revision,
    },
    /// The key must not exist.
    Absent(String),
    /// The key must exist, at any revision.
    Exists(String),
}

impl Guard {
    pub fn key(&self) -> &str {
        match self {
            Self::Unchanged { key, .. } | Self::Absent(key) | Self::Exists(key) => key,
        }
    }

    const fn expected(&self) -> KeyState {
        match self {
            Self::Unchanged { revision, .. } => KeyState::from_revision(*revision),
            Self::Absent(_) => KeyState::Absent,
            Self::Exists(_) => KeyState::Present,
        }
    }

    /// Checks the guard against `found`, the revision at which the key was last changed, or 0 if it does not exist.
    pub(crate) fn check(&self, found: Revision) -> Result<()> {
        let (expected, found) = (self.expected(), KeyState::from_revision(found));
        let holds = match expected {
            KeyState::Present => found != KeyState::Absent,
            exact => found == exact,
        };
        if holds { Ok(()) } else { Err(StoreError::Refused { key: self.key().to_owned(), expected, found }) }
    }
}

/// A change to one key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Write {
    /// Sets the key to this value.
    Put { key: String, value: Bytes },
    /// Deletes the key. It has no effect if the key does not exist.
    Delete { key: String },
}

impl Write {
    fn size(&self) -> (usize, usize) {
        match self {
            Self::Put { key, value } => (key.len(), value.len()),
            Self::Delete { key } => (key.len(), 0),
        }
    }
}

/// A set of writes that is applied atomically if all guards hold. If several writes have the same key, the last one wins.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Commit {
    /// The preconditions, all of which must hold. There may be at most [`MAX_GUARDS`].
    pub guards: Vec<Guard>,
    /// The changes to apply. There may be at most [`MAX_WRITES`].
    pub writes: Vec<Write>,
}

impl Commit {
    pub const fn new() -> Self {
        Self { guards: Vec::new(), writes: Vec::new() }
    }

    /// Adds a write that sets `key` to `value`.
    #[must_use]
    pub fn put(mut self, key: impl Into<String>, value: impl Into<Bytes>) -> Self {
        self.writes.push(Write::Put { key: key.into(), value: value.into() });
        self
    }

    /// Adds a write that deletes `key`.
    #[must_use]
    pub fn delete(mut self, key: impl Into<String>) -> Self {
        self.writes.push(Write::Delete { key: key.into() });
        self
    }

    /// Adds a guard that `key` was last changed at `revision`. Revision 0 requires that the key does not exist.
    #[must_use]
    pub fn if_unchanged(mut self, key: impl Into<String>, revision: Revision) -> Self {
        self.guards.push(Guard::Unchanged { key: key.into(), revision });
        self
    }

    /// Adds a guard that `key` does not exist.
    #[must_use]
    pub fn if_absent(mut self, key: impl Into<String>) -> Self {
        self.guards.push(Guard::Absent(key.into()));
        self
    }

    /// Adds a guard that `key` exists.
    #[must_use]
    pub fn if_exists(mut self, key: impl Into<String>) -> Self {
        self.guards.push(Guard::Exists(key.into()));
        self
    }

    /// Checks the limits, and orders the writes by key.
    pub(crate) fn prepare(self) -> Result<Prepared> {
        let bytes = self.check_limits()?;
        let writes = self.writes.into_iter().map(|write| match write {
            Write::Put { key, value } => (key, Some(value)),
            Write::Delete { key } => (key, None),
        });
        Ok(Prepared { guards: self.guards, writes: writes.collect(), bytes })
    }

    fn check_limits(&self) -> Result<usize> {
        check_limit("number of guards", self.guards.len(), MAX_GUARDS)?;
        check_limit("number of writes", self.writes.len(), MAX_WRITES)?;
        for guard in &self.guards {
            check_key(guard.key().len())?;
        }
        let mut bytes = 0;
        for (key, value) in self.writes.iter().map(Write::size) {
            check_key(key)?;
            check_limit("value in bytes", value, MAX_VALUE)?;
            bytes += key + value;
        }
        check_limit("commit in bytes", bytes, MAX_COMMIT_BYTES)?;
        Ok(bytes)
    }
}

fn check_key(length: usize) -> Result<()> {
    if length == 0 { Err(StoreError::EmptyKey) } else { check_limit("key in bytes", length, MAX_KEY) }
}

const fn check_limit(what: &'static str, found: usize, limit: usize) -> Result<()> {
    if found <= limit { Ok(()) } else { Err(StoreError::TooLarge { what, found, limit }) }
}

/// A commit that has passed the size limits, with one write per key. A value of `None` deletes the key.
#[derive(Debug)]
pub(crate) struct Prepared {
    pub(crate) guards: Vec<Guard>,
    pub(crate) writes: BTreeMap<String, Option<Bytes>>,
    /// The total size of the keys and values, in bytes.
    pub(crate) bytes: usize,
}

impl Prepared {
    /// Checks all guards, and fails with the first one that does not hold. `last_change` returns the revision at which a key was
    /// last changed, or 0 if it does not exist.
    pub(crate) fn check<E: From<StoreError>>(&self, last_change: impl Fn(&str) -> Result<Revision, E>) -> Result<(), E> {
        self.guards.iter().try_for_each(|guard| Ok(guard.check(last_change(guard.key())?)?))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_rejected_commit_has_a_clear_message() {
        let refused = |guard: Guard, found| guard.check(found).unwrap_err().to_string();
        assert_eq!(
            refused(Guard::Unchanged { key: "job/web".into(), revision: 7 }, 9),
            "commit refused: key `job/web` is at revision 9, expected at revision 7"
        );
        assert_eq!(refused(Guard::Absent("a".into()), 3), "commit refused: key `a` is at revision 3, expected absent");
        assert_eq!(refused(Guard::Exists("a".into()), 0), "commit refused: key `a` is absent, expected present");
        let large = Commit::new().put("k", vec![0; MAX_VALUE + 1]).prepare().unwrap_err();
        assert_eq!(large.to_string(), "commit refused: value in bytes of 8388609 is over the limit of 8388608");
    }

    #[test]
    fn of_several_writes_to_a_key_the_last_counts() {
        let prepared = Commit::new().put("b", "1").delete("b").delete("a").put("a", "2").prepare().unwrap();
        let writes: Vec<_> = prepared.writes.into_iter().collect();
        assert_eq!(writes, [("a".to_owned(), Some(Bytes::from("2"))), ("b".to_owned(), None)]);
    }

    #[test]
    fn the_whole_commit_has_a_limit_too() {
        let value = Bytes::from(vec![0; MAX_VALUE]);
        let most = (0..9).fold(Commit::new(), |commit, n| commit.put(format!("k{n}"), value.clone()));
        let over = most.prepare().unwrap_err();
        assert_eq!(over, StoreError::TooLarge { what: "commit in bytes", found: 9 * (MAX_VALUE + 2), limit: MAX_COMMIT_BYTES });
    }
}
