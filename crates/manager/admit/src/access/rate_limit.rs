//! Limits the rate of each caller's requests, in bounded memory.

use std::{collections::BTreeMap, net::IpAddr, time::Duration};

/// The number of callers that one limit remembers.
const MAX_CALLERS: usize = 4_096;

/// Allows each caller a burst, and then one request per interval.
pub struct RateLimit {
    burst: u32,
    interval: Duration,
    /// When each caller will have the whole burst again.
    restored: BTreeMap<String, Duration>,
}

impl RateLimit {
    /// The requests of a user or a token.
    pub const REQUESTS: Self = Self::new(5_000, Duration::from_millis(2));
    /// The failed sign-ins from an address.
    pub const SIGN_INS: Self = Self::new(300, Duration::from_secs(1));
    /// The refusals and failures of a caller that get an audit entry.
    pub const RECORDED_ATTEMPTS: Self = Self::new(500, Duration::from_secs(1));

    const fn new(burst: u32, interval: Duration) -> Self {
        Self { burst, interval, restored: BTreeMap::new() }
    }

    /// Counts a request, or returns how long the caller must wait. `now` is the time on a monotonic clock.
    pub fn take(&mut self, caller: &str, now: Duration) -> Result<(), Duration> {
        let restored = self.restored.get(caller).map_or(now, |at| now.max(*at)) + self.interval;
        let wait = restored.saturating_sub(now + self.interval * self.burst);
        if !wait.is_zero() {
            return Err(wait);
        }
        self.restored.insert(caller.to_owned(), restored);
        if self.restored.len() > MAX_CALLERS {
            // The half that has used least is forgotten, so many new callers do not reset the count of a busy one.
            let mut times: Vec<Duration> = self.restored.values().copied().collect();
            let median = *times.select_nth_unstable(MAX_CALLERS / 2).1;
            self.restored.retain(|_, at| *at > median);
        }
        Ok(())
    }
}

/// Returns the caller that an address counts as. One host usually has a whole /64 of IPv6.
pub fn source(address: IpAddr) -> String {
    match address.to_canonical() {
        IpAddr::V4(address) => address.to_string(),
        IpAddr::V6(address) => format!("{:x}/64", address.to_bits() >> 64),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    #[test]
    fn a_busy_caller_stays_limited_among_many_others() {
        let mut limit = RateLimit::new(3, SECOND);
        assert_eq!([0; 4].map(|_| limit.take("busy", SECOND)), [Ok(()), Ok(()), Ok(()), Err(SECOND)]);
        assert!((0..3 * MAX_CALLERS).all(|other| limit.take(&other.to_string(), SECOND).is_ok()));
        assert!(limit.restored.len() <= MAX_CALLERS);
        assert_eq!([0; 2].map(|_| limit.take("busy", 2 * SECOND)), [Ok(()), Err(SECOND)]);
    }

    #[test]
    fn the_addresses_of_one_host_count_together() {
        let of = |text: &str| source(text.parse().unwrap());
        assert_eq!((of("2001:db8::1"), of("::ffff:192.0.2.1")), (of("2001:db8::2"), of("192.0.2.1")));
        assert_ne!(of("2001:db8::1"), of("2001:db8:0:1::1"));
    }
}
