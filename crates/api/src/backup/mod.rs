//! Backups as they run: their subjects, their status, and requests to restore. The schedule itself is [`crate::noun::Backup`].

pub mod contents;
mod location;
mod restore_point;
mod retention;
pub mod session;
mod stats;

pub use location::Location;
pub use restore_point::{Point, ResticSnapshot, Series};
pub use retention::{Hold, Loss, Period};
pub use stats::VolumeStats;

use crate::{Bytes, Error, Name, Result, Span, Timestamp};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::{fmt, str::FromStr};

/// The status of every backup, in the manager's API.
pub const STATUS: &str = "/v1/backups:status";
/// [`Status`] by name, in the store.
pub const KEY_PREFIX: &str = "backup/";
/// The label of a proof's throw-away container. Its value is the backup's name.
pub const PROOF_LABEL: &str = "roost.backup.proof";

/// What a backup saves, or what is restored from one.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(tag = "kind", content = "name", rename_all = "snake_case")]
#[schemars(rename = "BackupSubject")]
pub enum Subject {
    /// A volume, on every server that has one of this name.
    Volume(String),
    /// A container with its settings, image, files, volumes, configs and secrets.
    Container(Name),
    /// A job with its settings, image, volumes, configs and secrets.
    Job(Name),
    /// A config. It is saved with a container, a job or the cluster, and can be restored alone.
    Config(Name),
    /// A secret. It is saved with a container, a job or the cluster, and can be restored alone.
    Secret(Name),
    /// The data of a managed database.
    Db(Name),
    /// The cluster's state and keys, and all images, containers and volumes.
    Cluster,
}

impl Subject {
    /// Its name without its kind.
    pub fn name(&self) -> &str {
        match self {
            Self::Volume(name) => name,
            Self::Container(name) | Self::Job(name) | Self::Config(name) | Self::Secret(name) | Self::Db(name) => name.as_str(),
            Self::Cluster => "cluster",
        }
    }

    /// The volume that holds all its data, if there is one.
    pub fn volume(&self) -> Option<String> {
        match self {
            Self::Volume(name) => Some(name.clone()),
            Self::Db(name) => Some(crate::primitives::name::database_volume(name)),
            Self::Container(_) | Self::Job(_) | Self::Config(_) | Self::Secret(_) | Self::Cluster => None,
        }
    }

    /// Refuses a name that no volume can have.
    pub fn check(&self) -> Result<()> {
        let wrong = self.volume().filter(|name| !crate::spec::validate::is_volume_name(name));
        wrong.map_or(Ok(()), |name| Err(Error::usage(format!("{name:?} is not a volume's name: use letters, digits and ._-"))))
    }
}

impl fmt::Display for Subject {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Volume(name) => write!(f, "volume/{name}"),
            Self::Container(name) => write!(f, "container/{name}"),
            Self::Job(name) => write!(f, "job/{name}"),
            Self::Config(name) => write!(f, "config/{name}"),
            Self::Secret(name) => write!(f, "secret/{name}"),
            Self::Db(name) => write!(f, "db/{name}"),
            Self::Cluster => f.write_str("cluster"),
        }
    }
}

impl FromStr for Subject {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self> {
        let subject = match text.split_once('/') {
            Some(("volume", name)) => Self::Volume(name.to_owned()),
            Some(("container", name)) => Self::Container(Name::parse("container", name)?),
            Some(("job", name)) => Self::Job(Name::parse("job", name)?),
            Some(("config", name)) => Self::Config(Name::parse("config", name)?),
            Some(("secret", name)) => Self::Secret(Name::parse("secret", name)?),
            Some(("db", name)) => Self::Db(Name::parse("db", name)?),
            None if text == "cluster" => Self::Cluster,
            _ => {
                return Err(Error::usage(format!(
                    "{text:?} is not volume/NAME, container/NAME, job/NAME, db/NAME, config/NAME, secret/NAME or cluster"
                )));
            }
        };
        subject.check().map(|()| subject)
    }
}

