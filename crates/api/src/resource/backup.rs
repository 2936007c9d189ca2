//! Backups: what is saved, where to, and how often.

use super::{Resource, Secret};
use crate::{
    Span,
    backup::{Location, Subject},
};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The shortest and longest value of each duration.
const DURATION_RANGE: std::ops::RangeInclusive<Span> = Span::seconds(1)..=Span::seconds(366 * 86_400);

/// A schedule that saves data to a restic repository, and proves that it can be restored.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Backup {
    /// What is saved.
    pub subject: Subject,
    /// The repository, as restic names it: `/path`, `sftp:user@host:/path` or `s3:https://host/bucket/path`.
    pub to: String,
    /// The passphrase of the repository. Left out in a change, it stays as it was.
    #[serde(default)]
    pub passphrase: Secret,
    /// A private SSH key for SFTP, or an AWS credentials file for S3. Default: those of root on each server.
    #[serde(default)]
    pub credentials: Option<Secret>,
    /// Host keys of the SFTP server, as lines of `known_hosts`.
    #[serde(default)]
    pub known_hosts: Option<String>,
    /// Time between two runs. Default: a day.
    #[serde(default = "day")]
    pub every: Span,
    /// Restore points that are kept. Default: 7.
    #[serde(default = "default_keep")]
    pub keep: u32,
    /// The last restore point of each of this many days is kept too. Days are in UTC, and those without a point do not count.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub keep_daily: u32,
    /// The same for weeks, which begin on Monday.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub keep_weekly: u32,
    /// The same for months.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub keep_monthly: u32,
    /// Least time between two proofs. Default: every run is proven.
    #[serde(default)]
    pub prove_every: Span,
    /// Commands that replace those of the containers' labels.
    #[serde(default)]
    pub hooks: Hooks,
    /// Longest time for a hook, a check, or a container's freeze. Default: five minutes.
    #[serde(default = "hook_timeout")]
    pub hook_timeout: Span,
    /// Longest time for a run, a proof or a restore. Default: a day.
    #[serde(default = "day")]
    pub timeout: Span,
    /// The schedule starts nothing.
    #[serde(default)]
    pub paused: bool,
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
    pub before: Option<String>,
    /// Runs afterwards, also after a failure.
    pub after: Option<String>,
    /// Runs in the throw-away container of a proof, until it succeeds.
    pub check: Option<String>,
}

impl Hooks {
    /// The arguments of one command. None for `none`.
    pub fn arguments(command: &str) -> Option<Vec<String>> {
        let shell = || ["/bin/sh", "-c", command].map(str::to_owned).to_vec();
        (command != "none").then(|| serde_json::from_str(command).unwrap_or_else(|_| shell()))
    }
}

impl Backup {
    /// One with every default, and without a passphrase.
    pub fn new(subject: Subject, to: String) -> Self {
        Self {
            subject,
            to,
            passphrase: Secret::default(),
            credentials: None,
            known_hosts: None,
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
        }
    }
}

impl Resource for Backup {
    fn validate(&self) -> Vec<String> {
        let spans = [("--every", self.every), ("--hook-timeout", self.hook_timeout), ("--timeout", self.timeout)];
        let spans = spans.into_iter().filter(|(_, span)| !DURATION_RANGE.contains(span));
        let mut all: Vec<_> = spans.map(|(flag, span)| format!("{flag} cannot be {span}: use 1s to 366d")).collect();
        all.extend(Location::parse(&self.to).err().into_iter().chain(self.subject.check().err()).map(|error| error.message));
        let is_sealed = self.credentials.iter().chain([&self.passphrase]).any(|secret| secret.sealed.is_some());
        let rules = [
            (self.keep == 0, "--keep 0 would delete every restore point: keep at least 1"),
            (
                matches!(self.subject, Subject::Config(_) | Subject::Secret(_)),
                "configs and secrets are saved with a container, a job or the cluster: back up one of those",
            ),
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
