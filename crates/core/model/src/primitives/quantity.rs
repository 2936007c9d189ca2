//! Quantities with units: memory, CPU, percentages, spans of time, points in time.

use super::duration::{Dialect, MILLISECOND};
use crate::error::{Error, Result};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::{fmt, str::FromStr, time::Duration};

/// Serialises each quantity as a newtype struct. JSON and YAML hold just the number, and the text output uses the struct's name
/// to choose the unit.
macro_rules! serialize_with_type_name {
    ($($quantity:ident),*) => {$(
        impl Serialize for $quantity {
            fn serialize<S: serde::Serializer>(&self, serializer: S) -> std::result::Result<S::Ok, S::Error> {
                serializer.serialize_newtype_struct(stringify!($quantity), &self.0)
            }
        }
    )*};
}
serialize_with_type_name!(Bytes, Cpu, Span, Timestamp);

/// A number of bytes; in JSON just that number. Typed as `512M`, `2G` or `1.5G`: powers of 1024; a bare number is bytes.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Deserialize, Default, Debug, JsonSchema)]
#[serde(transparent)]
pub struct Bytes(pub u64);

const UNITS: [(char, u64); 5] = [('T', 1 << 40), ('G', 1 << 30), ('M', 1 << 20), ('K', 1 << 10), ('B', 1)];

impl FromStr for Bytes {
    type Err = Error;
    fn from_str(text: &str) -> Result<Self> {
        let bad = || Error::usage(format!("{text:?} is not a size: write a number and K, M, G or T, as in 512M"));
        let upper = text.trim().to_ascii_uppercase();
        let trimmed = upper.strip_suffix("IB").unwrap_or(&upper);
        let trimmed = if trimmed.len() > 1 && trimmed.ends_with('B') && !trimmed.ends_with(|c: char| c.is_ascii_digit()) {
            let cut = &trimmed[..trimmed.len() - 1];
            if cut.ends_with(|c: char| c.is_ascii_alphabetic()) { cut } else { trimmed }
        } else {
            trimmed
        };
        let (digits, unit) = match trimmed.chars().last() {
            Some(last) if last.is_ascii_alphabetic() => {
                let unit = UNITS.iter().find(|(c, _)| *c == last).ok_or_else(bad)?.1;
                (&trimmed[..trimmed.len() - 1], unit)
            }
            Some(_) => (trimmed, 1),
            None => return Err(bad()),
        };
        let scaled = scale_decimal(digits, unit).ok_or_else(bad)?;
        Ok(Self(scaled))
    }
}

/// Multiplies the decimal number `digits` by `unit` exactly. Returns `None` if the number is malformed or the result exceeds 64
/// bits.
fn scale_decimal(digits: &str, unit: u64) -> Option<u64> {
    let (whole, fraction) = digits.split_once('.').unwrap_or((digits, "0"));
    let plain = |s: &str| !s.is_empty() && s.len() <= 15 && s.bytes().all(|b| b.is_ascii_digit());
    if !plain(whole) || !plain(fraction) {
        return None;
    }
    let scale = 10u128.pow(u32::try_from(fraction.len()).ok()?);
    let value = whole.parse::<u128>().ok()? * u128::from(unit) + fraction.parse::<u128>().ok()? * u128::from(unit) / scale;
    u64::try_from(value).ok()
}

impl fmt::Display for Bytes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let text = match UNITS.iter().find(|(_, size)| self.0 >= *size) {
            None | Some(('B', _)) => format!("{}B", self.0),
            Some((unit, size)) if self.0.is_multiple_of(*size) => format!("{}{unit}", self.0 / size),
            #[allow(clippy::cast_precision_loss)]
            Some((unit, size)) => format!("{:.1}{unit}", self.0 as f64 / *size as f64),
        };
        f.pad(&text)
    }
}

