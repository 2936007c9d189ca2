//! File modification times, and their text form in pax records.

use nix::sys::time::TimeSpec;
use std::fmt;

/// A time relative to the Unix epoch. `nanos` is always added to `seconds`, even for times before 1970.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Time {
    /// Whole seconds since the Unix epoch.
    pub seconds: i64,
    /// The fraction of a second, in nanoseconds.
    pub nanos: u32,
}

impl Time {
    /// Parses a pax timestamp such as `-1.5`, `1700000000` or `1700000000.123456789`. Fractional digits after the ninth are
    /// ignored.
    pub(crate) fn parse(text: &[u8]) -> Option<Self> {
        let text = std::str::from_utf8(text).ok()?;
        let (whole, fraction) = text.split_once('.').unwrap_or((text, ""));
        let seconds: i64 = whole.parse().ok()?;
        let nanos: u32 = format!("{:0<9}", fraction.get(..fraction.len().min(9))?).parse().ok()?;
        match (whole.starts_with('-'), nanos) {
            (true, 1..) => Some(Self { seconds: seconds.checked_sub(1)?, nanos: 1_000_000_000 - nanos }),
            _ => Some(Self { seconds, nanos }),
        }
    }
}

impl fmt::Display for Time {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { seconds, nanos } = *self;
        if seconds < 0 && nanos > 0 {
            return write!(f, "-{}.{:09}", -(seconds + 1), 1_000_000_000 - nanos);
        }
        write!(f, "{seconds}.{nanos:09}")
    }
}

impl From<Time> for TimeSpec {
    fn from(time: Time) -> Self {
        Self::new(time.seconds, time.nanos.into())
    }
}
