//! Patches: the differences between two values, from which deltas of assignments and reports are built.
//!
//! A patch mentions only what changed. It can therefore be computed from two values whose unchanged parts were left out.

mod list;
mod map;

pub(crate) use list::ListPatch;
pub(crate) use map::MapPatch;

use serde::{Deserialize, Serialize};
use std::{fmt, sync::Arc};

/// The reason why a delta cannot be applied. The receiver needs a full copy.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Gap {
    /// The delta follows another generation than the one that the receiver has.
    Generation { expected: u64, found: u64 },
    /// The delta changes something that the receiver's value lacks.
    Content,
}

impl fmt::Display for Gap {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Generation { expected, found } => write!(f, "the delta applies to generation {expected}, not to {found}"),
            Self::Content => f.write_str("the delta changes something that its base does not have"),
        }
    }
}

impl std::error::Error for Gap {}

/// A value whose changes can be described and repeated.
pub(crate) trait Patchable {
    type Patch;

    /// Returns the patch that turns this value into `new`, or `None` if they are equal.
    fn patch_to(&self, new: &Self) -> Option<Self::Patch>;

    /// Applies a patch. After an error, the value is partly patched and must be discarded.
    fn apply_patch(&mut self, patch: &Self::Patch) -> Result<(), Gap>;
}

/// A new value for a field. The wrapper distinguishes a field that becomes `null` from one that is unchanged.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Replacement<T> {
    pub to: T,
}

/// The change of a value that may be absent, such as the entry of a map.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Edit<T, P> {
    Set(T),
    Patch(P),
    Remove,
}

impl<T: Patchable + Clone> Patchable for Option<T> {
    type Patch = Edit<T, T::Patch>;

    fn patch_to(&self, new: &Self) -> Option<Self::Patch> {
        match (self, new) {
            (Some(old), Some(new)) => old.patch_to(new).map(Edit::Patch),
            (Some(_), None) => Some(Edit::Remove),
            (None, new) => new.clone().map(Edit::Set),
        }
    }

    fn apply_patch(&mut self, patch: &Self::Patch) -> Result<(), Gap> {
        match patch {
            Edit::Set(value) => *self = Some(value.clone()),
            Edit::Patch(patch) => self.as_mut().ok_or(Gap::Content)?.apply_patch(patch)?,
            Edit::Remove => *self = None,
        }
        Ok(())
    }
}

impl<T: Patchable + Clone> Patchable for Arc<T> {
    type Patch = T::Patch;

    fn patch_to(&self, new: &Self) -> Option<Self::Patch> {
        if Self::ptr_eq(self, new) { None } else { T::patch_to(self, new) }
    }

    fn apply_patch(&mut self, patch: &Self::Patch) -> Result<(), Gap> {
        Self::make_mut(self).apply_patch(patch)
    }
}

/// Implements [`Patchable`] for types whose patch is the new value.
macro_rules! replace_whole {
    ($($type:ty),*) => {$(
        impl $crate::patch::Patchable for $type {
            type Patch = Self;

            fn patch_to(&self, new: &Self) -> Option<Self> {
                (self != new).then(|| new.clone())
            }

            fn apply_patch(&mut self, patch: &Self) -> Result<(), $crate::patch::Gap> {
                self.clone_from(patch);
                Ok(())
            }
        }
    )*};
}
pub(crate) use replace_whole;

/// Defines the patch of a struct, and implements [`Patchable`]. A field that is in none of the three lists is a compile error.
macro_rules! patch_fields {
    ($type:ident => $patch:ident {
        replaced { $($replaced:ident: $replaced_type:ty),* $(,)? }
        patched { $($patched:ident: $patched_type:ty),* $(,)? }
        ignored { $($ignored:ident),* }
    }) => {
        #[derive(Clone, Debug, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
        pub(crate) struct $patch {
            $(#[serde(skip_serializing_if = "Option::is_none")]
            $replaced: Option<$crate::patch::Replacement<$replaced_type>>,)*
            $(#[serde(skip_serializing_if = "Option::is_none")]
            $patched: Option<<$patched_type as $crate::patch::Patchable>::Patch>,)*
        }

        impl $crate::patch::Patchable for $type {
            type Patch = $patch;

            fn patch_to(&self, new: &Self) -> Option<$patch> {
                let Self { $($replaced,)* $($patched,)* $($ignored: _,)* } = new;
                $(let $replaced = (self.$replaced != *$replaced).then(|| $crate::patch::Replacement { to: $replaced.clone() });)*
                $(let $patched = self.$patched.patch_to($patched);)*
                [$($replaced.is_some(),)* $($patched.is_some(),)*].contains(&true).then_some($patch { $($replaced,)* $($patched,)* })
            }

            fn apply_patch(&mut self, patch: &$patch) -> Result<(), $crate::patch::Gap> {
                $(if let Some(new) = &patch.$replaced {
                    self.$replaced.clone_from(&new.to);
                })*
                $(if let Some(patch) = &patch.$patched {
                    self.$patched.apply_patch(patch)?;
                })*
                Ok(())
            }
        }
    };
}
pub(crate) use patch_fields;
