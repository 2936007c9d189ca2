//! Makes periodic measurements give way to the work on pods.

use base::env::{next_tick, timer};
use std::time::Duration;
use tokio::time::{Instant, sleep_until};

/// When two rounds in a row end late by a period divided by this number, one is left out, and so on up to [`SKIPPED_MAX`].
const LATENESS_DIVISOR: u32 = 30;
const SKIPPED_MAX: u32 = 3;

/// The timetable of one periodic task.
pub struct Pace {
    period: Duration,
    due: Option<Instant>,
    last_lateness: Duration,
}

impl Pace {
    pub const fn new(period: Duration) -> Self {
        Self { period, due: None, last_lateness: Duration::ZERO }
    }

    /// Waits for the next round. An agent that is behind leaves some out.
    pub async fn wait(&mut self) {
        let late = self.due.map_or(Duration::ZERO, |due| timer().saturating_duration_since(due));
        let late = late.min(std::mem::replace(&mut self.last_lateness, late));
        let skipped = (1..=SKIPPED_MAX).rfind(|count| late * LATENESS_DIVISOR >= self.period * *count).unwrap_or(0);
        sleep_until(*self.due.insert(next_tick(self.period) + self.period * skipped)).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn slow_rounds_become_rare_and_fast_ones_regular_again() {
        let mut pace = Pace::new(Duration::from_secs(15));
        pace.wait().await;
        for (millis, seconds) in [(600, 15.0), (5_000, 30.0), (5_000, 60.0), (100, 15.0)] {
            let begun = timer();
            tokio::time::sleep(Duration::from_millis(millis)).await;
            pace.wait().await;
            assert!((begun.elapsed().as_secs_f64() - seconds).abs() < 0.1, "{millis}");
        }
    }
}
