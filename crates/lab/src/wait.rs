//! Polls a condition until a deadline, so that tests need no fixed sleeps.

use std::time::Duration;

/// The bounds of the poll interval. The interval is a tenth of the time waited so far, because a check often runs a command and
/// other tests need the CPUs.
const MIN_POLL_INTERVAL: Duration = Duration::from_millis(20);
const MAX_POLL_INTERVAL: Duration = Duration::from_millis(200);

/// Whether `ROOST_LONG` is set. Tests then run for their full duration and cover all cases. Otherwise they run a shortened
/// version.
pub fn is_long() -> bool {
    std::env::var_os("ROOST_LONG").is_some()
}

/// Polls until `check` returns true. Panics with the message `what` after `deadline`.
#[track_caller]
pub fn eventually(deadline: Duration, what: &str, mut check: impl FnMut() -> bool) {
    eventually_some(deadline, what, || check().then_some(()));
}

/// Polls until `check` returns a value, and returns it. Panics with the message `what` after `deadline`.
#[track_caller]
pub fn eventually_some<T>(deadline: Duration, what: &str, mut check: impl FnMut() -> Option<T>) -> T {
    let began = base::env::instant();
    loop {
        if let Some(found) = check() {
            return found;
        }
        assert!(began.elapsed() < deadline, "not within {deadline:?}: {what}");
        std::thread::sleep((began.elapsed() / 10).clamp(MIN_POLL_INTERVAL, MAX_POLL_INTERVAL));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stops_at_the_first_success() {
        let mut looks = 0;
        eventually(Duration::from_secs(5), "three checks", || {
            looks += 1;
            looks == 3
        });
        assert_eq!(looks, 3);
    }

    #[test]
    #[should_panic(expected = "not within 30ms: never")]
    fn gives_up_at_the_deadline() {
        eventually(Duration::from_millis(30), "never", || false);
    }
}
