//! Decides when a certificate is ordered again, and when its CA is asked for renewal information (RFC 9773).

use api::{
    Span, Timestamp,
    resource::{
        Acme, Tls,
        frontend::https::{Issued, RenewalWindow},
    },
};
use std::collections::BTreeMap;
use wire::certificates::acme::{Failure, RenewalInfo};

/// The initial backoff after a failed order. Let's Encrypt allows five failures an hour.
const FIRST_ORDER_PAUSE: Span = Span::seconds(120);
/// The initial backoff after a failed request for renewal information, and between repeated early renewals.
const FIRST_SHORT_PAUSE: Span = Span::seconds(30);
/// The upper limit of every backoff, and the interval between requests for renewal information without `Retry-After`.
pub const LONGEST_PAUSE: Span = Span::seconds(6 * 3_600);
const DAY: Span = Span::seconds(86_400);
/// The longest `Retry-After` that is honoured after a failed order. It equals the longest period of a rate limit at Let's
/// Encrypt.
const RETRY_AFTER_MAX: Span = Span(7 * DAY.0);
/// Limits of the interval between two requests for renewal information, which RFC 9773, 4.3.2 requires a client to have.
const CHECK_INTERVAL: (Span, Span) = (Span::seconds(10), DAY);

/// Returns a backoff that doubles with each repetition, up to [`LONGEST_PAUSE`].
fn backoff(first: Span, repetitions: u32) -> Span {
    Span(first.0 << repetitions.min(16)).min(LONGEST_PAUSE)
}

/// Stores a new certificate. Until the CA suggests a window, it is renewed after two thirds of its life.
pub fn record_certificate(issued: &mut Issued, tls: &Tls, now: Timestamp) {
    let was_early = issued.received.is_some_and(|received| now.since(received) < DAY);
    issued.early_renewals = if was_early { issued.early_renewals.saturating_add(1) } else { 0 };
    (issued.tls, issued.expires) = (Some(tls.clone()), wire::certificates::site::expiry(&tls.certificate));
    (issued.received, issued.window, issued.failures, issued.error) = (Some(now), None, 0, None);
    issued.retired = false;
    // If the clock is far ahead, every certificate appears expired on arrival.
    let life = issued.expires.map(|end| end.since(now).0).filter(|life| *life > 0);
    issued.due = now.after(life.map_or(LONGEST_PAUSE, |life| Span(life * 2 / 3)));
}

/// Stores a failed order, and leaves the old certificate in use. The next order waits for the backoff and for `Retry-After`.
pub fn record_failure(issued: &mut Issued, failure: &Failure, now: Timestamp) {
    let requested = failure.retry_after.unwrap_or_default().min(RETRY_AFTER_MAX);
    issued.due = now.after(backoff(FIRST_ORDER_PAUSE, issued.failures).max(requested));
    (issued.failures, issued.error) = (issued.failures.saturating_add(1), Some(failure.error.message.clone()));
}

/// Picks a uniformly random renewal time in the window that the CA suggests (RFC 9773, 4.2). A time in the past means at once.
///
/// The last tenth of the certificate's life is left for retries. If the CA wants every new certificate replaced at once, the
/// interval between orders doubles each time.
pub fn due_in(window: RenewalWindow, issued: &Issued, now: Timestamp, random: u64) -> Timestamp {
    let received = issued.received.unwrap_or(now);
    let life = issued.expires.unwrap_or(now).since(received).0;
    let latest = received.after(Span(life - life / 10));
    let (start, end) = (window.start.min(latest), window.end.min(latest));
    let picked = start.after(Span(random.checked_rem(end.since(start).0).unwrap_or(0)));
    let youngest = issued.early_renewals.checked_sub(1).map_or(Span(0), |repeated| backoff(FIRST_SHORT_PAUSE, repeated));
    picked.max(received.after(youngest.min(Span(life * 2 / 3))))
}

/// When each host name's next request for ACME renewal information is due. This is held only in memory, so a restarted manager
/// sends the requests at once.
#[derive(Default)]
pub struct Checks(BTreeMap<String, Check>);

struct Check {
    due: Timestamp,
    /// The value of the retry counter [`Acme::attempt`] at the last request.
    attempt: u64,
    /// The number of consecutive failed requests.
    failures: u32,
}

impl Checks {
    /// Returns when the next request for renewal information is due: at once for a new certificate, or if [`Acme::attempt`] has
    /// changed.
    ///
    /// Returns `None` if the certificate is absent or expired, or if the retry of a failed order is already scheduled.
    pub fn due(&self, host: &str, acme: &Acme, issued: &Issued, now: Timestamp) -> Option<Timestamp> {
        let due = self.0.get(host).filter(|check| check.attempt == acme.attempt).map_or(Timestamp(0), |check| check.due);
        (issued.error.is_none() && issued.expires > Some(now)).then_some(due)
    }

