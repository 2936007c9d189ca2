//! The rule by which Roost decides that something is dead and not merely slow: a server, the leader, a database's primary, the
//! holder of a volume or a container under a health check.
//!
//! Each of these has a base timeout, which holds on a quiet cluster. The observer records its [`Delays`], both its own and those of
//! the peer, and [`timeout`] lengthens the base by them.
//!
//! *Invariant:* these timeouts decide only when Roost acts. Leases and the store's guards keep a wrong verdict from losing data.

use crate::Span;

/// No timeout grows beyond this.
pub const MAX_TIMEOUT: Span = Span::seconds(30);
/// A timeout grows by this multiple of the longest recent delay. One request can meet a stall of the sender, of the receiver and
/// of the receiver's disk.
const FACTOR: u64 = 3;
/// A delay counts for one to two windows.
const WINDOW: Span = Span::seconds(60);
/// A silence that exceeds the recent delays by more than this was an outage. It says nothing about the next answer.
const OUTAGE: Span = Span::seconds(5);

/// Returns how long to wait for a sign of life, given the longest recent delay.
pub fn timeout(base: Span, delay: Span) -> Span {
    Span(base.0.saturating_add(delay.0.saturating_mul(FACTOR))).min(MAX_TIMEOUT).max(base)
}

/// The longest delays that one observer has recently seen. Times are milliseconds on one monotonic clock.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Delays {
    /// When the window of `current` began.
    began: u64,
    current: Span,
    previous: Span,
}

impl Delays {
    /// Records by how much a timer, a heartbeat or an answer was late.
    pub fn record(&mut self, now: u64, delay: Span) {
        *self = self.at(now);
        if delay <= timeout(OUTAGE, self.recent(now)) {
            self.current = self.current.max(delay);
        }
    }

    /// Returns the longest delay of the last one to two minutes.
    pub fn recent(&self, now: u64) -> Span {
        let Self { current, previous, .. } = self.at(now);
        current.max(previous)
    }

    fn at(self, now: u64) -> Self {
        match now.saturating_sub(self.began) / WINDOW.0 {
            0 => self,
            1 => Self { began: self.began + WINDOW.0, current: Span(0), previous: self.current },
            _ => Self { began: now, ..Self::default() },
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const BASE: Span = Span::seconds(2);

    #[test]
    fn a_timeout_grows_with_a_delay_and_shrinks_within_two_minutes() {
        let mut delays = Delays::default();
        assert_eq!(timeout(BASE, delays.recent(500_000)), BASE);
        delays.record(500_000, Span::seconds(3));
        (501..700).for_each(|second| {
            delays.record(second * 1_000, Span(0));
            let wanted = if second < 620 { Span::seconds(11) } else { BASE };
            assert_eq!(timeout(BASE, delays.recent(second * 1_000)), wanted, "{second}");
        });
    }

    #[test]
    fn rising_delays_count_up_to_the_maximum_but_an_outage_does_not() {
        let after = |seconds: &[u64]| {
            let mut delays = Delays::default();
            seconds.iter().for_each(|delay| delays.record(0, Span::seconds(*delay)));
            timeout(BASE, delays.recent(0))
        };
        assert_eq!([after(&[12]), after(&[3, 12]), after(&[1, 600])], [BASE, MAX_TIMEOUT, Span::seconds(5)]);
        assert_eq!(timeout(Span::seconds(600), Span::seconds(3)), Span::seconds(600));
    }
}
