//! What follows a failed delivery. Pure.

use http::StatusCode;
use std::time::Duration;
use wire::webhook::Failure;

/// The pause doubles from one second up to this.
const MAX_BACKOFF: Duration = Duration::from_secs(300);
/// The longest `Retry-After` that is obeyed.
const MAX_RETRY_AFTER: Duration = Duration::from_secs(3_600);
/// An older event is not tried again.
const MAX_EVENT_AGE: Duration = Duration::from_secs(3 * 86_400);
/// Attempts for an event that the receiver refuses for its content. It must not hold up the events behind it.
const MAX_REJECTIONS: u32 = 3;

/// What to do next.
#[derive(Debug, PartialEq, Eq)]
pub enum Action {
    /// Try again after this pause.
    Retry(Duration),
    /// Give up this event.
    Drop,
    /// Send nothing more.
    Disable,
}

/// After so many attempts with an event of this age.
pub fn decide(failure: &Failure, attempts: u32, age: Duration) -> Action {
    match failure.status.as_ref().map(StatusCode::as_u16) {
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
        let answer = |status, asked| Failure {
            status: StatusCode::from_u16(status).ok(),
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
