//! The PostgreSQL extensions that Roost installs on request.

use super::{Db, Engine};
use crate::{Error, Result};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::{collections::BTreeSet, fmt, str::FromStr};

/// A set of extensions.
pub type Extensions = BTreeSet<Extension>;

/// A PostgreSQL extension that needs a package of its own, and that only a superuser may create.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[schemars(rename = "DbExtension")]
pub enum Extension {
    /// pgvector, for vectors and the search for similar ones.
    Pgvector,
    /// PostGIS, for geographic objects.
    Postgis,
}

impl Extension {
    /// All extensions.
    pub const ALL: [Self; 2] = [Self::Pgvector, Self::Postgis];

    /// Returns the name that users type.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Pgvector => "pgvector",
            Self::Postgis => "postgis",
        }
    }

    /// Returns the name that `CREATE EXTENSION` takes.
    pub const fn sql_name(self) -> &'static str {
        match self {
            Self::Pgvector => "vector",
            Self::Postgis => "postgis",
        }
    }
}

impl fmt::Display for Extension {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

impl FromStr for Extension {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self> {
        let found = Self::ALL.into_iter().find(|one| [one.as_str(), one.sql_name()].contains(&text));
        found.ok_or_else(|| {
            Error::usage(format!("Roost installs only the extensions {}", Self::ALL.map(Self::as_str).join(" and ")))
        })
    }
}

/// Returns the validation error of an instance whose engine has no such extensions.
pub(super) fn validate(db: &Db) -> Option<String> {
    let first = db.extensions.first().filter(|_| db.engine != Engine::Postgresql)?;
    Some(format!("{first} is an extension of postgresql, and this instance runs {}", db.engine.as_str()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn only_postgresql_has_extensions_and_none_are_stored_by_default() {
        let db = |engine: &str, extensions: &[&str]| -> Db {
            crate::json::from_value(json!({"engine": engine, "server": "s1", "extensions": extensions})).unwrap()
        };
        assert_eq!(validate(&db("postgresql", &["pgvector", "postgis"])), None);
        assert!(validate(&db("mysql", &["postgis"])).is_some());
        assert!(json!(db("mysql", &[])).get("extensions").is_none());
        assert_eq!(["vector", "citus"].map(|text| text.parse::<Extension>().ok()), [Some(Extension::Pgvector), None]);
    }
}
