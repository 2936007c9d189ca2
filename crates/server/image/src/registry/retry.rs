//! Retries registry requests that failed temporarily.

use super::failure::{Attempt, Failure, Retry};
use crate::error::{Error, Result};
use base::sync::IgnorePoison as _;
use driver::image::Progress;
use model::image::ImageProgress;
use std::{
    sync::{Condvar, Mutex},
    time::Duration,
};

/// The pauses between the five attempts of a lookup, such as a manifest request, as multiples of the first pause.
const LOOKUP_PAUSES: &[u32] = &[1, 2, 4, 8];
/// The pauses between the five attempts of a transfer, as multiples of the first pause. Docker also makes five attempts, with 50
/// s of pauses in total.
const TRANSFER_PAUSES: &[u32] = &[1, 5, 15, 30];
/// The longest `Retry-After` delay that is honoured. A longer one, such as the end of a daily quota, is reported as an error.
const RETRY_AFTER_MAX: Duration = Duration::from_secs(60);

/// The backoff schedule for retrying a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Schedule {
    /// The short schedule, for the version check, manifests, tags and logins.
    Lookup,
    /// The long schedule, for blobs and for the manifest that completes a push.
    Transfer,
}

/// Retries requests with pauses between attempts. The threads of one pull or push share one retrier.
pub struct Retrier<'a> {
    first_pause: Duration,
    /// Whether lookups, such as manifest requests, are retried. False for a mirror, because trying the next registry is quicker.
    repeats_lookups: bool,
    progress: Progress<'a>,
    /// Set when a request has failed permanently, so that other threads stop waiting for their next attempt.
    abandoned: (Mutex<bool>, Condvar),
}

impl<'a> Retrier<'a> {
    pub fn new(first_pause: Duration, repeats_lookups: bool, progress: Progress<'a>) -> Self {
        Self { first_pause, repeats_lookups, progress, abandoned: (Mutex::new(false), Condvar::new()) }
    }

    /// Calls `attempt` with 0, 1, … until it succeeds or the schedule allows no further attempt.
    pub fn run<T>(&self, schedule: Schedule, attempt: impl Fn(usize) -> Attempt<T>) -> Result<T> {
        let mut number = 0;
        loop {
            let Failure { error, retry, .. } = match attempt(number) {
                Ok(value) => return Ok(value),
                Err(failure) => failure,
            };
            let repeats = self.repeats_lookups || schedule == Schedule::Transfer;
            let Some(pause) = next_pause(schedule, number, retry, self.first_pause).filter(|_| repeats) else {
                return Err(self.give_up(error, retry));
            };
            let message = format!("retrying in {:.0} s: {error}", pause.as_secs_f32());
            (self.progress)(ImageProgress::Waiting { message });
            if !self.sleep(pause) {
                return Err(error);
            }
            number += 1;
        }
    }

    /// Sleeps for `pause`. Returns false if another thread's request failed permanently in the meantime.
    fn sleep(&self, pause: Duration) -> bool {
        let (abandoned, changed) = &self.abandoned;
        let guard = abandoned.lock().ignore_poison();
        let (guard, _) = changed.wait_timeout_while(guard, pause, |abandoned| !*abandoned).ignore_poison();
        !*guard
    }

    fn give_up(&self, error: Error, retry: Retry) -> Error {
        *self.abandoned.0.lock().ignore_poison() = true;
        self.abandoned.1.notify_all();
        match retry {
            Retry::After(wait) if wait > RETRY_AFTER_MAX => {
                Error::Remote(format!("{error}; it asks to try again in {} s", wait.as_secs()))
            }
            _ => error,
        }
    }
}

/// The pause after the failed attempt with this number, or `None` if that attempt was the last.
fn next_pause(schedule: Schedule, attempt: usize, retry: Retry, first: Duration) -> Option<Duration> {
    let factors = if schedule == Schedule::Lookup { LOOKUP_PAUSES } else { TRANSFER_PAUSES };
    let scheduled = first * *factors.get(attempt)?;
    match retry {
        Retry::Never => None,
        Retry::DuringTransfer => (schedule == Schedule::Transfer).then_some(scheduled),
        Retry::Soon => Some(scheduled),
        Retry::After(wait) => (wait <= RETRY_AFTER_MAX).then_some(wait.max(scheduled)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pauses_follow_the_schedule_and_never_undercut_retry_after() {
        let pauses = |schedule, retry| -> Vec<u64> {
            (0..9)
                .map_while(|attempt| next_pause(schedule, attempt, retry, Duration::from_secs(1)))
                .map(|pause| pause.as_secs())
                .collect()
        };
        let after = |seconds| Retry::After(Duration::from_secs(seconds));
        assert_eq!(pauses(Schedule::Lookup, Retry::Soon), [1, 2, 4, 8]);
        assert_eq!(pauses(Schedule::Lookup, after(3)), [3, 3, 4, 8]);
        assert_eq!(pauses(Schedule::Transfer, Retry::DuringTransfer), [1, 5, 15, 30]);
        assert_eq!(pauses(Schedule::Transfer, after(60)), [60; 4]);
        for (schedule, retry) in
            [(Schedule::Lookup, Retry::DuringTransfer), (Schedule::Transfer, Retry::Never), (Schedule::Transfer, after(61))]
        {
            assert!(pauses(schedule, retry).is_empty(), "{retry:?}");
        }
    }
}
