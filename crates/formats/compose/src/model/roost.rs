//! The settings under `x-roost`, which add what the Compose specification cannot express.

use super::{
    Duration,
    field::{self, choices, records},
};
use crate::{Format, output::Output, yaml::Node};
use api::Percent;
use std::collections::BTreeMap;

records! {
    /// The top-level `x-roost`.
    ProjectSettings {
        webserver: Option<Webserver>,
        sites: BTreeMap<String, Site>,
        databases: BTreeMap<String, Database>,
        backups: BTreeMap<String, Backup>,
        fleets: BTreeMap<String, Fleet>,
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
        /// `manual`, `auto` or `strict`.
        failover: String,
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
        s3_region: String,
        s3_lookup: Option<BucketLookup>,
        every: Option<Duration>,
        keep: Option<u16>,
        continuous: bool,
    }

    /// A group of servers that are added on demand.
    Fleet {
        provider: String = REQUIRED,
        min: u16,
        max: u16 = REQUIRED,
        kinds: Vec<String>,
        up_after: Option<Duration>,
        down_after: Option<Duration>,
        server_labels: BTreeMap<String, String>,
        worker: bool,
        ssh_keys: Vec<String>,
        network: String,
        machines: Vec<String>,
        power_on: Vec<String>,
        power_off: Vec<String>,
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
        scale: Option<Scale>,
    }

    /// The rule that sets a service's number of instances.
    Scale {
        min: Option<u16>,
        max: u16 = REQUIRED,
        cpu: Option<Percent>,
        memory: Option<Percent>,
        connections: Option<u16>,
        requests: Option<u16>,
        warmup: Option<Duration>,
        down_after: Option<Duration>,
        zero_after: Option<Duration>,
    }
}

impl field::Field for Percent {
    fn decode(node: &Node, subject: &str) -> api::Result<Self> {
        field::parse(node, subject, "a percentage such as 50%", |text| text.parse().ok())
    }

    fn encode(&self, _: Format) -> Output {
        Output::Text(format!("{}%", self.0))
    }
}

choices! {
    /// The engine of a [`Database`].
    Engine { #[default] Postgresql = "postgresql", Mysql = "mysql" }
    /// How the requests of a [`Backup`] name its S3 bucket.
    BucketLookup { #[default] Auto = "auto", Dns = "dns", Path = "path" }
    /// What a schedule does if the previous run has not ended.
    Overlap { #[default] Skip = "skip", Allow = "allow", Replace = "replace", Queue = "queue" }
    /// Which missed runs a schedule makes up for.
    CatchUp { None = "none", #[default] Latest = "latest", All = "all" }
}
