//! Random decisions that anybody can repeat.

/// A generator that is nothing but its seed (splitmix64, Steele and others 2014).
#[derive(Clone, Debug)]
pub struct Rng(pub u64);

impl Rng {
    /// A number below this one.
    pub fn next_below(&mut self, bound: u64) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut mixed = self.0;
        mixed = (mixed ^ (mixed >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        (mixed ^ (mixed >> 31)) % bound
    }

    /// One of these.
    #[track_caller]
    pub fn choose<'a, T>(&mut self, all: &'a [T]) -> &'a T {
        &all[usize::try_from(self.next_below(all.len() as u64)).unwrap_or_default()]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_same_seed_gives_the_same_sequence() {
        let row = |seed| {
            std::iter::repeat_with({
                let mut rng = Rng(seed);
                move || rng.next_below(6)
            })
            .take(50)
            .collect::<Vec<_>>()
        };
        assert_eq!(row(1), row(1));
        assert!(row(1) != row(2) && (0..6).all(|side| row(1).contains(&side)));
    }
}
