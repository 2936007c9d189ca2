//! Tracks which upstream resolvers have recently timed out. The caller passes in the time, so this module reads no clock.

use std::{collections::HashMap, net::SocketAddr, time::Duration};
use tokio::time::Instant;

/// The time for which a resolver's timeouts are remembered. After that it is treated as healthy again.
const FAILURE_WINDOW: Duration = Duration::from_secs(10);
/// The number of consecutive timeouts after which a resolver counts as unresponsive. Fewer may have been caused by names whose
/// authoritative servers are down.
const FAILURE_THRESHOLD: u32 = 3;

/// The recent timeouts of each upstream resolver.
#[derive(Default)]
pub struct ResolverHealth(HashMap<SocketAddr, Unanswered>);

/// The number of consecutive queries that one resolver did not answer, and the time of the last timeout.
#[derive(Clone, Copy)]
struct Unanswered {
    count: u32,
    last: Instant,
}

impl ResolverHealth {
    /// Records that a resolver has responded, which clears its timeouts.
    pub fn record_response(&mut self, resolver: SocketAddr) {
        self.0.remove(&resolver);
    }

    /// Records that a resolver did not answer a query in time.
    pub fn record_timeout(&mut self, resolver: SocketAddr, now: Instant) {
        let unanswered = self.0.entry(resolver).or_insert(Unanswered { count: 0, last: now });
        *unanswered = Unanswered { count: unanswered.count.saturating_add(1), last: now };
    }

    /// Returns the resolvers in the order in which to query them, those without recent timeouts first. The flag is true if all of
    /// them are unresponsive.
    pub fn order(&self, resolvers: &[SocketAddr], now: Instant) -> (Vec<SocketAddr>, bool) {
        let lately = |resolver: &SocketAddr| {
            let unanswered = self.0.get(resolver).filter(|one| now.saturating_duration_since(one.last) < FAILURE_WINDOW);
            unanswered.map_or(0, |one| one.count)
        };
        let mut order = resolvers.to_vec();
        order.sort_by_key(|resolver| lately(resolver) > 0);
        (order, !resolvers.is_empty() && resolvers.iter().all(|resolver| lately(resolver) >= FAILURE_THRESHOLD))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_resolver_that_timed_out_is_tried_last_until_it_answers_or_the_window_ends() {
        let [a, b]: [SocketAddr; 2] = ["192.0.2.1:53", "192.0.2.2:53"].map(|address| address.parse().unwrap());
        let (mut silence, now) = (ResolverHealth::default(), base::env::timer());
        assert_eq!(silence.order(&[a, b], now), (vec![a, b], false));
        silence.record_timeout(a, now);
        assert_eq!(silence.order(&[a, b], now), (vec![b, a], false));
        assert_eq!(silence.order(&[a, b], now + FAILURE_WINDOW), (vec![a, b], false));
        (0..FAILURE_THRESHOLD).for_each(|_| silence.record_timeout(a, now));
        assert_eq!(silence.order(&[a, b], now), (vec![b, a], false), "the other may answer");
        (0..FAILURE_THRESHOLD).for_each(|_| silence.record_timeout(b, now));
        assert_eq!(silence.order(&[a, b], now), (vec![a, b], true));
        assert_eq!(silence.order(&[a, b], now + FAILURE_WINDOW), (vec![a, b], false), "they are given another chance");
        silence.record_response(b);
        assert_eq!(silence.order(&[a, b], now), (vec![b, a], false));
        assert_eq!(silence.order(&[], now), (vec![], false));
    }
}
