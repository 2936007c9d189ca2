//! Kinds of nouns: the words for them.

use crate::primitives::name::Name;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

macro_rules! define {
    ($($word:ident: $noun:ident, $many:literal, $about:literal;)*) => {
        /// Kinds of nouns.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, JsonSchema)]
        #[schemars(rename = "NounKind")]
        #[serde(rename_all = "snake_case")]
        pub enum Kind {
            $(#[doc = concat!("A ", stringify!($word), ": ", $about, ".")] $noun,)*
        }

        impl Kind {
            /// All of them.
            pub const ALL: &[Self] = &[$(Self::$noun),*];

            /// How one is called.
            pub const fn as_str(self) -> &'static str {
                match self { $(Self::$noun => stringify!($word)),* }
            }

            /// How several are called, which is where they are in the API: `/v1/configs`.
            pub const fn plural(self) -> &'static str {
                match self { $(Self::$noun => $many),* }
            }
        }
    };
}
crate::resources!(define);

impl Kind {
    /// Managed services. They share one set of names with containers and jobs.
    pub const MANAGED: [Self; 4] = [Self::Db, Self::Lb, Self::Vip, Self::Webserver];

    /// What shared volumes are in. They have one set of names.
    pub const SHARED: [Self; 2] = [Self::Pool, Self::Share];

    /// Kinds whose earlier versions are kept.
    pub const VERSIONED: [Self; 2] = [Self::Config, Self::Secret];

    /// One, with its article: `a config`, `an endpoint`.
    pub fn with_article(self) -> String {
        let article = if self == Self::Lb || self.as_str().starts_with(['a', 'e', 'i', 'o', 'u']) { "an" } else { "a" };
        format!("{article} {}", self.as_str())
    }

    /// What a person types to do something with one of this kind: `roost config add nginx`.
    pub fn command(self, verb: &str, name: &Name) -> String {
        ["roost", self.as_str(), verb, name.as_str()].join(" ")
    }
}
