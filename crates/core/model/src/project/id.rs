//! The id of a project, and the stored names that contain it.

use crate::{Error, Name, OrdMap, Result};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::{borrow::Borrow, fmt, ops::Bound};

/// The length of the prefix that a project adds to a name.
pub const PREFIX_LEN: usize = 10;

/// Identifies a project. A project that is deleted and created again has another id.
///
/// An object is stored under its name with the project's prefix, such as `0p3fa91c--web`. The default project has no prefix.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, JsonSchema)]
pub struct ProjectId(u32);

impl ProjectId {
    /// The id of the project `default`.
    pub const DEFAULT: Self = Self(0);
    /// An id that no project and no stored name has, because it exceeds 24 bits.
    pub const NONE: Self = Self(1 << 24);

    /// Turns random bytes into an id other than the default one.
    pub fn from_random(bytes: [u8; 3]) -> Self {
        Self(u32::from_be_bytes([0, bytes[0], bytes[1], bytes[2]]).max(1))
    }

    /// Returns the id as a number of 24 bits.
    pub const fn number(self) -> u32 {
        self.0
    }

    pub const fn is_default(&self) -> bool {
        self.0 == 0
    }

    /// Returns the project whose prefix the bytes start with.
    pub fn from_prefix(bytes: &[u8]) -> Option<Self> {
        let digits = bytes.get(..PREFIX_LEN)?.strip_prefix(b"0p")?.strip_suffix(b"--")?;
        let value = |digit: &u8| char::from(*digit).to_digit(16).filter(|_| !digit.is_ascii_uppercase());
        digits.iter().try_fold(0, |id, digit| Some(id * 16 + value(digit)?)).filter(|id| *id != 0).map(Self)
    }

    /// Splits a stored name into its project and the name that the project's users know.
    pub fn split(stored: &str) -> (Self, &str) {
        Self::from_prefix(stored.as_bytes()).zip(stored.get(PREFIX_LEN..)).unwrap_or((Self::DEFAULT, stored))
    }

    /// Returns the project of a stored name.
    pub fn of(stored: &str) -> Self {
        Self::split(stored).0
    }

    /// Whether a stored name belongs to this project.
    pub fn owns(self, stored: &str) -> bool {
        Self::of(stored) == self
    }

    /// Returns the text with which the project's stored names start.
    pub fn prefix(self) -> String {
        if self.is_default() { String::new() } else { format!("0p{:06x}--", self.0) }
    }

    /// Returns the stored form of a name. A name that already has this project's prefix is unchanged, and one with any other
    /// prefix is refused, whether or not that project exists.
    pub fn qualify(self, name: &str) -> Result<String> {
        match Self::split(name) {
            (project, local) if (project.is_default() || project == self) && Self::of(local).is_default() => {
                Ok(self.prefix() + local)
            }
            _ => Err(Error::usage("names that start with 0p, six hex digits and -- are reserved for projects")),
        }
    }

    /// Returns this project's entries of a map by stored name, in order. It does not visit those of other projects.
    pub fn entries<K: Ord + Borrow<str>, V>(self, map: &OrdMap<K, V>) -> impl Iterator<Item = (&K, &V)> {
        let from = move |start: String| map.range::<_, str>((Bound::Included(start.as_str()), Bound::Unbounded));
        let mut rest = from(self.prefix());
        std::iter::from_fn(move || {
            loop {
                let entry = rest.next()?;
                match Self::of(entry.0.borrow()) {
                    project if project == self => return Some(entry),
                    // `.` follows `-`, so this skips the whole project.
                    other if self.is_default() => rest = from(format!("0p{:06x}-.", other.0)),
                    _ => return None,
                }
            }
        })
    }
}

impl fmt::Display for ProjectId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:06x}", self.0)
    }
}

/// Returns a stored name without its project's prefix.
pub fn local_name(stored: &str) -> &str {
    ProjectId::split(stored).1
}

impl Name {
    /// Returns the project of this stored name.
    pub fn project(&self) -> ProjectId {
        ProjectId::of(self.as_str())
    }

    /// Returns this stored name without its project's prefix.
    pub fn local(&self) -> &str {
        local_name(self.as_str())
    }
}

/// The projects that a request is about.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ProjectScope {
    /// The whole cluster. Names are in their stored form.
    All,
    /// One project.
    One(ProjectId),
}

impl ProjectScope {
    /// Whether a stored name is in the scope.
    pub fn contains(self, stored: &str) -> bool {
        self == Self::All || self.project().owns(stored)
    }

    /// Returns the project in which a request creates an object whose name has no prefix.
    pub const fn project(self) -> ProjectId {
        match self {
            Self::All => ProjectId::DEFAULT,
            Self::One(project) => project,
        }
    }

    /// Returns the entries of a map by stored name that are in the scope, in order.
    pub fn entries<K: Ord + Borrow<str>, V>(self, map: &OrdMap<K, V>) -> impl Iterator<Item = (&K, &V)> {
        let (all, one) = match self {
            Self::All => (Some(map.iter()), None),
            Self::One(project) => (None, Some(project.entries(map))),
        };
        all.into_iter().flatten().chain(one.into_iter().flatten())
    }
}

impl Name {
    /// Replaces a name that the reader may not know. It is a valid name, so that a response still parses.
    pub const MASKED: &str = "another-project";

    /// Returns what a message about this object may call the object `other`. The API masks a name with a prefix according to the
    /// caller's rights, but cannot recognise one of the default project.
    pub fn mention<'a>(&self, other: &'a str) -> &'a str {
        if ProjectId::DEFAULT.owns(other) && !self.project().is_default() { Self::MASKED } else { other }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SHOP: ProjectId = ProjectId(0x3f_a91c);

    #[test]
    fn no_name_reaches_into_another_project() {
        assert_eq!(SHOP.qualify("web").unwrap(), "0p3fa91c--web");
        assert_eq!(SHOP.qualify("0p3fa91c--web").unwrap(), "0p3fa91c--web");
        assert_eq!(ProjectId::DEFAULT.qualify("a--b").unwrap(), "a--b");
        assert!(ProjectId::DEFAULT.qualify("0p3fa91c--web").is_err());
        assert!(SHOP.qualify("0p000001--web").is_err() && SHOP.qualify("0p3fa91c--0p000001--web").is_err());
    }

    #[test]
    fn a_project_lists_exactly_its_entries() {
        let names = ["0a", "0p000001--a", "0p000001-a", "0p3fa91c--a", "0p3fa91c--b", "0pffffff--a", "web"];
        let map: OrdMap<String, ()> = names.iter().map(|name| ((*name).to_owned(), ())).collect();
        let list = |scope: ProjectScope| scope.entries(&map).map(|(name, ())| name.as_str()).collect::<Vec<_>>();
        assert_eq!(list(ProjectScope::One(SHOP)), ["0p3fa91c--a", "0p3fa91c--b"]);
        assert_eq!(list(ProjectScope::One(ProjectId::DEFAULT)), ["0a", "0p000001-a", "web"]);
        assert_eq!(list(ProjectScope::All), names);
    }
}
