//! The settings under `x-roost`, which add what the Compose specification cannot express.

use super::{
    Duration,
    field::{self, choices, records},
};
use std::collections::BTreeMap;

records! {
    /// The top-level `x-roost`.
    ProjectSettings {
        webserver: Option<Webserver>,
        sites: BTreeMap<String, Site>,
        databases: BTreeMap<String, Database>,
        backups: BTreeMap<String, Backup>,
    }

    /// The web server that serves the project's sites.
    Webserver {
        server: String = REQUIRED,
        image: String,
        http_port: Option<u16>,
        https_port: Option<u16>,
    }

    /// A host name that a service answers.
    Site {
        service: String = REQUIRED,
        port: u16 = REQUIRED,
        /// The contact address for a certificate from Let's Encrypt.
        acme: String,
    }

    /// A managed database with one user.
    Database {
        engine: Engine = REQUIRED,
        server: String = REQUIRED,
        replica: String,
        image: String,
        database: String = REQUIRED,
        user: String = REQUIRED,
        password: String = REQUIRED,
    }

    /// A backup of a volume, a service or a managed database.
    Backup {
        volume: String,
        service: String,
        database: String,
        to: String = REQUIRED,
        passphrase: String = REQUIRED,
        credentials: String,
        known_hosts: String,
        every: Option<Duration>,
        keep: Option<u16>,
    }

    /// A service's `x-roost`.
    ServiceSettings {
        task: bool,
        retries: Option<u16>,
        deadline: Option<Duration>,
        schedule: String,
        tz: String,
        overlap: Overlap,
        catch_up: CatchUp,
        healthy_deadline: Option<Duration>,
    }
}

choices! {
    /// The engine of a [`Database`].
    Engine { #[default] Postgresql = "postgresql", Mysql = "mysql" }
    /// What a schedule does if the previous run has not ended.
    Overlap { #[default] Skip = "skip", Allow = "allow", Replace = "replace", Queue = "queue" }
    /// Which missed runs a schedule makes up for.
    CatchUp { None = "none", #[default] Latest = "latest", All = "all" }
}