/// Processor time in thousandths of a core; in JSON just that number. Typed as cores: `0.5`, `2`.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Deserialize, Default, Debug, JsonSchema)]
#[serde(transparent)]
pub struct Cpu(pub u32);

impl FromStr for Cpu {
    type Err = Error;
    fn from_str(text: &str) -> Result<Self> {
        // Docker's own examples have `--cpus .5`.
        let cores = || if text.starts_with('.') { scale_decimal(&format!("0{text}"), 1000) } else { scale_decimal(text, 1000) };
        let value = text.strip_suffix('m').map_or_else(cores, |milli| milli.parse().ok());
        value
            .and_then(|v| u32::try_from(v).ok())
            .filter(|v| *v > 0)
            .map(Self)
            .ok_or_else(|| Error::usage(format!("{text:?} is not a number of cores: write cores, as in 0.5 or 2")))
    }
}

impl fmt::Display for Cpu {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(&format!("{}", f64::from(self.0) / 1000.0))
    }
}

/// A span of time in milliseconds; in JSON just that number. Typed as `20` (seconds), `500ms`, `20s`, `5m`, `2h`, `1d`.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Deserialize, Default, Debug, JsonSchema)]
#[serde(transparent)]
pub struct Span(pub u64);

impl Span {
    pub const fn seconds(seconds: u64) -> Self {
        Self(seconds * 1000)
    }
    pub const fn millis(millis: u64) -> Self {
        Self(millis)
    }
    /// Converts a duration, rounding down.
    pub fn of(duration: Duration) -> Self {
        Self(u64::try_from(duration.as_millis()).unwrap_or(u64::MAX))
    }
    pub const fn duration(self) -> Duration {
        Duration::from_millis(self.0)
    }
}

impl FromStr for Span {
    type Err = Error;
    fn from_str(text: &str) -> Result<Self> {
        let millis = Dialect::Roost.nanoseconds(text).and_then(|nanos| u64::try_from(nanos / MILLISECOND).ok());
        millis.map(Self).ok_or_else(|| {
            Error::usage(format!("{text:?} is not a duration: write seconds, or a number and ms, s, m, h or d, as in 20s"))
        })
    }
}

impl fmt::Display for Span {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let text = match self.0 {
            ms if ms < 1_000 => format!("{ms}ms"),
            #[allow(clippy::cast_precision_loss)]
            ms if ms < 60_000 && ms % 1_000 != 0 => format!("{:.1}s", ms as f64 / 1_000.0),
            ms if ms < 60_000 => format!("{}s", ms / 1_000),
            ms if ms < 3_600_000 => format!("{}m", ms / 60_000),
            ms if ms < 172_800_000 => format!("{}h", ms / 3_600_000),
            ms => format!("{}d", ms / 86_400_000),
        };
        f.pad(&text)
    }
}

/// A point in time: milliseconds since 1970-01-01 UTC; in JSON just that number.
// Callers always pass the time in. This crate never reads the clock.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Deserialize, Default, Debug, JsonSchema)]
#[serde(transparent)]
pub struct Timestamp(pub u64);

impl Timestamp {
    /// Parses an RFC 3339 timestamp. Returns `None` if the text is invalid or the time is before 1970.
    pub fn parse(text: &str) -> Option<Self> {
        text.parse::<jiff::Timestamp>().ok().and_then(|at| u64::try_from(at.as_millisecond()).ok()).map(Self)
    }
    /// Returns the time elapsed since `earlier`, or zero if `earlier` is later.
    pub const fn since(self, earlier: Self) -> Span {
        Span(self.0.saturating_sub(earlier.0))
    }
    /// Returns this time plus `span`.
    #[must_use]
    pub const fn after(self, span: Span) -> Self {
        Self(self.0.saturating_add(span.0))
    }
}

impl fmt::Display for Timestamp {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let millis = i64::try_from(self.0).unwrap_or(i64::MAX);
        match jiff::Timestamp::from_millisecond(millis) {
            Ok(at) => f.pad(&format!("{at:.3}")),
            Err(_) => f.pad("?"),
        }
    }
}

