//! The inputs for instantiating one app: its name, address, settings, database and dependencies.

use crate::app::Engine;
use std::{collections::BTreeMap, fmt};

/// The inputs for instantiating one app.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct Request {
    /// The name of the instance, which is also its DNS name.
    pub name: String,
    /// The app's public address, as a host name or URL. The scheme defaults to `http`.
    pub url: Option<String>,
    /// Explicit values for settings. They are used literally, so `${…}` in them is not expanded.
    pub settings: BTreeMap<String, String>,
    /// The connection details of the database that was created for the app.
    pub database: Option<DatabaseAccess>,
    /// The host of each dependency, by app name.
    pub needs: BTreeMap<String, String>,
}

/// Omits the values of settings, which may be passwords.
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

/// The connection details of a database.
#[derive(Clone, PartialEq, Eq)]
pub struct DatabaseAccess {
    pub engine: Engine,
    /// The host name or IP address of the database server.
    pub host: String,
    pub port: u16,
    pub name: String,
    /// The database user that the app connects as.
    pub user: String,
    pub password: String,
}

/// Omits the password.
impl fmt::Debug for DatabaseAccess {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}://{}@{}:{}/{}", self.engine, self.user, self.host, self.port, self.name)
    }
}
