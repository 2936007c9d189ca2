//! Keeps the guides short. Words are counted as `wc -w` counts them, with examples and markers.

use crate::{pages_in, read};

/// The most words in one guide, which is then read in under ten minutes.
const MAX_GUIDE_WORDS: usize = 1_500;
/// The most words in all guides, which are then read in an afternoon.
const MAX_TOTAL_WORDS: usize = 45_000;

#[test]
fn the_guides_stay_within_their_word_limits() {
    let guides: Vec<_> = pages_in("docs").into_iter().map(|page| (read(&page).split_whitespace().count(), page)).collect();
    let long: Vec<_> = guides.iter().filter(|(words, _)| *words > MAX_GUIDE_WORDS).collect();
    assert!(long.is_empty(), "these guides exceed {MAX_GUIDE_WORDS} words; move details to docs/reference: {long:?}");
    let total: usize = guides.iter().map(|(words, _)| words).sum();
    assert!(total <= MAX_TOTAL_WORDS, "the guides have {total} words, and may have {MAX_TOTAL_WORDS}");
}
