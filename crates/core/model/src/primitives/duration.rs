//! The parser of durations such as `1m30s` and `1.5h`, for every format that Roost reads.

/// The nanoseconds in a millisecond.
pub const MILLISECOND: u128 = 1_000_000;
const SECOND: u128 = 1_000 * MILLISECOND;
/// The number of decimal places that are read. Further ones are worth less than a nanosecond in any unit.
const MAX_DECIMALS: usize = 18;

/// A format's rules for durations. All have the units `ms`, `s`, `m` and `h`, and allow `0` without a unit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Dialect {
    /// Flags and stack files add `d`. A number alone means seconds.
    Roost,
    /// Dockerfiles add `ns` and `us`.
    Dockerfile,
    /// Compose files add `ns`, `us`, `d` and `w`.
    Compose,
    /// Consul's API adds `ns` and `us`. A last number without a unit means seconds.
    Consul,
}

impl Dialect {
    /// Parses a duration without a sign into nanoseconds. The caller checks that it fits its own type.
    pub fn nanoseconds(self, text: &str) -> Option<u128> {
        let is_numeric = |c: char| c.is_ascii_digit() || c == '.';
        let (mut rest, mut sum) = (text, 0_u128);
        loop {
            let (number, after) = rest.split_at(rest.find(|c| !is_numeric(c)).unwrap_or(rest.len()));
            let (unit, after) = after.split_at(after.find(is_numeric).unwrap_or(after.len()));
            let means_seconds = text == "0" || self == Self::Consul || self == Self::Roost && number == text;
            let length = if unit.is_empty() && means_seconds { SECOND } else { self.unit_length(unit)? };
            sum = sum.checked_add(scaled(number, length)?)?;
            if after.is_empty() {
                return Some(sum);
            }
            rest = after;
        }
    }

    fn unit_length(self, unit: &str) -> Option<u128> {
        Some(match unit {
            "ns" if self != Self::Roost => 1,
            "us" | "µs" | "μs" if self != Self::Roost => 1_000,
            "ms" => MILLISECOND,
            "s" => SECOND,
            "m" => 60 * SECOND,
            "h" => 3_600 * SECOND,
            "d" if matches!(self, Self::Roost | Self::Compose) => 86_400 * SECOND,
            "w" if self == Self::Compose => 604_800 * SECOND,
            _ => return None,
        })
    }
}

/// Multiplies a decimal number, which consists of digits and full stops, by `unit`.
fn scaled(number: &str, unit: u128) -> Option<u128> {
    let (whole, fraction) = number.split_once('.').unwrap_or((number, ""));
    let fraction = Some(fraction.get(..MAX_DECIMALS).unwrap_or(fraction)).filter(|_| !fraction.contains('.'))?;
    let digits: u128 = format!("{whole}{fraction}").parse().ok()?;
    Some(digits.checked_mul(unit)? / 10_u128.pow(u32::try_from(fraction.len()).ok()?))
}

#[cfg(test)]
mod tests {
    use super::{Dialect::*, *};

    #[test]
    fn the_dialects_differ_only_in_their_units() {
        let all = [Roost, Dockerfile, Compose, Consul];
        for (text, length, accepting) in [
            ("1m.5s", 60_500 * MILLISECOND, &all[..]),
            ("0", 0, &all),
            ("5", 5 * SECOND, &[Roost, Consul]),
            ("1m30", 90 * SECOND, &[Consul]),
            ("1.5us", 1_500, &[Dockerfile, Compose, Consul]),
            ("1d", 86_400 * SECOND, &[Roost, Compose]),
            ("1w", 604_800 * SECOND, &[Compose]),
        ] {
            assert_eq!(all.map(|one| one.nanoseconds(text)), all.map(|one| accepting.contains(&one).then_some(length)), "{text}");
        }
        for text in ["", "s", ".", ".s", "-1s", "1.2.3s", "1s ", "1s.", &format!("{}h", u128::MAX)] {
            assert_eq!(all.map(|one| one.nanoseconds(text)), [None; 4], "{text}");
        }
    }
}
