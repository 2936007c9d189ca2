//! Tells a value that a change asks for from one that it only repeats.

use super::change::Purpose;

/// Where the values of an object come from.
pub(super) enum Basis<'a, T> {
    /// An earlier revision.
    Revision,
    /// Files, which last declared the object like this, if they did.
    Files(Option<&'a T>),
}

impl<'a, T> Basis<'a, T> {
    pub const fn new(purpose: Purpose, declared: Option<&'a T>) -> Self {
        if matches!(purpose, Purpose::Apply) { Self::Files(declared) } else { Self::Revision }
    }

    /// Whether a value only repeats an earlier request, because it comes from an old revision or the files have not changed it.
    /// `is_same` compares it with what the files last declared.
    pub fn is_stale(&self, is_same: impl FnOnce(&T) -> bool) -> bool {
        match self {
            Self::Revision => true,
            Self::Files(declared) => declared.is_some_and(is_same),
        }
    }

    pub const fn is_revision(&self) -> bool {
        matches!(self, Self::Revision)
    }
}
