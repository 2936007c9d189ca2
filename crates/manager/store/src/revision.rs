//! Store revisions, and the key states that guards compare.

use std::fmt;

/// A revision of the whole store. Every successful commit raises it by exactly one, and 0 is the empty store.
pub type Revision = u64;

/// The state of a key, as a guard requires it or as it was found.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum KeyState {
    /// The key does not exist.
    Absent,
    /// The key exists, at any revision.
    Present,
    /// The key exists and was last changed at this revision.
    At(Revision),
}

impl KeyState {
    /// Converts a key's revision into its state. Revision 0 means that the key does not exist.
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
