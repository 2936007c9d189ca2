//! Parses points in time in flags such as `--since`.

use api::{Error, Result, Span, Timestamp};
use jiff::{civil::DateTime, tz::TimeZone};
use std::str::FromStr;

/// A point in time, written as an age (`10m`), a timestamp (`2026-01-31T08:00:00Z`), a local date (`2026-01-31`), or Unix
/// seconds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TimeArg(pub Timestamp);

/// The smallest plain number that is read as a Unix time. Smaller numbers mean "this many seconds ago".
const MIN_UNIX_SECONDS: f64 = 1e8;

impl FromStr for TimeArg {
    type Err = Error;
    fn from_str(text: &str) -> Result<Self> {
        let now = base::env::now_millis();
        if let Some(seconds) = text.parse::<f64>().ok().filter(|seconds| (MIN_UNIX_SECONDS..1e11).contains(seconds)) {
            #[allow(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "the range is checked above")]
            return Ok(Self(Timestamp((seconds * 1000.0) as u64)));
        }
        if let Ok(Span(ago)) = text.parse() {
            return Ok(Self(Timestamp(now.saturating_sub(ago))));
        }
        let here = || TimeZone::system().to_timestamp(text.parse::<DateTime>()?);
        let at = text.parse::<jiff::Timestamp>().or_else(|_| here()).ok();
        let at = at.and_then(|at| u64::try_from(at.as_millisecond()).ok());
        at.map(|at| Self(Timestamp(at))).ok_or_else(|| {
            Error::usage(format!("{text:?} is not a time: write how long ago, as in 10m, or when, as in 2026-01-31T08:00:00Z"))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ages_timestamps_and_dates_are_parsed() {
        let at = |text: &str| text.parse::<TimeArg>().ok().map(|TimeArg(at)| at.0);
        assert_eq!(at("2023-11-14T22:13:20Z"), Some(1_700_000_000_000));
        assert_eq!(at("2023-11-14T23:13:20.5+01:00"), Some(1_700_000_000_500));
        assert_eq!(at("1700000000.25"), Some(1_700_000_000_250));
        assert!(at("2023-11-14").is_some_and(|at| at.abs_diff(1_699_920_000_000) <= 14 * 3_600_000));
        let ago = at("1m30s").map(|at| base::env::now_millis() - at);
        assert!(ago.is_some_and(|ago| (90_000..100_000).contains(&ago)), "{ago:?}");
        assert_eq!([at("yesterday"), at(""), at("2023-13-14")], [None; 3]);
    }
}
