//! Lets simulated time pass while the test's body waits.

use sim::os;
use std::time::Duration;
use tokio::runtime::Handle;

/// The bounds of the poll interval, which is a quarter of the time waited so far. A check usually runs a command, which costs
/// more than the simulated time in between.
const MIN_POLL_INTERVAL: Duration = Duration::from_millis(100);
const MAX_POLL_INTERVAL: Duration = Duration::from_secs(2);

/// Runs the cluster until a future has finished.
pub fn block_on<T>(future: impl Future<Output = T>) -> T {
    base::supervise::block_on(&Handle::current(), future)
}

/// Runs the cluster for some simulated time.
pub fn advance(time: Duration) {
    base::supervise::block_for(time);
}

/// Polls until `check` returns true. Panics with the message `what` after `deadline` of simulated time.
#[track_caller]
pub fn eventually(deadline: Duration, what: &str, mut check: impl FnMut() -> bool) {
    let began = os::elapsed();
    while !check() {
        let waited = os::elapsed() - began;
        assert!(waited < deadline, "not within {deadline:?}: {what}");
        advance((waited / 4).clamp(MIN_POLL_INTERVAL, MAX_POLL_INTERVAL));
    }
}
