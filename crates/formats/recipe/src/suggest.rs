//! The hint that follows the error about an unknown word.

use model::error::suggest::{nearest, similar};

/// Suggests the option closest to `word`, as in `: did you mean RUN?`. If none is close, lists all options, introduced by `what`.
pub fn hint(word: &str, what: &str, options: &[&str]) -> String {
    match nearest(word, options.iter().copied()).or_else(|| similar(word, options.iter().copied()).first().copied()) {
        Some(option) => format!(": did you mean {option}?"),
        None => format!(": {what} {}", options.join(", ")),
    }
}
