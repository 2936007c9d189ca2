//! The flags that correct Autopilot's guesses. The main job remembers them in annotations, so later runs need not repeat them.

use super::cluster::{ClusterFacts, PREFIX, SOURCE};
use api::{
    Error, Result, Span,
    backup::Location,
    resource::{Kind, Site},
    spec::validate,
};
use clap::{Args, value_parser};
use std::{
    collections::{BTreeMap, BTreeSet},
    str::FromStr,
};

/// The value that turns a site, a database, a health check or the backups off.
pub const NONE: &str = "none";

#[derive(Args, Clone, Default)]
pub struct Choices {
    /// Host name of the application's site; http://HOST serves it without a certificate, and none removes it
    #[arg(short, long, value_name = "HOST")]
    pub url: Option<String>,
    /// The fewest instances (default: 1)
    #[arg(long, value_name = "N", value_parser = value_parser!(u32).range(1..))]
    pub min: Option<u32>,
    /// The most instances (default: 10, or 1 with a volume)
    #[arg(long, value_name = "N", value_parser = value_parser!(u32).range(1..))]
    pub max: Option<u32>,
    /// Target CPU use of an instance (default: 70%)
    #[arg(long, value_name = "PERCENT", value_parser = parse_percent)]
    pub cpu: Option<u32>,
    /// Target requests per second for each instance (default: 100)
    #[arg(long, value_name = "N", value_parser = value_parser!(u32).range(1..))]
    pub requests: Option<u32>,
    /// Stop all instances after this time without requests, until the next one; 0 turns that off
    #[arg(long, value_name = "DURATION")]
    pub zero_after: Option<Span>,
    /// The port at which the application answers HTTP
    #[arg(long, value_parser = value_parser!(u16).range(1..))]
    pub port: Option<u16>,
    /// Path of the HTTP health check, such as /health, or none
    #[arg(long, value_name = "PATH")]
    pub health: Option<String>,
    /// Keep this directory of the container in a volume; can be repeated
    #[arg(short, long = "volume", value_name = "PATH")]
    pub volumes: Vec<String>,
    /// The kind of database; mongodb and redis are only for apps
    #[arg(long, value_name = "ENGINE", value_parser = ["postgresql", "mysql", "mongodb", "redis", NONE])]
    pub database: Option<String>,
    /// Image of the database instead of the one that Roost builds
    #[arg(long, value_name = "IMAGE")]
    pub database_image: Option<String>,
    /// For a Compose file: the service that gets the site and the scaling rule
    #[arg(long, value_name = "NAME")]
    pub service: Option<String>,
    /// Repository of the backups: a directory, sftp:USER@HOST:/PATH, s3:URL, or none (default: a directory on the server)
    #[arg(long, value_name = "REPOSITORY")]
    pub backup_to: Option<String>,
    /// The variables that flags give, now or in earlier runs.
    #[arg(skip)]
    pub variables: BTreeMap<String, String>,
    /// The variables that earlier runs have stored as secrets, whose values stay as they are.
    #[arg(skip)]
    pub secret_variables: BTreeSet<String>,
    /// Whether the settings of earlier runs are forgotten.
    #[arg(skip)]
    pub is_reset: bool,
}

fn parse_percent(text: &str) -> std::result::Result<u32, &'static str> {
    text.parse().ok().map(|api::Percent(percent)| percent).filter(|percent| *percent > 0).ok_or("write a percentage, as in 50%")
}

/// The address of an application's site.
pub struct Address {
    pub host: String,
    pub is_secure: bool,
}

impl Address {
    pub fn url(&self) -> String {
        format!("{}://{}", if self.is_secure { "https" } else { "http" }, self.host)
    }
}

/// The remembered flags, by name.
struct Notes(BTreeMap<String, String>);

impl Notes {
    /// Notes a flag that is given, and fills in one that is not.
    fn exchange<T: FromStr + ToString>(&mut self, flag: &str, value: &mut Option<T>) {
        let key = format!("{PREFIX}{flag}");
        match value {
            Some(given) => drop(self.0.insert(key, given.to_string())),
            None => *value = self.0.get(&key).and_then(|text| text.parse().ok()),
        }
    }

    fn list(&self, flag: &str) -> Vec<String> {
        self.0.get(&format!("{PREFIX}{flag}")).and_then(|text| shlex::split(text)).unwrap_or_default()
    }

    fn set_list<'a>(&mut self, flag: &str, items: impl Iterator<Item = &'a String>) {
        let text = shlex::try_join(items.map(String::as_str).collect::<BTreeSet<_>>()).unwrap_or_default();
        self.0.extend((!text.is_empty()).then(|| (format!("{PREFIX}{flag}"), text)));
    }
}

