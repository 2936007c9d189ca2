//! Alerts: problems that last, and that a person should hear about. An alert fires once and resolves once.

use crate::{Error, Result, Span, Timestamp, object::ObjectRef, project::ProjectId, reader::content};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// `GET` lists [`Alert`]s: those that fire, and then those that resolved recently.
pub const PATH: &str = "/v1/alerts";
/// `GET` returns a project's [`AlertSettings`]. `PATCH` takes an [`AlertSettingsChange`].
pub const SETTINGS: &str = "/v1/alerts/settings";
/// `GET` lists [`Silence`]s, `POST` takes a [`SilenceRequest`], and `DELETE` on `/{id}` ends one.
pub const SILENCES: &str = "/v1/alerts/silences";

/// The kind of problem that an alert reports. Later releases may add conditions.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[schemars(rename = "AlertCondition")]
pub enum Condition {
    /// A manager cannot reach a majority of the managers.
    QuorumLost,
    /// A server or its agent does not respond.
    ServerLost,
    /// The containers of a server do not reach those of other servers, or lose packets on the way.
    PathBroken,
    /// A site has no working backend or web server.
    SiteDown,
    /// A site answers many requests with a 5xx status.
    SiteErrors,
    /// A database's primary is on a lost server.
    DatabaseDown,
    /// A job or container keeps crashing or failing its checks.
    CrashLoop,
    /// A server's disk, a volume, a share or a pool cannot be written.
    DiskFailing,
    /// A database's primary answers, but cannot commit.
    DatabaseUnwritable,
    /// Several servers hold a floating IP at once.
    AddressSplit,
    /// The latest run of a scheduled job failed.
    RunFailed,
    /// A server's disk, a volume, a share or a pool is full, or soon will be.
    DiskFull,
    /// A server or a workload is so short of processor time, memory or disk speed that it is late.
    Overloaded,
    /// A backup failed or is overdue.
    BackupFailed,
    /// The latest commit of a followed branch is not deployed, or its repository cannot be polled.
    DeployFailed,
    /// A schedule starts no runs, because an earlier run does not end.
    ScheduleBehind,
    /// A token that is in use is about to expire, or has just expired.
    TokenExpiring,
    /// A channel or webhook does not accept its messages.
    DeliveryFailed,
    /// A certificate is not being issued or renewed.
    CertificateExpiring,
    /// The replica of a database or volume is behind, or a pool lacks copies.
    ReplicaBehind,
    /// A project has nearly used a quota.
    QuotaNearlyUsed,
    /// An image that Roost has built has packages with a security update.
    SecurityUpdate,
    /// The packages of such an image could not be checked for days.
    UpdatesUnknown,
    /// A condition added by a later version.
    #[serde(other)]
    Unknown,
}

impl Condition {
    pub const ALL: [Self; 23] = [
        Self::QuorumLost,
        Self::ServerLost,
        Self::PathBroken,
        Self::SiteDown,
        Self::SiteErrors,
        Self::DatabaseDown,
        Self::CrashLoop,
        Self::DiskFailing,
        Self::DatabaseUnwritable,
        Self::AddressSplit,
        Self::RunFailed,
        Self::DiskFull,
        Self::Overloaded,
        Self::BackupFailed,
        Self::DeployFailed,
        Self::ScheduleBehind,
        Self::TokenExpiring,
        Self::DeliveryFailed,
        Self::CertificateExpiring,
        Self::ReplicaBehind,
        Self::QuotaNearlyUsed,
        Self::SecurityUpdate,
        Self::UpdatesUnknown,
    ];

    /// Returns the name that users see and type.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::QuorumLost => "quorum_lost",
            Self::ServerLost => "server_lost",
            Self::PathBroken => "path_broken",
            Self::SiteDown => "site_down",
            Self::SiteErrors => "site_errors",
            Self::DatabaseDown => "database_down",
            Self::CrashLoop => "crash_loop",
            Self::DiskFailing => "disk_failing",
            Self::DatabaseUnwritable => "database_unwritable",
            Self::AddressSplit => "address_split",
            Self::RunFailed => "run_failed",
            Self::DiskFull => "disk_full",
            Self::Overloaded => "overloaded",
            Self::BackupFailed => "backup_failed",
            Self::DeployFailed => "deploy_failed",
            Self::ScheduleBehind => "schedule_behind",
            Self::TokenExpiring => "token_expiring",
            Self::DeliveryFailed => "delivery_failed",
            Self::CertificateExpiring => "certificate_expiring",
            Self::ReplicaBehind => "replica_behind",
            Self::QuotaNearlyUsed => "quota_nearly_used",
            Self::SecurityUpdate => "security_update",
            Self::UpdatesUnknown => "updates_unknown",
            Self::Unknown => "unknown",
        }
    }

    /// Returns the error for a word that names no condition.
    pub fn not_found() -> Error {
        Error::usage(format!("the conditions of alerts are {}", Self::ALL.map(Self::as_str).join(", ")))
    }

    /// Whether the condition is an outage, and not a warning of one.
    pub const fn is_critical(self) -> bool {
        matches!(self, Self::QuorumLost | Self::ServerLost | Self::SiteDown | Self::SiteErrors | Self::CrashLoop)
            || matches!(self, Self::PathBroken | Self::DiskFailing | Self::AddressSplit)
            || matches!(self, Self::DatabaseDown | Self::DatabaseUnwritable)
    }
}

impl std::str::FromStr for Condition {
    type Err = Error;

    fn from_str(word: &str) -> Result<Self> {
        Self::ALL.into_iter().find(|one| one.as_str() == word).ok_or_else(Self::not_found)
    }
}

