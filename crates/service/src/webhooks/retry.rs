//! The retry policy for failed webhook deliveries. Does no I/O.

use std::time::Duration;
use wire::webhook::Failure;

/// The maximum delay between attempts. The delay starts at one second and doubles.
const MAX_BACKOFF: Duration = Duration::from_secs(300);
/// The maximum delay that a receiver can request with `Retry-After`.
const MAX_RETRY_AFTER: Duration = Duration::from_secs(3_600);
/// Events older than this are not retried.
const MAX_EVENT_AGE: Duration = Duration::from_secs(3 * 86_400);
/// The maximum number of attempts for an event that the receiver rejects because of its content. Such an event must not block
/// later ones.
const MAX_REJECTIONS: u32 = 3;

/// The action to take after a failed delivery.
#[derive(Debug, PartialEq, Eq)]
pub enum Action {
    /// Retry after this delay.
    Retry(Duration),
    /// Drop this event and continue with the next.
    Drop,
    /// Stop sending events to this webhook.
    Disable,
}

/// Decides what follows a failed delivery, given the number of attempts so far and the event's age.
pub fn decide(failure: &Failure, attempts: u32, age: Duration) -> Action {
    match failure.status.map(u16::from) {
        Some(410) => Action::Disable,
        Some(400 | 413 | 422) if attempts >= MAX_REJECTIONS => Action::Drop,
        _ if age > MAX_EVENT_AGE => Action::Drop,
        _ => {
            let own = Duration::from_secs(2_u64.saturating_pow(attempts.saturating_sub(1))).min(MAX_BACKOFF);
            Action::Retry(own.max(failure.retry_after.unwrap_or_default().min(MAX_RETRY_AFTER)))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn backoff_grows_and_retries_are_bounded() {
        let answer = |status: u16, asked| Failure {
            status: status.try_into().ok(),
            retry_after: Some(Duration::from_secs(asked)),
            ..Failure::default()
        };
        for (status, asked, attempts, pause) in
            [(500, 0, 1, 1), (401, 0, 4, 8), (404, 0, 900, 300), (429, 60, 1, 60), (503, u64::MAX, 1, 3_600), (400, 0, 2, 2)]
        {
            assert_eq!(decide(&answer(status, asked), attempts, MAX_EVENT_AGE), Action::Retry(Duration::from_secs(pause)));
        }
        assert_eq!(decide(&answer(422, 0), 3, Duration::ZERO), Action::Drop);
        assert_eq!(decide(&Failure::default(), 1, MAX_EVENT_AGE * 2), Action::Drop);
    }
}