    /// Schedules the next request for renewal information, based on the result of the last one.
    pub fn record(&mut self, host: &str, acme: &Acme, answer: &Result<Option<RenewalInfo>, Failure>, now: Timestamp) {
        let failed = self.0.get(host).map_or(0, |check| check.failures);
        let (pause, failures) = match answer {
            Ok(info) => (info.as_ref().and_then(|info| info.retry_after).unwrap_or(LONGEST_PAUSE), 0),
            Err(failure) => (backoff(FIRST_SHORT_PAUSE, failed).max(failure.retry_after.unwrap_or_default()), failed + 1),
        };
        let due = now.after(pause.clamp(CHECK_INTERVAL.0, CHECK_INTERVAL.1));
        self.0.insert(host.to_owned(), Check { due, attempt: acme.attempt, failures });
    }

    /// Removes the schedules of the host names for which `keep` returns false.
    pub fn retain(&mut self, keep: impl Fn(&str) -> bool) {
        self.0.retain(|host, _| keep(host));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use api::{Error, resource::Secret};

    const fn day(number: u64) -> Timestamp {
        Timestamp((20_000 + number) * DAY.0)
    }

    /// Returns a certificate that is valid from day 10 to day 100.
    fn issued() -> Issued {
        Issued { received: Some(day(10)), expires: Some(day(100)), ..Issued::default() }
    }

    fn tls() -> Tls {
        Tls { certificate: wire::certificates::site::self_signed("a.example").unwrap().0.into(), key: Secret::default() }
    }

    fn failure(retry_after: Option<Span>) -> Failure {
        Failure { error: Error::failed("no"), retry_after }
    }

    #[test]
    fn failures_keep_the_certificate_and_are_tried_ever_more_rarely() {
        let (mut issued, now) = (Issued::default(), cluster::clock::now());
        record_certificate(&mut issued, &tls(), now);
        assert_eq!(issued.due.since(now).0, issued.expires.unwrap().since(now).0 * 2 / 3);
        let mut fail = |_| {
            record_failure(&mut issued, &failure(None), now);
            issued.due.since(now).0 / 60_000
        };
        let minutes: Vec<u64> = (0..100).map(&mut fail).collect();
        assert_eq!((&minutes[..5], minutes[99], issued.tls.is_some()), (&[2, 4, 8, 16, 32][..], 360, true));
    }

    #[test]
    fn retry_after_lengthens_the_pause_after_a_failure_up_to_a_week() {
        for (retry_after, pause) in [(Span(0), FIRST_ORDER_PAUSE), (DAY, DAY), (Span(u64::MAX), RETRY_AFTER_MAX)] {
            let mut issued = issued();
            record_failure(&mut issued, &failure(Some(retry_after)), day(70));
            assert_eq!(issued.due, day(70).after(pause));
        }
    }

    #[test]
    fn the_renewal_is_in_the_window_and_before_the_last_tenth_of_the_life() {
        for ((start, end), (first, last)) in
            [((30, 32), (30, 32)), ((80, 200), (80, 91)), ((150, 200), (91, 91)), ((1, 2), (10, 10))]
        {
            let window = RenewalWindow { start: day(start), end: day(end) };
            for random in [0, DAY.0, u64::MAX] {
                let due = due_in(window, &issued(), day(20), random);
                assert!((day(first)..=day(last)).contains(&due), "{start} to {end}: {due}");
            }
        }
        assert_eq!(due_in(RenewalWindow { start: day(30), end: day(32) }, &issued(), day(20), DAY.0), day(31));
    }

    #[test]
    fn a_ca_that_always_wants_a_renewal_gets_few_orders() {
        let (mut issued, tls, began) = (Issued::default(), tls(), cluster::clock::now());
        let (past, mut now, mut orders) = (RenewalWindow { start: Timestamp(0), end: Timestamp(1) }, began, 0);
        while now < began.after(DAY) && orders < 100 {
            record_certificate(&mut issued, &tls, now);
            (now, orders) = (due_in(past, &issued, now, 0), orders + 1);
        }
        assert_eq!(orders, 14);
    }

    #[test]
    fn the_ca_is_asked_again_after_its_retry_after_within_limits() {
        let acme = Acme {
            email: "a@b.example".into(),
            url: "https://ca".into(),
            ca: None,
            dns: false,
            dns_provider: None,
            attempt: 1,
            eab: None,
        };
        let window = RenewalWindow { start: day(70), end: day(72) };
        let info = |retry_after| Ok(Some(RenewalInfo { window, explanation: None, retry_after }));
        let (mut checks, now) = (Checks::default(), day(20));
        assert_eq!(checks.due("a", &acme, &issued(), now), Some(Timestamp(0)));
        for (answer, seconds) in [
            (info(Some(Span::seconds(600))), 600),
            (info(Some(Span(0))), 10),
            (info(Some(Span(u64::MAX))), 86_400),
            (info(None), 21_600),
            (Err(failure(None)), 30),
            (Err(failure(None)), 60),
            (Err(failure(Some(Span::seconds(900)))), 900),
            (Ok(None), 21_600),
        ] {
            checks.record("a", &acme, &answer, now);
            assert_eq!(checks.due("a", &acme, &issued(), now), Some(now.after(Span::seconds(seconds))));
        }
        assert_eq!(checks.due("a", &Acme { attempt: 2, ..acme.clone() }, &issued(), now), Some(Timestamp(0)));
        assert_eq!(checks.due("a", &acme, &issued(), day(101)), None);
        assert_eq!(checks.due("a", &acme, &Issued { error: Some("no".into()), ..issued() }, now), None);
    }
}