impl Choices {
    fn exchange(&mut self, notes: &mut Notes) {
        notes.exchange("url", &mut self.url);
        notes.exchange("min", &mut self.min);
        notes.exchange("max", &mut self.max);
        notes.exchange("cpu", &mut self.cpu);
        notes.exchange("requests", &mut self.requests);
        // A duration is rounded when it is displayed.
        let mut exact = self.zero_after.map(|time| format!("{}ms", time.0));
        notes.exchange("zero-after", &mut exact);
        self.zero_after = exact.and_then(|text| text.parse().ok());
        notes.exchange("port", &mut self.port);
        notes.exchange("health", &mut self.health);
        notes.exchange("database", &mut self.database);
        notes.exchange("service", &mut self.service);
    }

    /// Completes the flags with those of earlier runs, except for the variables in `removed`, and checks them.
    pub fn recall(&mut self, cluster: &ClusterFacts, reset: bool, removed: &[String]) -> Result<()> {
        let mut notes = Notes(cluster.main_job().map(|job| job.annotations.clone()).unwrap_or_default());
        // An app would start without its data, so even a reset keeps the kind of database.
        notes.exchange("database", &mut self.database);
        self.is_reset = reset;
        if reset {
            notes.0.clear();
        }
        self.exchange(&mut notes);
        self.volumes.extend(notes.list("volumes"));
        if self.backup_to.is_none() && cluster.owned(Kind::Backup).next().is_none() {
            notes.exchange("backup-to", &mut self.backup_to);
        }
        let names = notes.list("env");
        if let Some(unknown) = removed.iter().find(|name| !names.contains(name)) {
            return Err(Error::not_found(format!("--env-rm names {unknown}, which no earlier run has set")));
        }
        let container = cluster.main_definition().and_then(|job| job.template.containers.into_iter().next());
        let (env, secret_env) = container.map(|own| (own.env, own.secret_env)).unwrap_or_default();
        for name in names.into_iter().filter(|name| !removed.contains(name)) {
            match env.get(&name) {
                _ if self.variables.contains_key(&name) => {}
                Some(value) => drop(self.variables.insert(name, value.clone())),
                None => self.secret_variables.extend(secret_env.contains_key(&name).then_some(name)),
            }
        }
        self.check()
    }

    /// Finds the mistakes that can be found before anything is built.
    fn check(&self) -> Result<()> {
        let address = self.address()?;
        if let Some((min, max)) = self.min.zip(self.max).filter(|(min, max)| min > max) {
            return Err(Error::usage(format!("--min {min} is more than --max {max}")));
        }
        if address.is_none() && self.url.is_none() && (self.requests.is_some() || self.sleeps_after().is_some()) {
            return Err(Error::usage("--requests and --zero-after need a site: add --url"));
        }
        if let Some(path) =
            self.volumes.iter().chain(self.health.iter().filter(|path| *path != NONE)).find(|path| !path.starts_with('/'))
        {
            return Err(Error::usage(format!("{path:?} is not a path in the application: begin it with /")));
        }
        if let Some(path) = self.volumes.iter().find(|path| path.contains(':') || path.trim_matches('/').is_empty()) {
            return Err(Error::usage(format!("--volume {path} must be one directory of the container, as in /data")));
        }
        self.backup_to.iter().filter(|to| *to != NONE).try_for_each(|to| Location::parse(to).map(drop))
    }

    /// Returns the annotations that remember the flags. They contain no values of variables, and no repository.
    pub fn annotations(&self, origin: &str) -> BTreeMap<String, String> {
        let mut notes = Notes([(SOURCE.to_owned(), origin.to_owned())].into());
        self.clone().exchange(&mut notes);
        notes.exchange("backup-to", &mut self.backup_to.clone().filter(|to| to == NONE));
        notes.set_list("volumes", self.volumes.iter());
        notes.set_list("env", self.variables.keys().chain(&self.secret_variables));
        notes.0
    }

    /// Returns the time without requests after which the application sleeps.
    pub fn sleeps_after(&self) -> Option<Span> {
        self.zero_after.filter(|time| time.0 > 0)
    }

    /// Returns the address of the application's site, if it has one.
    pub fn address(&self) -> Result<Option<Address>> {
        let Some(url) = self.url.as_deref().filter(|url| *url != NONE) else { return Ok(None) };
        let (scheme, rest) = url.split_once("://").unwrap_or(("https", url));
        let rest = rest.trim_end_matches('/');
        if !matches!(scheme, "http" | "https") || rest.contains(['/', ':', '*']) {
            return Err(Error::usage(format!("{url:?} is not one host name or IPv4 address: leave out ports and paths")));
        }
        let host = wire::certificates::site::ascii_host(rest);
        validate::check(Site::default().frontend(&host).validate())?;
        Ok(Some(Address { host, is_secure: scheme == "https" }))
    }
}
