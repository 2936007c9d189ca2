//! Parses and formats durations in Docker's notation: `30s`, `1m30s`, `1.5h`, `100ms`.

use model::primitives::duration::Dialect;

/// Parses a duration into nanoseconds. Returns `None` if the text is invalid or the value exceeds Docker's 63 bits.
pub fn parse_nanoseconds(text: &str) -> Option<u64> {
    i64::try_from(Dialect::Dockerfile.nanoseconds(text)?).ok().map(i64::unsigned_abs)
}

/// Formats a duration in Dockerfile notation, with whole units and the largest unit first.
pub fn format_duration(nanoseconds: u64) -> String {
    let units =
        [("h", 3_600_000_000_000), ("m", 60_000_000_000), ("s", 1_000_000_000), ("ms", 1_000_000), ("us", 1_000), ("ns", 1)];
    let mut rest = nanoseconds;
    let mut text = String::new();
    for (name, scale) in units {
        if rest >= scale {
            text.push_str(&format!("{}{name}", rest / scale));
            rest %= scale;
        }
    }
    if text.is_empty() { "0s".to_owned() } else { text }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_are_parsed() {
        assert_eq!(parse_nanoseconds("30s"), Some(30_000_000_000));
        assert_eq!(parse_nanoseconds("1m30s"), Some(90_000_000_000));
        assert_eq!(parse_nanoseconds("1.5h"), Some(5_400_000_000_000));
        assert_eq!(parse_nanoseconds("100ms"), Some(100_000_000));
        assert_eq!(parse_nanoseconds(".5s"), Some(500_000_000));
        assert_eq!(parse_nanoseconds("0"), Some(0));
        for bad in ["", "5", "s", "1x", "-1s", "1.2.3s", "99999999999h", "1s ", "."] {
            assert_eq!(parse_nanoseconds(bad), None, "{bad}");
        }
    }

    #[test]
    fn durations_round_trip() {
        for text in ["1h2m3s", "0s", "150ms", "1m1ns"] {
            assert_eq!(format_duration(parse_nanoseconds(text).unwrap()), text);
        }
    }
}