/// One occurrence of a problem.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Alert {
    /// Identifies the occurrence. A problem that returns after it has resolved gets a new id.
    pub id: String,
    /// The kind of problem.
    pub condition: Condition,
    /// The name of the alert's project. Alerts about servers and managers belong to `default`.
    pub project: String,
    /// The id of that project.
    pub project_id: ProjectId,
    /// The object that has the problem.
    pub object: ObjectRef,
    /// The effect that users feel most and its cause, such as `site shop.example.org is down, because job web keeps failing`.
    pub summary: String,
    /// The cause, as `roost why` words it.
    pub cause: String,
    /// What else fails for the same cause, and has no alert of its own.
    #[serde(default)]
    pub consequences: Vec<String>,
    /// The last lines of output of an instance that failed.
    #[serde(default, serialize_with = "content::log_lines")]
    pub last_lines: Vec<String>,
    /// The command to run next.
    pub next_command: String,
    /// When the alert fired.
    pub fired: Timestamp,
    /// When the alert resolved. It is null while the alert fires.
    pub resolved: Option<Timestamp>,
    /// The end of the silence that covers the alert, if there is one.
    #[serde(default)]
    pub silenced_until: Option<Timestamp>,
}

/// A project's thresholds.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct AlertSettings {
    /// How long a problem must last before its alert fires.
    pub fire_after: Span,
    /// How long a problem must be absent before its alert resolves.
    pub resolve_after: Span,
    /// The percentage of a site's requests with a 5xx status, or abandoned by their visitors, at which `site_errors` fires.
    pub error_percent: u8,
    /// The used percentage of a disk or volume at which `disk_full` fires.
    pub disk_percent: u8,
    /// `disk_full` also fires if a disk will be full within this time at its present rate.
    pub disk_full_within: Span,
    /// The remaining validity at which `certificate_expiring` fires for a certificate that Roost does not renew.
    pub certificate_validity: Span,
    /// The lag at which `replica_behind` fires.
    pub replica_lag: Span,
    /// The used percentage of a quota at which `quota_nearly_used` fires.
    pub quota_percent: u8,
}

impl Default for AlertSettings {
    fn default() -> Self {
        Self {
            fire_after: Span::seconds(60),
            resolve_after: Span::seconds(120),
            error_percent: 10,
            disk_percent: 90,
            disk_full_within: Span::seconds(6 * 3_600),
            certificate_validity: Span::seconds(14 * 86_400),
            replica_lag: Span::seconds(300),
            quota_percent: 90,
        }
    }
}

/// Changes some of a project's thresholds. Those that are absent stay as they are.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct AlertSettingsChange {
    /// How long a problem must last before its alert fires.
    pub fire_after: Option<Span>,
    /// How long a problem must be absent before its alert resolves.
    pub resolve_after: Option<Span>,
    /// The percentage of 5xx responses.
    pub error_percent: Option<u8>,
    /// The used percentage of a disk or volume.
    pub disk_percent: Option<u8>,
    /// The time until a disk is full.
    pub disk_full_within: Option<Span>,
    /// The remaining validity of a certificate.
    pub certificate_validity: Option<Span>,
    /// The lag of a replica.
    pub replica_lag: Option<Span>,
    /// The used percentage of a quota.
    pub quota_percent: Option<u8>,
}

impl AlertSettingsChange {
    /// Returns the changed settings, or an error if one of them is out of range.
    pub fn apply(&self, old: &AlertSettings) -> Result<AlertSettings> {
        let time = |name: &str, new: Option<Span>, old: Span, days: u64| match new.unwrap_or(old) {
            value if value > Span::seconds(days * 86_400) => Err(Error::usage(format!("{name} is at most {days}d"))),
            value => Ok(value),
        };
        let percent = |name: &str, new: Option<u8>, old: u8| match new.unwrap_or(old) {
            value @ 1..=100 => Ok(value),
            value => Err(Error::usage(format!("{name} is 1 to 100, not {value}"))),
        };
        Ok(AlertSettings {
            fire_after: time("fire-after", self.fire_after, old.fire_after, 1)?,
            resolve_after: time("resolve-after", self.resolve_after, old.resolve_after, 1)?,
            error_percent: percent("error-percent", self.error_percent, old.error_percent)?,
            disk_percent: percent("disk-percent", self.disk_percent, old.disk_percent)?,
            disk_full_within: time("disk-full-within", self.disk_full_within, old.disk_full_within, 30)?,
            certificate_validity: time("certificate-validity", self.certificate_validity, old.certificate_validity, 365)?,
            replica_lag: time("replica-lag", self.replica_lag, old.replica_lag, 30)?,
            quota_percent: percent("quota-percent", self.quota_percent, old.quota_percent)?,
        })
    }
}

/// A request to send no messages about some of a project's alerts for a time.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct SilenceRequest {
    /// Covers only alerts with this condition.
    #[serde(default)]
    pub condition: Option<Condition>,
    /// Covers only alerts about objects with this name.
    #[serde(default)]
    pub name: Option<String>,
    /// How long the silence lasts.
    pub duration: Span,
    /// The reason, for other users.
    #[serde(default)]
    pub comment: String,
}

/// A time in which no messages about some of a project's alerts are sent.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Silence {
    /// Identifies the silence.
    pub id: String,
    /// Covers only alerts with this condition.
    pub condition: Option<Condition>,
    /// Covers only alerts about objects with this name.
    pub name: Option<String>,
    /// When the silence ends.
    pub until: Timestamp,
    /// The reason, for other users.
    #[serde(serialize_with = "content::user_text")]
    pub comment: String,
    /// The caller that created the silence.
    pub actor: String,
}
