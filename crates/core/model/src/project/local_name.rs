//! The name of a project's object as its users write it.

use super::{ProjectId, ProjectScope};
use crate::{Error, Name, Result};
use schemars::JsonSchema;
use serde::Deserialize;
use std::{fmt, str::FromStr};

/// The length of the longest local name that every project accepts.
pub const PROJECT_NAME_MAX: usize = crate::primitives::name::NAME_MAX - crate::project::PREFIX_LEN;

/// A name from a request or a document, before it has its project's prefix. No object can be looked up with it, because the
/// cluster state has stored names, whose type is [`Name`].
#[derive(Clone, Debug, PartialEq, Eq, Deserialize, JsonSchema)]
#[serde(transparent)]
pub struct LocalName(Name);

impl LocalName {
    /// Parses a name. `what` is the kind of object, and appears only in the error message.
    pub fn parse(what: &str, text: &str) -> Result<Self> {
        Name::parse(what, text).map(Self)
    }

    pub fn as_str(&self) -> &str {
        self.0.as_str()
    }

    /// Returns the stored name in a project. A name with the prefix of another project is refused.
    pub fn stored(&self, project: ProjectId) -> Result<Name> {
        project.qualify(self.as_str())?.parse().map_err(|_: Error| {
            Error::usage(format!("{self} is too long: a name in a project has at most {PROJECT_NAME_MAX} characters"))
        })
    }

    /// Returns the stored name that a request means. A request about the whole cluster has stored names already.
    pub fn in_scope(&self, scope: ProjectScope) -> Result<Name> {
        match scope {
            ProjectScope::All => Ok(self.0.clone()),
            ProjectScope::One(project) => self.stored(project),
        }
    }

    /// Returns the name for a spec whose names are all qualified together later.
    pub fn into_unqualified(self) -> Name {
        self.0
    }
}

impl FromStr for LocalName {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self> {
        text.parse().map(Self)
    }
}

impl fmt::Display for LocalName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_must_leave_room_for_the_prefix() {
        let stored = |length| LocalName::parse("job", &"a".repeat(length)).unwrap().stored(ProjectId::from_random([1, 2, 3]));
        assert!(stored(53).unwrap().as_str().starts_with("0p010203--a"));
        assert!(stored(54).unwrap_err().message.contains("at most 53"));
    }
}
