//! The values that have a syntax of their own, such as sizes and durations.

use super::field::{self, Field, parse};
use crate::{
    Format,
    output::Output,
    yaml::{Node, Value},
};
use api::{Result, primitives::duration::Dialect};
use std::fmt;

/// A size in bytes. Some settings use -1 for no limit.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Bytes(pub i64);

impl Field for Bytes {
    fn decode(node: &Node, subject: &str) -> Result<Self> {
        parse(node, subject, "a size such as 512m or 2g", |text| text.parse().ok().or_else(|| parse_size(text)).map(Self))
    }

    fn encode(&self, _: Format) -> Output {
        Output::Text(self.0.to_string())
    }
}

fn parse_size(text: &str) -> Option<i64> {
    let (number, unit) = text.split_at(text.find(|c: char| !c.is_ascii_digit() && c != '.').unwrap_or(text.len()));
    let unit = unit.strip_prefix(' ').unwrap_or(unit).to_ascii_lowercase();
    let power = match unit.as_bytes() {
        [] | [b'b'] => 0,
        [prefix] | [prefix, b'b'] | [prefix, b'i', b'b'] => b"kmgtp".iter().position(|known| known == prefix)? + 1,
        _ => return None,
    };
    let bytes = number.parse::<f64>().ok()? * (1_u64 << (10 * power)) as f64;
    (bytes < i64::MAX as f64).then_some(bytes as i64)
}

/// A duration in nanoseconds.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Duration(pub i64);

const SECOND: u64 = 1_000_000_000;
/// The units in which the part below a minute is printed.
const UNITS: [(&str, u64); 4] = [("ns", 1), ("µs", 1_000), ("ms", 1_000_000), ("s", SECOND)];

impl Duration {
    pub(crate) fn parse(text: &str) -> Option<Self> {
        let nanos = i64::try_from(Dialect::Compose.nanoseconds(text.strip_prefix(['+', '-']).unwrap_or(text))?).ok()?;
        Some(Self(if text.starts_with('-') { -nanos } else { nanos }))
    }
}

impl fmt::Display for Duration {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let nanos = self.0.unsigned_abs();
        let (minutes, rest) = (nanos / (60 * SECOND), nanos % (60 * SECOND));
        f.write_str(if self.0 < 0 { "-" } else { "" })?;
        match minutes {
            0 => {}
            1..60 => write!(f, "{minutes}m")?,
            _ => write!(f, "{}h{}m", minutes / 60, minutes % 60)?,
        }
        let (unit, scale) = UNITS.iter().rfind(|(_, scale)| *scale <= nanos).unwrap_or(&UNITS[3]);
        write!(f, "{}{unit}", rest as f64 / *scale as f64)
    }
}

impl Field for Duration {
    fn decode(node: &Node, subject: &str) -> Result<Self> {
        parse(node, subject, "a duration with a unit, such as 30s or 1m30s", Self::parse)
    }

    fn encode(&self, _: Format) -> Output {
        Output::Text(self.to_string())
    }
}

/// The permission bits of a file.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct FileMode(pub u32);

impl Field for FileMode {
    fn decode(node: &Node, subject: &str) -> Result<Self> {
        let radix = if node.text().is_some() { 8 } else { 10 };
        parse(node, subject, "an octal mode such as 0440", |text| u32::from_str_radix(text, radix).ok().map(Self))
    }

    fn encode(&self, _: Format) -> Output {
        Output::Text(format!("0{:o}", self.0))
    }
}

/// A number of devices, where -1 stands for all of them.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct DeviceCount(pub i64);

impl Field for DeviceCount {
    fn decode(node: &Node, subject: &str) -> Result<Self> {
        let count = |text: &str| if text.eq_ignore_ascii_case("all") { Some(-1) } else { text.parse().ok() };
        parse(node, subject, "a number or all", count).map(Self)
    }

    fn encode(&self, format: Format) -> Output {
        self.0.encode(format)
    }
}

/// A boolean that is true unless the file says otherwise.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DefaultTrue(pub bool);

impl Default for DefaultTrue {
    fn default() -> Self {
        Self(true)
    }
}

impl Field for DefaultTrue {
    fn decode(node: &Node, subject: &str) -> Result<Self> {
        bool::decode(node, subject).map(Self)
    }

    fn encode(&self, format: Format) -> Output {
        self.0.encode(format)
    }
}

/// A resource limit of a process.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Ulimit {
    pub soft: i64,
    pub hard: i64,
    /// Whether the file gives one number for both limits.
    pub is_single: bool,
}

impl Field for Ulimit {
    fn decode(node: &Node, subject: &str) -> Result<Self> {
        if !matches!(node.value, Value::Map(_)) {
            return i64::decode(node, subject).map(|limit| Self { soft: limit, hard: limit, is_single: true });
        }
        Self::check_keys(node)?;
        let limit = |key| field::decode(node, key, field::REQUIRED);
        Ok(Self { soft: limit("soft")?, hard: limit("hard")?, is_single: false })
    }

    fn encode(&self, format: Format) -> Output {
        if self.is_single && self.soft != 0 {
            return self.soft.encode(format);
        }
        let flags = if format == Format::Yaml { field::PRINTED } else { 0 };
        let limits = [field::encode(&self.soft, "soft", flags, format), field::encode(&self.hard, "hard", flags, format)];
        Output::Map(limits.into_iter().flatten().collect())
    }

    fn check_keys(node: &Node) -> Result<()> {
        field::check_keys(node, &["soft", "hard"])
    }
}

/// An entry of `extra_hosts`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ExtraHost {
    pub name: String,
    /// An IP address, or `host-gateway`.
    pub address: String,
}

impl Field for ExtraHost {
    fn decode(node: &Node, subject: &str) -> Result<Self> {
        let host = |text: &str| text.split_once('=').map(|(name, address)| Self { name: name.into(), address: address.into() });
        parse(node, subject, "HOST=ADDRESS", host)
    }

    fn encode(&self, _: Format) -> Output {
        Output::Text(format!("{}={}", self.name, self.address))
    }
}

/// An SSH key or agent socket for a build. The id `default` without a path is the user's agent.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SshKey {
    pub id: String,
    pub path: Option<String>,
}

impl Field for SshKey {
    fn decode(node: &Node, subject: &str) -> Result<Self> {
        parse(node, subject, "default or ID=PATH", |text| match text.split_once('=') {
            Some((id, path)) => Some(Self { id: id.into(), path: Some(path.into()) }),
            None => (text == "default").then(|| Self { id: text.into(), path: None }),
        })
    }

    fn encode(&self, _: Format) -> Output {
        Output::Text(self.path.as_ref().map_or_else(|| self.id.clone(), |path| format!("{}={path}", self.id)))
    }
}
