//! How far the store is, and when a key was changed.

use std::fmt;

/// Revision of the whole store. Every successful commit raises it by exactly one; 0 is the empty store.
pub type Revision = u64;

/// What a guard wants of a key, or what it found.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum KeyState {
    /// The key is not there.
    Absent,
    /// The key is there, at whatever revision.
    Present,
    /// The key is there and was last changed by this revision.
    At(Revision),
}

impl KeyState {
    /// What a revision means in a guard: 0 is "not there".
    pub(crate) const fn from_revision(revision: Revision) -> Self {
        if revision == 0 { Self::Absent } else { Self::At(revision) }
    }
}

impl fmt::Display for KeyState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Absent => f.write_str("absent"),
            Self::Present => f.write_str("present"),
            Self::At(revision) => write!(f, "at revision {revision}"),
        }
    }
}
