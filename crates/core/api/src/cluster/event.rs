//! Events, as shown by `roost events`. They are informational, and no decision depends on them.

pub use crate::object::ObjectKind;

use crate::{object::ObjectRef, primitives::quantity::Timestamp, reader::content};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// One entry in the cluster's event log.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Event {
    /// The event's position in the cluster's event log, counted from 1.
    pub sequence: u64,
    /// When the event happened.
    pub at: Timestamp,
    /// The kind of object that the event is about.
    pub noun: ObjectKind,
    /// The name of the object, such as `s2`, `web` or `web/3`.
    pub name: String,
    /// A description of what happened, such as `lost: no sign for 1.8 s`.
    #[serde(serialize_with = "content::message_with_logs")]
    pub message: String,
    /// What happened, as a value for programs. The wording of `message` may change between releases.
    #[serde(default)]
    pub reason: EventReason,
    /// The object that the event is about. It is absent in events from before format 2.
    #[serde(default)]
    pub object: Option<ObjectRef>,
    /// The caller or component that caused the event, such as `root`, `token:3fa9c1d207be` or `system:planner`. It is absent in
    /// events from before format 2.
    #[serde(default)]
    pub actor: Option<String>,
    /// The instance, if the event comes from a report of its server.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub instance: Option<EventInstance>,
}

/// The instance that an event is about.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct EventInstance {
    /// The instance's id.
    pub id: crate::InstanceId,
    /// The exit code of its last run that ended.
    pub exit_code: Option<i32>,
}

/// The machine-readable reason for an event. Later releases may add reasons.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum EventReason {
    /// The object was created.
    Created,
    /// The object was changed.
    Changed,
    /// The object was deleted.
    Deleted,
    /// The object went back to an earlier version.
    RolledBack,
    /// The object was restored from a backup or a snapshot.
    Restored,
    /// A server joined the cluster.
    Joined,
    /// A server's agent responds.
    Alive,
    /// A server's machine responds, but its agent does not.
    AgentAway,
    /// A server does not respond.
    Lost,
    /// A server has a new address.
    AddressChanged,
    /// A server claims the address of another server.
    AddressConflict,
    /// Data differs from the cluster's record of it, so nothing starts on it.
    DataConflict,
    /// The planner chose a server for an instance.
    Placed,
    /// The planner replaces an instance.
    Replaced,
    /// The planner removes an instance or a job.
    Removed,
    /// A job's rolling upgrade started.
    RolloutStarted,
    /// A job's rolling upgrade finished.
    RolloutFinished,
    /// A job's rolling upgrade failed.
    RolloutFailed,
    /// An autoscaling rule changed a job's number of instances.
    Scaled,
    /// A job's number of instances cannot follow its load, because of its maximum, a lack of room or missing samples.
    ScalingLimited,
    /// Every instance of a task exited with 0.
    TaskCompleted,
    /// A task failed, and is not tried again.
    TaskFailed,
    /// A run of a job was created.
    RunStarted,
    /// No run was started at a scheduled time.
    RunSkipped,
    /// A container started.
    Started,
    /// A container's program exited.
    Exited,
    /// A container's program exited and will be restarted.
    Restarting,
    /// A container could not be started.
    Failed,
    /// A container was frozen.
    Frozen,
    /// The kernel killed a process of a container for lack of memory.
    OutOfMemory,
    /// A container's health check passes again.
    Healthy,
    /// A container's health check fails.
    Unhealthy,
    /// A container's readiness check passes again.
    Ready,
    /// A container's readiness check fails.
    Unready,
    /// A container or volume was moved to another server.
    Moved,
    /// A container or image was copied to another server.
    Copied,
    /// A move or copy failed and was undone.
    MoveFailed,
    /// Temporary data could not be removed.
    CleanupFailed,
    /// Another server took over a volume or a pool.
    FailedOver,
    /// A volume cannot fail over.
    FailoverBlocked,
    /// A volume could not be copied to its replica.
    ReplicationFailed,
    /// A scheduled snapshot was not taken or deleted.
    SnapshotFailed,
    /// A backup, a test restore or a prune succeeded.
    BackupSucceeded,
    /// A backup, a test restore, a prune or a restore failed.
    BackupFailed,
    /// An image tag that a job follows has a new image.
    TagMoved,
    /// An image tag could not be followed.
    FollowFailed,
    /// A certificate was issued or renewed.
    CertificateIssued,
    /// A certificate could not be issued.
    CertificateFailed,
    /// A certificate authority suggested a time for a renewal.
    RenewalSuggested,
    /// An encryption key or a WireGuard key was replaced.
    KeyRotated,
    /// The manager lacks the key that encrypts secrets.
    KeyMissing,
    /// The key that encrypts secrets was recovered.
    KeyRecovered,
    /// The recovery passphrase was set or changed.
    PassphraseChanged,
    /// An API token was created.
    TokenCreated,
    /// A fleet requested a machine, or kept a server that it was draining.
    FleetGrowing,
    /// A fleet drains a server or deletes a machine.
    FleetShrinking,
    /// A fleet lacks servers and can add none.
    FleetLimited,
    /// A user requested a test delivery to a webhook.
    Test,
    /// The event is from another release, and has no reason that this one knows.
    #[default]
    #[serde(other)]
    Unknown,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_reference_lists_every_reason() {
        let schema = schemars::schema_for!(EventReason);
        let row = |one: &serde_json::Value| {
            format!("| `{}` | {} |\n", one["const"].as_str().unwrap(), one["description"].as_str().unwrap().replace('\n', " "))
        };
        let rows: String = schema.as_value()["oneOf"].as_array().unwrap().iter().map(row).collect();
        let page = std::fs::read_to_string(concat!(env!("CARGO_MANIFEST_DIR"), "/../../../docs/reference/events.md")).unwrap();
        assert!(page.ends_with(&format!("|---|---|\n{rows}")), "docs/reference/events.md must end with these rows:\n{rows}");
    }
}
