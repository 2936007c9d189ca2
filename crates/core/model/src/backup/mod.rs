//! Backup subjects (the objects that are saved), status and restore requests. The schedule itself is [`crate::resource::Backup`].

pub mod contents;
mod location;
pub mod log;
mod repository;
mod restore_point;
mod retention;
pub mod session;
mod stats;

pub use location::{BucketLookup, Location};
pub use repository::{BackupForget, BackupRepair, Findings, Repaired, RepositoryDamage, RepositoryLock};
pub use restore_point::{Point, ResticSnapshot, Series, Window};
pub use retention::{Hold, Loss, Period};
pub use stats::VolumeStats;

use crate::{Bytes, Error, Name, Result, Span, Timestamp, reader::content};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::{fmt, str::FromStr};

/// The manager's API path that returns the status of every backup.
pub const STATUS: &str = "/v1/backups:status";
/// The store key prefix of each backup's [`Status`], followed by the backup's name.
pub const KEY_PREFIX: &str = "backup/";
/// The label of the temporary container in which a test restore (a proof) is checked. Its value is the backup's name.
pub const PROOF_LABEL: &str = "roost.backup.proof";

/// The object that a backup saves, or that is restored from a backup.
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
    /// Returns the subject's name without its kind.
    pub fn name(&self) -> &str {
        match self {
            Self::Volume(name) => name,
            Self::Container(name) | Self::Job(name) | Self::Config(name) | Self::Secret(name) | Self::Db(name) => name.as_str(),
            Self::Cluster => "cluster",
        }
    }

    /// Returns the volume that holds all of the subject's data, if there is one.
    pub fn volume(&self) -> Option<String> {
        match self {
            Self::Volume(name) => Some(name.clone()),
            Self::Db(name) => Some(crate::primitives::name::database_volume(name)),
            Self::Container(_) | Self::Job(_) | Self::Config(_) | Self::Secret(_) | Self::Cluster => None,
        }
    }

    /// Returns an error if the subject's volume name is invalid.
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

/// The results of a backup's recent operations. The manager writes it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[schemars(rename = "BackupStatus")]
pub struct Status {
    /// Identifies the backup, saved object and repository that this status describes. The status is reset when one of them
    /// changes.
    pub of: String,
    /// The result of the last run.
    pub run: Option<Outcome>,
    /// The result of the last proof (test restore).
    pub proof: Option<Outcome>,
    /// The result of the last removal of expired restore points.
    pub expiry: Option<Outcome>,
    /// The result of the last restore.
    pub restore: Option<Outcome>,
    /// The result of the last repair of the repository that a user requested.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub repair: Option<Outcome>,
    /// What this backup has last learnt about the damage of its repository. Absent if it has never found any.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub damage: Option<RepositoryDamage>,
    /// The time of the newest complete restore point.
    pub saved: Option<Timestamp>,
    /// The size of the newest complete restore point, before compression and deduplication.
    pub size: Option<Bytes>,
    /// The server that last wrote to the repository.
    pub server: Option<Name>,
    /// When a proof (test restore) last succeeded.
    pub proven: Option<Timestamp>,
    /// The restore point that the last successful test restore verified.
    pub proven_point: Option<String>,
    /// The restore points that are exempt from expiry because each is the last with data that a volume has since lost, oldest
    /// first.
    pub held: Vec<Hold>,
    /// The user has released the holds on restore points up to this time, so these points expire normally.
    pub released: Option<Timestamp>,
    /// How far the database's log is saved. Absent unless the backup is continuous.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub log: Option<log::LogStatus>,
}

impl Status {
    /// Returns a one-word failure state and its error, if the last proof, run or expiry failed, or the log is not saved.
    pub fn failure(&self) -> Option<(&'static str, &Error)> {
        let all = [("proof-failed", &self.proof), ("failed", &self.run), ("prune-failed", &self.expiry)];
        let failed = all.into_iter().find_map(|(word, outcome)| Some((word, outcome.as_ref()?.error.as_ref()?)));
        failed.or_else(|| Some(("log-failed", self.log.as_ref()?.error.as_ref()?)))
    }
}

/// The result of one backup operation.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "BackupOutcome")]
pub struct Outcome {
    /// When the operation started.
    pub at: Timestamp,
    /// The duration of the operation.
    pub took: Span,
    /// A summary of what was done.
    pub summary: Option<String>,
    /// The error, if the operation failed.
    #[serde(serialize_with = "content::error_with_logs")]
    pub error: Option<Error>,
    /// Warnings about data that was skipped or needs attention, although the operation succeeded.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
}

/// A backup, as shown in lists.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct BackupView {
    /// The backup's name.
    pub name: Name,
    /// The object that the backup saves.
    pub subject: Subject,
    /// The repository's location.
    pub to: String,
    /// The interval between runs.
    pub every: Span,
    /// The number of most recent restore points to keep.
    pub keep: u32,
    /// The number of days for which the day's last restore point is also kept.
    #[serde(default)]
    pub keep_daily: u32,
    /// The number of weeks for which the week's last restore point is also kept.
    #[serde(default)]
    pub keep_weekly: u32,
    /// The number of months for which the month's last restore point is also kept.
    #[serde(default)]
    pub keep_monthly: u32,
    /// The time of the next scheduled run. Absent while the backup is paused.
    pub next: Option<Timestamp>,
    /// The operation in progress, if any.
    pub activity: Option<String>,
    /// The results of recent operations.
    pub status: Status,
    /// The backup's UID, labels, annotations and owner.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub metadata: Option<crate::object::ObjectMeta>,
}

/// A request to restore a volume, container, job, database, config, secret or file in a running cluster.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct BackupRestore {
    /// The restore point. Default: the newest.
    pub point: Option<String>,
    /// For a database with a continuous backup: replay its log up to this moment.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub at: Option<log::Moment>,
    /// The object to restore from the restore point. Default: the object that the backup is configured to save.
    pub only: Option<Subject>,
    /// The server that the object was saved on, if several servers had it.
    pub from: Option<Name>,
    /// Restore the object under this name, next to the original.
    pub name: Option<Name>,
    /// The server to restore to. Default: the object's current or last server.
    pub server: Option<Name>,
    /// Overwrite an existing object with the same name.
    pub replace: bool,
    /// For a container or job: keep the volumes that exist, and restore only the missing ones.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub keep_volumes: bool,
    /// Restore only this file or directory of a volume. For a container or job, this is the path inside the container.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub path: Option<String>,
    /// Restore the file or directory to this path. Default: its original path.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub to: Option<String>,
}

/// A request to restore a cluster's server on a bare machine.
pub struct Recovery {
    /// The repository and its credentials.
    pub access: session::Access,
    /// The restore point. Default: the newest.
    pub point: Option<String>,
    /// Restore only this server. Default: gather the data of all servers on this machine.
    pub server: Option<Name>,
    /// Restore the data of all servers even though some of them are still reachable.
    pub all: bool,
    /// The address of this machine.
    pub advertise: Option<std::net::IpAddr>,
    /// The address of the manager, if it has changed.
    pub manager: Option<std::net::IpAddr>,
    /// Report what would be done, without doing it.
    pub dry_run: bool,
}
