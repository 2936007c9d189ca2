//! What is asked for of an app.

use crate::app::Engine;
use std::{collections::BTreeMap, fmt};

/// What is asked for.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct Request {
    /// What the instance is called: its name in DNS too.
    pub name: String,
    /// The address people reach it at: a name, or a URL; `http` when it does not say.
    pub url: Option<String>,
    /// Values of settings, which stand as they are given.
    pub settings: BTreeMap<String, String>,
    /// The database that was made for it.
    pub database: Option<DatabaseAccess>,
    /// Where the apps are that it needs: host by app.
    pub needs: BTreeMap<String, String>,
}

/// Without the values of settings, which may be passwords.
impl fmt::Debug for Request {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Request")
            .field("name", &self.name)
            .field("url", &self.url)
            .field("settings", &self.settings.keys())
            .field("database", &self.database)
            .field("needs", &self.needs)
            .finish()
    }
}

/// How a database is reached.
#[derive(Clone, PartialEq, Eq)]
pub struct DatabaseAccess {
    /// What kind it is.
    pub engine: Engine,
    /// Name or address.
    pub host: String,
    /// Port.
    pub port: u16,
    /// The database's name.
    pub name: String,
    /// Who connects.
    pub user: String,
    /// With which password.
    pub password: String,
}

/// Without the password.
impl fmt::Debug for DatabaseAccess {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}://{}@{}:{}/{}", self.engine, self.user, self.host, self.port, self.name)
    }
}
