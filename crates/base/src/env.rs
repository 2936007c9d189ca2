//! The one door to clock and randomness. `clippy.toml` bans every other, so that tests can put another world behind it.

use std::{
    sync::{
        OnceLock,
        atomic::{AtomicU64, Ordering},
    },
    time::{Duration, Instant, SystemTime, UNIX_EPOCH},
};

/// Milliseconds that tests add to the wall clock.
static SHIFT: AtomicU64 = AtomicU64::new(0);

/// Milliseconds since 1970-01-01 UTC.
#[allow(clippy::disallowed_methods, reason = "this is the door")]
pub fn now_millis() -> u64 {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or(Duration::ZERO);
    u64::try_from(since.as_millis()).unwrap_or(u64::MAX).saturating_add(SHIFT.load(Ordering::Relaxed))
}

/// Milliseconds since the Unix epoch as the wall clock had it when this was first asked, and counted on from there: never set back or
/// ahead. For comparing what one process has seen.
pub fn steady_millis() -> u64 {
    static BEGIN: OnceLock<(Instant, u64)> = OnceLock::new();
    let (begin, millis) = BEGIN.get_or_init(|| (instant(), now_millis()));
    millis.saturating_add(u64::try_from(begin.elapsed().as_millis()).unwrap_or(u64::MAX))
}

/// Milliseconds since the machine started, including suspension. All processes read the same, and nobody can set it.
pub fn boot_millis() -> u64 {
    let since = nix::time::ClockId::CLOCK_BOOTTIME.now().map_or(Duration::ZERO, Duration::from);
    u64::try_from(since.as_millis()).unwrap_or(u64::MAX)
}

/// A monotonic point in time, for measuring how long something took.
#[allow(clippy::disallowed_methods, reason = "this is the door")]
pub fn instant() -> Instant {
    Instant::now()
}

/// The clock that timers run by. Tests may pause and advance it together with them.
#[allow(clippy::disallowed_methods, reason = "this is the door")]
pub fn timer() -> tokio::time::Instant {
    tokio::time::Instant::now()
}

/// When something that is looked at every `period` is looked at next: a whole number of periods after a moment that the process has in
/// common, at least half a period from now. So looks of equal or related periods wake the process once, and not one after the other: to
/// be woken costs an idle server more than most looks do.
pub fn next_tick(period: Duration) -> tokio::time::Instant {
    static BEGIN: OnceLock<tokio::time::Instant> = OnceLock::new();
    let now = timer();
    let since = now.saturating_duration_since(*BEGIN.get_or_init(timer));
    let beyond = since.saturating_add(period / 2).as_nanos() % period.as_nanos().max(1);
    let left = period.saturating_sub(Duration::from_nanos(u64::try_from(beyond).unwrap_or(0)));
    now + period / 2 + left
}

/// Moves the wall clock forward by so many milliseconds, for tests of expiry in a process of their own.
pub fn shift_clock(millis: u64) {
    SHIFT.fetch_add(millis, Ordering::Relaxed);
}

/// So many bytes from the operating system's generator, fit for keys and tokens.
pub fn random_bytes<const N: usize>() -> [u8; N] {
    use rand::Rng as _;
    let mut bytes = [0; N];
    #[allow(clippy::disallowed_methods, reason = "this is the door")]
    rand::rng().fill_bytes(&mut bytes);
    bytes
}

/// A seed for a generator that decisions are made with.
pub fn seed() -> u64 {
    u64::from_le_bytes(random_bytes())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn ticks_of_related_periods_coincide() {
        let (short, long) = (Duration::from_secs(2), Duration::from_secs(10));
        next_tick(short);
        for millis in [1, 700, 1_300, 3_000, 9_000, 12_345] {
            tokio::time::advance(Duration::from_millis(millis)).await;
            let (now, next) = (timer(), next_tick(long));
            let pause = next - now;
            assert!((long / 2..=long + long / 2).contains(&pause), "{pause:?}");
            let mut looks = Vec::new();
            while timer() < next {
                tokio::time::sleep_until(next_tick(short)).await;
                looks.push(timer());
            }
            assert_eq!(looks.last(), Some(&next));
        }
    }
}
