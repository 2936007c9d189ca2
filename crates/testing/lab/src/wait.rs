//! Polls a condition until a deadline, so that tests need no fixed sleeps.

use std::{
    sync::atomic::{AtomicBool, Ordering},
    time::Duration,
};

/// The bounds of the poll interval. The interval is a tenth of the time waited so far, because a check often runs a command and
/// other tests need the CPUs.
const MIN_POLL_INTERVAL: Duration = Duration::from_millis(20);
const MAX_POLL_INTERVAL: Duration = Duration::from_millis(200);
/// The duration from which a wait or a command is printed.
const SLOW_STEP: Duration = Duration::from_secs(1);

static IN_LONG_FORM: AtomicBool = AtomicBool::new(false);

/// Whether tests run for their full duration, cover all cases and check their time limits. That is so if `ROOST_LONG` is set, and
/// in [`long_form`].
pub fn is_long() -> bool {
    IN_LONG_FORM.load(Ordering::Relaxed) || std::env::var_os("ROOST_LONG").is_some()
}

/// Runs a test in its long form. A test whose time limit holds only on a quiet machine has a long test that calls this. The
/// setting stays for the whole process, and nextest gives each test its own.
pub fn long_form(test: fn()) {
    IN_LONG_FORM.store(true, Ordering::Relaxed);
    test();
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
            report_if_slow(what, began.elapsed());
            return found;
        }
        assert!(began.elapsed() < deadline, "not within {deadline:?}: {what}");
        std::thread::sleep((began.elapsed() / 10).clamp(MIN_POLL_INTERVAL, MAX_POLL_INTERVAL));
    }
}

/// Prints a step that took long, so that a test's output shows where its time goes.
#[track_caller]
pub(crate) fn report_if_slow(step: &str, took: Duration) {
    if took >= SLOW_STEP {
        eprintln!("slow step: {:.1} s at {}: {step:.120}", took.as_secs_f64(), std::panic::Location::caller());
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
