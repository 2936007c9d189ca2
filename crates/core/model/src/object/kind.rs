//! The kinds of objects in a cluster.

use crate::{Error, resource_kind::Kind};
use schemars::JsonSchema;
use serde::{Deserialize, Deserializer, Serialize, de};
use std::{fmt, str::FromStr};

/// The kind of an object.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[schemars(rename = "Noun")]
pub enum ObjectKind {
    /// The cluster.
    Cluster,
    /// A server.
    Server,
    /// A job.
    Job,
    /// A container or instance.
    Container,
    /// An image.
    Image,
    /// A volume.
    Volume,
    /// An installed app.
    App,
    /// A token for the API, for the registry or for joining.
    Token,
    /// An operation.
    Operation,
    /// A stack.
    Stack,
    /// A host name on a web server.
    Site,
    /// A project.
    Project,
    /// A user, or a group or job that has roles.
    User,
    /// One of the resource kinds in [`crate::resource`].
    #[serde(untagged)]
    Other(Kind),
}

impl ObjectKind {
    /// Returns the kinds that events can be about.
    pub fn with_events() -> impl Iterator<Item = Self> {
        [
            Self::Cluster,
            Self::Server,
            Self::Job,
            Self::Container,
            Self::Image,
            Self::Volume,
            Self::Stack,
            Self::Project,
            Self::User,
        ]
        .into_iter()
        .chain(Kind::ALL.iter().copied().map(Self::Other))
    }

    /// Returns every kind that has metadata.
    pub fn all() -> impl Iterator<Item = Self> {
        Self::with_events().chain([Self::Site, Self::App, Self::Token, Self::Operation])
    }

    /// Returns the name that users see and type.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Cluster => "cluster",
            Self::Server => "server",
            Self::Job => "job",
            Self::Container => "container",
            Self::Image => "image",
            Self::Volume => "volume",
            Self::App => "app",
            Self::Token => "token",
            Self::Operation => "operation",
            Self::Stack => "stack",
            Self::Site => "site",
            Self::Project => "project",
            Self::User => "user",
            Self::Other(kind) => kind.as_str(),
        }
    }
}

impl From<Kind> for ObjectKind {
    fn from(kind: Kind) -> Self {
        Self::Other(kind)
    }
}

impl fmt::Display for ObjectKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

/// The derived implementation would not list the kinds in its error, because one variant is untagged.
impl<'de> Deserialize<'de> for ObjectKind {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let word = String::deserialize(deserializer)?;
        word.parse::<Self>().map_err(|error| de::Error::custom(format!("{}: {}", error.message, error.details.join(", "))))
    }
}

impl FromStr for ObjectKind {
    type Err = Error;

    fn from_str(word: &str) -> Result<Self, Error> {
        Self::all().find(|kind| kind.as_str() == word).ok_or_else(|| {
            let known: Vec<_> = Self::all().map(Self::as_str).collect();
            Error::usage(format!("{word:?} is not a kind of object")).detail(format!("the kinds are {}", known.join(", ")))
        })
    }
}
