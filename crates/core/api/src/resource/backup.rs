//! The backup resource: its subject, repository, schedule and retention.

use super::{Resource, Secret};
use crate::{
    Span,
    backup::{BucketLookup, Location, Subject},
    reader::content,
};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The allowed range of each duration setting.
const DURATION_RANGE: std::ops::RangeInclusive<Span> = Span::seconds(1)..=Span::seconds(366 * 86_400);

/// A schedule that saves data to a restic repository and verifies it with test restores (proofs).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Backup {
    /// The object to save.
    pub subject: Subject,
    /// The repository, as restic names it: `/path`, `sftp:user@host:/path` or `s3:https://host/bucket/path`.
    pub to: String,
    /// The repository's passphrase. If an update omits it, the current one is kept.
    #[serde(default)]
    pub passphrase: Secret,
    /// A private SSH key for SFTP, or an AWS credentials file for S3. Default: those of root on each server.
    #[serde(default)]
    pub credentials: Option<Secret>,
    /// Host keys of the SFTP server, as lines of `known_hosts`.
    #[serde(default)]
    pub known_hosts: Option<String>,
    /// The region of the S3 bucket. Default: the one that the server names.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub s3_region: Option<String>,
    /// How requests name the S3 bucket. Default: `auto`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub s3_lookup: Option<BucketLookup>,
    /// The interval between runs. Default: a day.
    #[serde(default = "day")]
    pub every: Span,
    /// The number of most recent restore points to keep. Default: 7.
    #[serde(default = "default_keep")]
    pub keep: u32,
    /// The last restore point of each of this many days is kept too. Days are in UTC, and those without a point do not count.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub keep_daily: u32,
    /// The last restore point of each of this many weeks is kept too. Weeks start on Monday.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub keep_weekly: u32,
    /// The last restore point of each of this many months is kept too.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub keep_monthly: u32,
    /// The minimum interval between test restores (proofs). Default: one after every run.
    #[serde(default)]
    pub prove_every: Span,
    /// Hook commands that override those in the containers' labels.
    #[serde(default)]
    pub hooks: Hooks,
    /// The timeout for a hook, a check or a container's freeze. Default: five minutes.
    #[serde(default = "hook_timeout")]
    pub hook_timeout: Span,
    /// The timeout for a backup run, a test restore or a restore. Default: a day.
    #[serde(default = "day")]
    pub timeout: Span,
    /// Whether scheduled runs are suspended.
    #[serde(default)]
    pub paused: bool,
    /// For a database: also save its transaction log every 30 seconds, so that it can be restored to any second.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub continuous: bool,
}

const fn day() -> Span {
    Span::seconds(86_400)
}

const fn default_keep() -> u32 {
    7
}

const fn is_zero(count: &u32) -> bool {
    *count == 0
}

const fn hook_timeout() -> Span {
    Span::seconds(300)
}

/// Commands that run in a container. Each is a line for `/bin/sh`, a JSON array of arguments, or `none`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
#[schemars(rename = "BackupHooks")]
pub struct Hooks {
    /// Runs before the data is captured.
    #[serde(serialize_with = "content::sensitive")]
    pub before: Option<String>,
    /// Runs after the data is captured, even if the capture failed.
    #[serde(serialize_with = "content::sensitive")]
    pub after: Option<String>,
    /// Runs in the temporary container of a test restore, and is retried until it succeeds.
    #[serde(serialize_with = "content::sensitive")]
    pub check: Option<String>,
}

impl Hooks {
    /// Converts a hook command to an argument list. Returns `None` for the command `none`.
    pub fn arguments(command: &str) -> Option<Vec<String>> {
        let shell = || ["/bin/sh", "-c", command].map(str::to_owned).to_vec();
        (command != "none").then(|| crate::json::from_str(command).unwrap_or_else(|_| shell()))
    }
}

impl Backup {
    /// The start of Autopilot's default repositories. Each server that has data keeps its own directory of that name.
    pub const LOCAL_PREFIX: &str = "/var/lib/roost-backup-";

    /// Creates a backup with default settings and no passphrase.
    pub fn new(subject: Subject, to: String) -> Self {
        Self {
            subject,
            to,
            passphrase: Secret::default(),
            credentials: None,
            known_hosts: None,
            s3_region: None,
            s3_lookup: None,
            every: day(),
            keep: default_keep(),
            keep_daily: 0,
            keep_weekly: 0,
            keep_monthly: 0,
            prove_every: Span(0),
            hooks: Hooks::default(),
            hook_timeout: hook_timeout(),
            timeout: day(),
            paused: false,
            continuous: false,
        }
    }

    /// Whether the backup saves its database's log now.
    pub const fn ships_log(&self) -> bool {
        self.continuous && !self.paused
    }
}

impl Resource for Backup {
    fn validate(&self) -> Vec<String> {
        let spans = [("--every", self.every), ("--hook-timeout", self.hook_timeout), ("--timeout", self.timeout)];
        let spans = spans.into_iter().filter(|(_, span)| !DURATION_RANGE.contains(span));
        let mut all: Vec<_> = spans.map(|(flag, span)| format!("{flag} cannot be {span}: use 1s to 366d")).collect();
        all.extend(Location::parse(&self.to).err().into_iter().chain(self.subject.check().err()).map(|error| error.message));
        let is_sealed = self.credentials.iter().chain([&self.passphrase]).any(|secret| secret.sealed.is_some());
        let is_region = |text: &str| !text.is_empty() && text.chars().all(|c| c.is_ascii_alphanumeric() || "._-".contains(c));
        let rules = [
            (!self.s3_region.as_deref().is_none_or(is_region), "an S3 region has only letters, digits and ._-, as in eu-west-1"),
            (
                (self.s3_region.is_some() || self.s3_lookup.is_some()) && Location::parse(&self.to) != Ok(Location::S3),
                "--s3-region and --s3-lookup need an S3 repository",
            ),
            (self.keep == 0, "--keep 0 would delete every restore point: keep at least 1"),
            (
                matches!(self.subject, Subject::Config(_) | Subject::Secret(_)),
                "configs and secrets are saved with a container, a job or the cluster: back up one of those",
            ),
            (self.continuous && !matches!(self.subject, Subject::Db(_)), "--continuous needs a database: back up db/NAME"),
            (is_sealed, "the manager encrypts the passphrase and the credentials: give their values"),
            (
                self.subject == Subject::Cluster && self.hooks != Hooks::default(),
                "a cluster's backup takes its hooks from labels: leave out --before, --after and --check",
            ),
        ];
        all.extend(rules.into_iter().filter(|(is_broken, _)| *is_broken).map(|(_, rule)| rule.to_owned()));
        all
    }

    fn secrets(&mut self) -> Vec<(String, &mut Secret)> {
        let credentials = self.credentials.iter_mut().map(|secret| ("the value of the credentials".to_owned(), secret));
        credentials.chain([("the passphrase".to_owned(), &mut self.passphrase)]).collect()
    }
}
