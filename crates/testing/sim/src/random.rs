//! The pseudo-random generator of the simulation (SplitMix64). Its output does not depend on another crate's version.

use std::{cell::Cell, ops::RangeInclusive, time::Duration};

/// A stream of pseudo-random numbers.
#[derive(Clone, Debug, Default)]
pub struct Random(Cell<u64>);

impl Random {
    pub const fn new(seed: u64) -> Self {
        Self(Cell::new(seed))
    }

    /// Restarts the stream from a seed.
    pub fn reseed(&self, seed: u64) {
        self.0.set(seed);
    }

    /// Returns the next 64 bits.
    pub fn bits(&self) -> u64 {
        self.0.set(self.0.get().wrapping_add(0x9e37_79b9_7f4a_7c15));
        let mixed = (self.0.get() ^ (self.0.get() >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        mixed ^ (mixed >> 31)
    }

    /// Returns a number in a range that is not empty.
    pub fn within(&self, range: RangeInclusive<u64>) -> u64 {
        range.start() + self.bits() % (range.end() - range.start() + 1)
    }

    /// Returns a duration in a range of milliseconds.
    pub fn millis(&self, range: RangeInclusive<u64>) -> Duration {
        Duration::from_millis(self.within(range))
    }

    /// Returns true with a probability of `percent` in 100.
    pub fn chance(&self, percent: u64) -> bool {
        self.bits() % 100 < percent
    }

    /// Returns one of the items, or `None` if there are none.
    pub fn pick<T>(&self, items: impl IntoIterator<Item = T>) -> Option<T> {
        let mut items: Vec<T> = items.into_iter().collect();
        let index = self.bits().checked_rem(items.len() as u64)?;
        Some(items.swap_remove(index as usize))
    }

    pub fn fill(&self, bytes: &mut [u8]) {
        for chunk in bytes.chunks_mut(8) {
            chunk.copy_from_slice(&self.bits().to_le_bytes()[..chunk.len()]);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_stream_is_the_published_one() {
        let random = Random::new(0);
        assert_eq!([random.bits(), random.bits()], [0xe220_a839_7b1d_cdaf, 0x6e78_9e6a_a1b9_65f4]);
        assert_eq!(random.pick(Vec::<u8>::new()), None);
    }
}
