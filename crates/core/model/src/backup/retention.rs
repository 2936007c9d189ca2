//! Retention types: calendar periods, and holds, which exempt a restore point from expiry after a volume has lost its data.

use crate::{Bytes, Name, Timestamp};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The length of a UTC day in milliseconds.
const DAY_MS: u64 = 86_400_000;

/// A calendar period in UTC.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Period {
    /// From midnight to midnight.
    Day,
    /// From Monday to Sunday, as in ISO 8601.
    Week,
    /// A calendar month.
    Month,
}

impl Period {
    /// Returns the number of the period that contains `time`. Later periods have larger numbers.
    pub fn number(self, time: Timestamp) -> u64 {
        match self {
            Self::Day => time.0 / DAY_MS,
            // 1970-01-01 was a Thursday, so adding 3 makes weeks start on Monday.
            Self::Week => (time.0 / DAY_MS + 3) / 7,
            Self::Month => {
                let exact = i64::try_from(time.0).ok().and_then(|millis| jiff::Timestamp::from_millisecond(millis).ok());
                let date = jiff::tz::Offset::UTC.to_datetime(exact.unwrap_or(jiff::Timestamp::MAX));
                u64::from(date.year().unsigned_abs()) * 12 + u64::from(date.month().unsigned_abs())
            }
        }
    }
}

/// How a volume lost its data.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[schemars(rename = "BackupLoss")]
pub enum Loss {
    /// All or nearly all of the volume's files were deleted.
    Emptied,
    /// The volume was replaced by another with the same name.
    Replaced,
    /// The volume is missing from later restore points.
    Gone,
}

/// A restore point that does not expire, because it is the last one with the data of a volume.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "BackupHold")]
pub struct Hold {
    /// The id of the restore point.
    pub point: String,
    /// The time of the restore point.
    pub time: Timestamp,
    /// The volume's name.
    pub volume: String,
    /// The server that saved the volume.
    pub server: Name,
    /// The volume's size in the restore point.
    pub size: Bytes,
    /// How the volume lost its data after this restore point.
    pub loss: Loss,
    /// When the restore point's exemption from expiry ends. If absent, it lasts until a user releases it.
    pub until: Option<Timestamp>,
}

impl Hold {
    /// Returns the warning that explains this hold to the user.
    pub fn warning(&self, backup: &Name) -> String {
        let Self { point, time, volume, server, size, .. } = self;
        let loss = match self.loss {
            Loss::Emptied => "lost all or nearly all of its data",
            Loss::Replaced => "was replaced by another volume of that name, as by a restore, a move or a promotion",
            Loss::Gone => "is gone or could not be saved",
        };
        let end = self.until.map(|until| format!("{until}, or until ")).unwrap_or_default();
        format!(
            "volume {volume} on {server} {loss}; restore point {point} is the last with that data ({size}), \
             but lacks everything that was written after {time}; it is kept until {end}you run: roost backup release {backup}"
        )
    }
}
