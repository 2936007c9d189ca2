//! The retry policy of webhooks and channels. Does no I/O.

use std::time::Duration;
use wire::delivery::{Failure, FailureKind};

/// The maximum delay between attempts. The delay starts at one second and doubles.
const MAX_BACKOFF: Duration = Duration::from_secs(300);
/// The maximum delay that a receiver can request with `Retry-After`.
const MAX_RETRY_AFTER: Duration = Duration::from_secs(3_600);
/// Messages older than this are not retried.
const MAX_AGE: Duration = Duration::from_secs(3 * 86_400);
/// The maximum number of attempts for a message that the receiver rejects because of its content. Such a message must not block
/// later ones.
const MAX_REJECTIONS: u32 = 3;

/// The action to take after an attempt.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Action {
    /// The message was delivered, so continue with the next.
    Continue,
    /// Retry after this delay.
    Retry(Duration),
    /// Drop this message and continue with the next.
    Drop,
    /// Stop sending messages to this receiver.
    Disable,
}

/// Decides what follows a failed delivery, given the number of attempts so far and the message's age.
pub fn decide(failure: &Failure, attempts: u32, age: Duration) -> Action {
    match failure.kind {
        FailureKind::Partial => Action::Continue,
        FailureKind::Gone => Action::Disable,
        FailureKind::Rejected if attempts >= MAX_REJECTIONS => Action::Drop,
        _ if age > MAX_AGE => Action::Drop,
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
            kind: FailureKind::of_status(status),
            retry_after: Some(Duration::from_secs(asked)),
            ..Failure::default()
        };
        for (status, asked, attempts, pause) in
            [(500, 0, 1, 1), (401, 0, 4, 8), (404, 0, 900, 300), (429, 60, 1, 60), (503, u64::MAX, 1, 3_600), (400, 0, 2, 2)]
        {
            assert_eq!(decide(&answer(status, asked), attempts, MAX_AGE), Action::Retry(Duration::from_secs(pause)));
        }
        assert_eq!(decide(&answer(422, 0), 3, Duration::ZERO), Action::Drop);
        assert_eq!(decide(&Failure::default(), 1, MAX_AGE * 2), Action::Drop);
    }
}
