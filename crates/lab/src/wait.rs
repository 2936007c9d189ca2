//! Waiting for what must become true, with a deadline instead of a guess.

use std::time::Duration;

/// Shortest and longest time between two looks. It is a tenth of the wait so far: a look often runs a command, and other tests need
/// the processors.
const MIN_POLL_INTERVAL: Duration = Duration::from_millis(20);
const MAX_POLL_INTERVAL: Duration = Duration::from_millis(200);

/// Shall tests last as long as what is promised, and try all there is (`ROOST_LONG=1`)? Otherwise they have a short form.
pub fn is_long() -> bool {
    std::env::var_os("ROOST_LONG").is_some()
}

/// Looks again and again until `look` is true; panics with `what` after `deadline`.
#[track_caller]
pub fn eventually(deadline: Duration, what: &str, mut check: impl FnMut() -> bool) {
    eventually_some(deadline, what, || check().then_some(()));
}

/// Looks again and again until `look` finds something; panics with `what` after `deadline`.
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
        eventually(Duration::from_secs(5), "three looks", || {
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