/// How a backup has gone. The manager writes it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[schemars(rename = "BackupStatus")]
pub struct Status {
    /// Identifies the backup, its subject and its repository. A change of one begins a new status.
    pub of: String,
    /// The last run.
    pub run: Option<Outcome>,
    /// The last proof.
    pub proof: Option<Outcome>,
    /// The last removal of old restore points.
    pub expiry: Option<Outcome>,
    /// The last restore.
    pub restore: Option<Outcome>,
    /// The time of the newest complete restore point.
    pub saved: Option<Timestamp>,
    /// Its size before compression and deduplication.
    pub size: Option<Bytes>,
    /// The server that last wrote to the repository.
    pub server: Option<Name>,
    /// When a proof last succeeded.
    pub proven: Option<Timestamp>,
    /// The restore point that it proved.
    pub proven_point: Option<String>,
    /// The restore points that do not expire because a volume lost its data, oldest first.
    pub held: Vec<Hold>,
    /// Restore points up to this time are not held.
    pub released: Option<Timestamp>,
}

impl Status {
    /// What is failing, as one word, and why.
    pub fn failure(&self) -> Option<(&'static str, &Error)> {
        let all = [("proof-failed", &self.proof), ("failed", &self.run), ("prune-failed", &self.expiry)];
        all.into_iter().find_map(|(word, outcome)| Some((word, outcome.as_ref()?.error.as_ref()?)))
    }
}

/// How one piece of work ended.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "BackupOutcome")]
pub struct Outcome {
    /// When it began.
    pub at: Timestamp,
    /// How long it took.
    pub took: Span,
    /// What was done.
    pub summary: Option<String>,
    /// Why it failed.
    pub error: Option<Error>,
    /// What was left out, or needs attention although the work succeeded.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
}

/// A backup in a list.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct BackupView {
    /// Its name.
    pub name: Name,
    /// What it saves.
    pub subject: Subject,
    /// Its repository.
    pub to: String,
    /// Time between two runs.
    pub every: Span,
    /// Restore points that are kept.
    pub keep: u32,
    /// Days of which the last restore point is kept too.
    #[serde(default)]
    pub keep_daily: u32,
    /// Weeks of which the last restore point is kept too.
    #[serde(default)]
    pub keep_weekly: u32,
    /// Months of which the last restore point is kept too.
    #[serde(default)]
    pub keep_monthly: u32,
    /// When the schedule starts it next. Absent while it is paused.
    pub next: Option<Timestamp>,
    /// What it is doing now.
    pub activity: Option<String>,
    /// How it has gone.
    pub status: Status,
}

/// A request to restore a volume, container, job, database, config, secret or file in a running cluster.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct BackupRestore {
    /// The restore point. Default: the newest.
    pub point: Option<String>,
    /// What to take from it. Default: the backup's subject.
    pub only: Option<Subject>,
    /// The server that it was saved on, if several had it.
    pub from: Option<Name>,
    /// Restore it under this name, beside the original.
    pub name: Option<Name>,
    /// The server to restore it on. Default: where it is, or was.
    pub server: Option<Name>,
    /// Overwrite what has the name now.
    pub replace: bool,
    /// For a container or job: keep the volumes that exist, and restore only the missing ones.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub keep_volumes: bool,
    /// Restore only this file or directory of a volume. For a container or job it is the path that its programs see.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub path: Option<String>,
    /// Put that file or directory at this path. Default: where it was.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub to: Option<String>,
}

/// A request to restore a cluster's server on a bare machine.
pub struct Recovery {
    /// The repository.
    pub access: session::Access,
    /// The restore point. Default: the newest.
    pub point: Option<String>,
    /// Restore only this server. Default: gather the data of all servers on this machine.
    pub server: Option<Name>,
    /// Gather them although some still answer.
    pub all: bool,
    /// The address of this machine.
    pub advertise: Option<std::net::IpAddr>,
    /// The address of the manager, if it has changed.
    pub manager: Option<std::net::IpAddr>,
    /// Only say what would be done.
    pub dry_run: bool,
}
