//! Maps and sets keyed by server position. The keys are small internal numbers, so a fast hash without collision-attack
//! protection is safe.

use std::{
    collections::{HashMap, HashSet},
    hash::{BuildHasherDefault, Hasher},
};

/// A map keyed by a server's position in `Fleet::hosts`.
pub(crate) type ByServer<V> = HashMap<usize, V, BuildHasherDefault<FibonacciHasher>>;
/// A set of servers, each identified by its position in `Fleet::hosts`.
pub(crate) type ServerSet = HashSet<usize, BuildHasherDefault<FibonacciHasher>>;

/// A Fibonacci hasher: one multiplication by 2⁶⁴ divided by the golden ratio (Knuth, volume 3, section 6.4).
#[derive(Default)]
pub(crate) struct FibonacciHasher(u64);

impl Hasher for FibonacciHasher {
    fn finish(&self) -> u64 {
        // Only the upper bits are well mixed, but the hash table uses both the upper and the lower bits.
        self.0 ^ (self.0 >> 32)
    }

    fn write(&mut self, bytes: &[u8]) {
        for byte in bytes {
            self.write_u64(u64::from(*byte));
        }
    }

    fn write_u64(&mut self, number: u64) {
        self.0 = (self.0 ^ number).wrapping_mul(0x9E37_79B9_7F4A_7C15);
    }

    fn write_usize(&mut self, number: usize) {
        self.write_u64(number as u64);
    }
}
