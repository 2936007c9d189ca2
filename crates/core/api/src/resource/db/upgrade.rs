//! The state of a database instance's upgrade to another image.

use super::Settings;
use crate::{Timestamp, reader::content, spec::ImageRef};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The upgrade state of a database instance. Changing the instance's `image` starts an upgrade, and the stored `image` changes
/// when it is done.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[schemars(rename = "DbUpgrades")]
pub struct Upgrades {
    /// The running or most recent upgrade. The manager maintains it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub latest: Option<Upgrade>,
    /// The state before the most recent major upgrade, for as long as the old data is in the volume. The manager maintains it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub previous: Option<Previous>,
    /// Set in an update to cancel, roll back or finalise an upgrade. It is not stored.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub action: Option<UpgradeAction>,
}

impl Upgrades {
    /// The upgrade that is running.
    pub fn active(&self) -> Option<&Upgrade> {
        let is_active = |phase| matches!(phase, UpgradePhase::Checking | UpgradePhase::Converting | UpgradePhase::Starting);
        self.latest.as_ref().filter(|upgrade| is_active(upgrade.phase))
    }
}

/// One upgrade of a database instance.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "DbUpgrade")]
pub struct Upgrade {
    /// When the upgrade started. This time also identifies the upgrade's directories in the volume.
    pub started: Timestamp,
    /// The target image.
    pub image: ImageRef,
    /// The upgrade's current phase.
    pub phase: UpgradePhase,
    /// Whether the upgrade changes the major version, and therefore works on a copy of the data.
    #[serde(default)]
    pub major: bool,
    /// Settings that the upgrade adds to preserve the old version's defaults.
    #[serde(default, skip_serializing_if = "Settings::is_empty", serialize_with = "content::settings")]
    pub settings: Settings,
    /// The current step, or the reason for the failure. It may have several lines.
    #[serde(default, skip_serializing_if = "String::is_empty", serialize_with = "content::message_with_logs")]
    pub message: String,
}

/// The phases of an upgrade.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[schemars(rename = "DbUpgradePhase")]
pub enum UpgradePhase {
    /// The new engine checks its version, the settings and the disk space. The instance still accepts clients.
    Checking,
    /// The primary accepts no clients while a copy of its data is converted.
    Converting,
    /// The primary starts with the new image.
    Starting,
    /// The instance runs the new image.
    Done,
    /// The upgrade failed or was cancelled, and the instance runs the old image on the old data.
    Failed,
    /// The instance went back to the image and the data from before the upgrade.
    RolledBack,
    /// The data of earlier versions was deleted.
    Finalized,
}

impl UpgradePhase {
    /// Returns the phase's name, as used in JSON and in the database container's files.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Checking => "checking",
            Self::Converting => "converting",
            Self::Starting => "starting",
            Self::Done => "done",
            Self::Failed => "failed",
            Self::RolledBack => "rolled_back",
            Self::Finalized => "finalized",
        }
    }
}

/// The state that a rollback of a major upgrade restores.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "DbPrevious")]
pub struct Previous {
    /// When the upgrade started.
    pub upgraded: Timestamp,
    /// The image before the upgrade.
    pub image: ImageRef,
    /// The settings before the upgrade.
    #[serde(default, skip_serializing_if = "Settings::is_empty", serialize_with = "content::settings")]
    pub settings: Settings,
}

/// An action on a database upgrade.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[schemars(rename = "DbUpgradeAction")]
pub enum UpgradeAction {
    /// Stop the running upgrade, and keep the old version.
    Cancel,
    /// Go back to the image and the data from before the latest major upgrade. The data with any later writes is moved aside and
    /// kept.
    Rollback,
    /// Delete the data that upgrades and rollbacks have set aside on the primary's server.
    Finalize,
}
