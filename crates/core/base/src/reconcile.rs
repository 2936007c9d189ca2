//! The reconcile loop. It runs a function periodically and whenever a wake-up signal fires, and never runs it twice concurrently.
//! The signal carries no data.

use crate::{backoff::Backoff, env, supervise::Signal};
use std::{future::Future, time::Duration};

/// The result of one reconcile pass, which decides when the next one runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// No further action is needed. The next pass runs at the next wake-up or period.
    Done,
    /// The next pass must run after this delay at the latest.
    RequeueAfter(Duration),
    /// The pass failed and has logged its error. It is retried with backoff.
    Failed,
}

/// Calls `reconcile` in an endless loop: immediately, after each wake-up of `signal`, and about every `period`
/// ([`env::next_tick`]).
pub async fn run<F, Fut>(signal: &Signal, period: Duration, mut reconcile: F) -> Result<(), String>
where
    F: FnMut() -> Fut,
    Fut: Future<Output = Outcome>,
{
    let mut wakes = signal.listen();
    let mut backoff = Backoff::new(Duration::from_millis(50), Duration::from_secs(5).min(period));
    loop {
        wakes.mark_unchanged();
        let next = match reconcile().await {
            Outcome::Done => {
                backoff.reset();
                env::next_tick(period)
            }
            Outcome::RequeueAfter(after) => {
                backoff.reset();
                env::timer() + after.min(period)
            }
            Outcome::Failed => env::timer() + backoff.next_delay(),
        };
        tokio::select! {
            changed = wakes.changed() => changed.map_err(|_| "signal dropped".to_owned())?,
            () = tokio::time::sleep_until(next) => {}
        }
    }
}
