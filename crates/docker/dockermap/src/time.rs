//! Times and durations as Docker writes them.

use api::{Error, Result, Span, Timestamp};

/// Go's zero time, which Docker prints for an event that has not happened.
pub const ZERO: &str = "0001-01-01T00:00:00Z";
const NANOS_PER_MILLI: u64 = 1_000_000;

/// Formats a time with nine decimal places. Log viewers rely on that width.
pub fn format(at: Timestamp) -> String {
    format!("{:.9}", jiff::Timestamp::from_millisecond(at.0.cast_signed()).unwrap_or_default())
}

/// Parses seconds since 1970, a time in RFC 3339, or a duration before `now` such as `24h`.
pub fn parse(text: &str, now: Timestamp) -> Result<Timestamp> {
    let (seconds, fraction) = text.split_once('.').unwrap_or((text, ""));
    let millis = format!("{fraction:0<3.3}").parse::<u16>().ok().filter(|_| fraction.bytes().all(|byte| byte.is_ascii_digit()));
    let number = seconds.parse::<i64>().ok().zip(millis);
    let number = number.map(|(seconds, millis)| seconds.saturating_mul(1000).saturating_add(millis.into()));
    let absolute = number.or_else(|| text.parse::<jiff::Timestamp>().ok().map(jiff::Timestamp::as_millisecond));
    match (absolute, text.parse::<Span>()) {
        (Some(millis), _) => Ok(Timestamp(millis.try_into().unwrap_or_default())),
        (None, Ok(ago)) => Ok(Timestamp(now.0.saturating_sub(ago.0))),
        (None, Err(_)) => Err(Error::usage(format!("{text:?} is not a time: use seconds since 1970, RFC 3339 or a duration"))),
    }
}

/// Converts nanoseconds to a span. Docker writes 0 for a duration that is not set.
pub fn span(nanos: u64) -> Option<Span> {
    (nanos > 0).then(|| Span(nanos.div_ceil(NANOS_PER_MILLI)))
}

pub const fn nanos(span: Span) -> u64 {
    span.0.saturating_mul(NANOS_PER_MILLI)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_form_of_a_time_is_read() {
        let read = |text| parse(text, Timestamp(90_000)).map(|at| at.0).ok();
        for (text, millis) in [("12", 12_000), ("12.5", 12_500), ("12.034999999", 12_034), ("1m", 30_000), ("-62135596800", 0)] {
            assert_eq!(read(text), Some(millis), "{text}");
        }
        assert_eq!(format(Timestamp(1500)), "1970-01-01T00:00:01.500000000Z");
        assert_eq!((read("1970-01-01T00:00:01.5Z"), read("soon")), (Some(1500), None));
    }
}
