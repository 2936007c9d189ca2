//! Which resolvers have let questions go unanswered lately. The time is told, so it is a value like others.

use std::{collections::HashMap, net::SocketAddr, time::Duration};
use tokio::time::Instant;

/// A resolver is taken for silent for so long. Then it is asked again as if nothing had been.
const FAILURE_WINDOW: Duration = Duration::from_secs(10);
/// One that left so many questions in a row unanswered is likely to leave the next as well. Fewer may have been about names whose own
/// servers are silent.
const FAILURE_THRESHOLD: u32 = 3;

/// What is remembered.
#[derive(Default)]
pub struct ResolverHealth(HashMap<SocketAddr, Unanswered>);

/// Questions in a row that one resolver did not answer, and when the last of them was given up.
#[derive(Clone, Copy)]
struct Unanswered {
    count: u32,
    last: Instant,
}

impl ResolverHealth {
    /// It has answered.
    pub fn record_response(&mut self, resolver: SocketAddr) {
        self.0.remove(&resolver);
    }

    /// It had all the time it needs, and did not answer.
    pub fn record_timeout(&mut self, resolver: SocketAddr, now: Instant) {
        let unanswered = self.0.entry(resolver).or_insert(Unanswered { count: 0, last: now });
        *unanswered = Unanswered { count: unanswered.count.saturating_add(1), last: now };
    }

    /// In which order they are asked: those that answer first. And whether none of them is likely to answer.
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
