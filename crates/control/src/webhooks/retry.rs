//! What follows a failed delivery. Pure.

use http::StatusCode;
use std::time::Duration;
use wire::webhook::Failure;

/// The pause doubles from one second up to this.
const PAUSE_MAX: Duration = Duration::from_secs(300);
/// The longest `Retry-After` that is obeyed.
const ASKED_MAX: Duration = Duration::from_secs(3_600);
/// An older event is not tried again.
const AGE_MAX: Duration = Duration::from_secs(3 * 86_400);
/// Attempts for an event that the receiver refuses for its content. It must not hold up the events behind it.
const REFUSALS_MAX: u32 = 3;

/// What to do next.
#[derive(Debug, PartialEq, Eq)]
pub enum Next {
    /// Try again after this pause.
    Retry(Duration),
    /// Give up this event.
    Drop,
    /// Send nothing more.
    Disable,
}

/// After so many attempts with an event of this age.
pub fn after(failure: &Failure, attempts: u32, age: Duration) -> Next {
    match failure.status.as_ref().map(StatusCode::as_u16) {
        Some(410) => Next::Disable,
        Some(400 | 413 | 422) if attempts >= REFUSALS_MAX => Next::Drop,
        _ if age > AGE_MAX => Next::Drop,
        _ => {
            let own = Duration::from_secs(2_u64.saturating_pow(attempts.saturating_sub(1))).min(PAUSE_MAX);
            Next::Retry(own.max(failure.retry_after.unwrap_or_default().min(ASKED_MAX)))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pauses_grow_and_nothing_is_tried_for_ever() {
        let answer = |status, asked| Failure {
            status: StatusCode::from_u16(status).ok(),
            retry_after: Some(Duration::from_secs(asked)),
            ..Failure::default()
        };
        for (status, asked, attempts, pause) in
            [(500, 0, 1, 1), (401, 0, 4, 8), (404, 0, 900, 300), (429, 60, 1, 60), (503, u64::MAX, 1, 3_600), (400, 0, 2, 2)]
        {
            assert_eq!(after(&answer(status, asked), attempts, AGE_MAX), Next::Retry(Duration::from_secs(pause)));
        }
        assert_eq!(after(&answer(422, 0), 3, Duration::ZERO), Next::Drop);
        assert_eq!(after(&Failure::default(), 1, AGE_MAX * 2), Next::Drop);
    }
}