/// A whole percentage, which may exceed 100. Typed as `50%` or `50`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Percent(pub u32);

impl FromStr for Percent {
    type Err = Error;
    fn from_str(text: &str) -> Result<Self> {
        let number = text.strip_suffix('%').unwrap_or(text).parse();
        number.map(Self).map_err(|_| Error::usage(format!("{text:?} is not a percentage: write a whole one, as in 50%")))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn bytes(text: &str) -> Option<u64> {
        text.parse::<Bytes>().ok().map(|bytes| bytes.0)
    }

    #[test]
    fn percentages_are_whole_and_their_sign_is_optional() {
        let percent = |text: &str| text.parse::<Percent>().ok().map(|percent| percent.0);
        assert_eq!(["50%", "50", "250%"].map(percent), [Some(50), Some(50), Some(250)]);
        assert_eq!(["", "%", "50%%", "0.5", "-1%"].map(percent), [None; 5]);
    }

    #[test]
    fn sizes_are_parsed() {
        assert_eq!(bytes("512M"), Some(512 << 20));
        assert_eq!(bytes("2g"), Some(2 << 30));
        assert_eq!(bytes("1.5G"), Some(3 << 29));
        assert_eq!(bytes("64MiB"), Some(64 << 20));
        assert_eq!(bytes("64MB"), Some(64 << 20));
        assert_eq!(bytes("4096"), Some(4096));
        for bad in ["", "12X", "-1", "M", "1.2.3M", "1e3", "99999999999999999999T", "0x10", "1 G"] {
            assert_eq!(bytes(bad), None, "{bad}");
        }
    }

    #[test]
    fn durations_and_cores_are_parsed() {
        let span = |text: &str| text.parse::<Span>().ok().map(|span| span.0);
        assert_eq!(span("20"), Some(20_000));
        assert_eq!(span("500ms"), Some(500));
        assert_eq!(span("1.5m"), Some(90_000));
        assert_eq!(span("1m30s"), Some(90_000));
        assert_eq!(span("1h0.5m2s500ms"), Some(3_632_500));
        assert_eq!([span("1m30"), span("30s1"), span("1m30x"), span("m30s")], [None; 4]);
        assert_eq!(span("5x"), None);
        assert_eq!(span(""), None);
        let cpu = |text: &str| text.parse::<Cpu>().ok().map(|cpu| cpu.0);
        assert_eq!(cpu("0.5"), Some(500));
        assert_eq!(cpu(".5"), Some(500));
        assert_eq!(cpu("2"), Some(2000));
        assert_eq!(cpu("250m"), Some(250));
        assert_eq!(cpu("0"), None);
        assert_eq!(cpu("many"), None);
    }

    #[test]
    fn quantities_are_printed_with_units() {
        assert_eq!(Bytes(512 << 20).to_string(), "512M");
        assert_eq!(Bytes(1_600_000).to_string(), "1.5M");
        assert_eq!(Bytes(7).to_string(), "7B");
        assert_eq!(Span::millis(1_800).to_string(), "1.8s");
        assert_eq!(Span::seconds(7200).to_string(), "2h");
        assert_eq!(Cpu(500).to_string(), "0.5");
        assert_eq!(Timestamp(1_763_695_471_123).to_string(), "2025-11-21T03:24:31.123Z");
    }

    proptest! {
        #[test]
        fn no_text_panics(text in ".{0,24}") {
            let _ = (text.parse::<Bytes>(), text.parse::<Span>(), text.parse::<Cpu>());
        }

        #[test]
        fn whole_units_survive_a_round_trip(n in 1u64..1023, unit in prop::sample::select(vec!["K", "M", "G"])) {
            let text = format!("{n}{unit}");
            prop_assert_eq!(text.parse::<Bytes>().unwrap().to_string(), text);
        }
    }
}
