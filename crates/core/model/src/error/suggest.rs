//! Spelling suggestions for unknown commands, flags and names.

use crate::{
    Error,
    project::{ProjectId, local_name},
};

/// The maximum number of suggestions in one hint.
const SUGGESTIONS_MAX: usize = 5;
/// The maximum number of existing names to list in a hint that has no suggestion.
const LISTED_MAX: usize = 10;
/// The minimum length of a word that is matched as a prefix of a longer one.
const PREFIX_MIN: usize = 3;
/// A word may contain one typing error for every this many characters.
const CHARACTERS_PER_ERROR: usize = 3;
/// Longest word, in bytes, that is compared. The comparison takes quadratic time.
const WORD_MAX: usize = 256;

/// The number of insertions, deletions, replacements and swaps of neighbours that turn one word into the other, ignoring case.
fn distance(a: &str, b: &str) -> usize {
    strsim::osa_distance(&a.to_lowercase(), &b.to_lowercase())
}

/// The number of typing errors that separate `word` from `known`, or `None` if there are too many for a misspelling.
pub fn typing_errors(word: &str, known: &str) -> Option<usize> {
    if word.len() > WORD_MAX {
        return None;
    }
    let length = word.chars().count();
    let allowed = (length / CHARACTERS_PER_ERROR).max(1).min(length.saturating_sub(1));
    Some(distance(word, known)).filter(|errors| *errors <= allowed)
}

/// The known word that `word` is most likely a misspelling of. The first one wins a tie.
pub fn nearest<'a>(word: &str, known: impl IntoIterator<Item = &'a str>) -> Option<&'a str> {
    let near = known.into_iter().filter_map(|known| Some((typing_errors(word, known)?, known)));
    near.min_by_key(|(errors, _)| *errors).map(|(_, known)| known)
}

/// Returns the known words that are closest to `word`, if any is a plausible correction.
///
/// One typing error is allowed, or two in a word of eight characters or more. Prefix matches rank below those.
pub fn similar<'a>(word: &str, known: impl IntoIterator<Item = &'a str>) -> Vec<&'a str> {
    if word.len() > WORD_MAX {
        return Vec::new();
    }
    // Only names of the same project are suggested, and their common prefix does not make them similar.
    let (project, word) = (ProjectId::of(word), local_name(word).to_lowercase());
    let allowed = if word.chars().count() >= 8 { 2 } else { 1 };
    let rank = |stored: &'a str| {
        let other = project.owns(stored).then(|| local_name(stored))?;
        let errors = typing_errors(&word, other).filter(|errors| *errors <= allowed);
        let is_prefix = word.len().min(other.len()) >= PREFIX_MIN && (other.starts_with(&word) || word.starts_with(other));
        errors.or(is_prefix.then_some(usize::MAX)).map(|rank| (rank, stored))
    };
    let mut ranked: Vec<(usize, &str)> = known.into_iter().filter_map(rank).collect();
    ranked.sort_unstable();
    ranked.dedup();
    let best = ranked.first().map(|(rank, _)| *rank);
    ranked.into_iter().take_while(|(rank, _)| Some(*rank) == best).take(SUGGESTIONS_MAX).map(|(_, other)| other).collect()
}

impl Error {
    /// Sets a hint that proposes these words. If there are none, the hint is unchanged.
    #[must_use]
    pub fn did_you_mean(self, words: &[impl std::borrow::Borrow<str>]) -> Self {
        if words.is_empty() {
            return self;
        }
        Self { hint: Some(format!("did you mean {}?", words.join(", "))), misspelt: true, ..self }
    }

    /// Sets the hint to the known names that are close to `name`, or else to a list of the known names. If `known` is empty, the
    /// hint is unchanged.
    #[must_use]
    pub fn suggest<'a>(self, name: &str, known: impl IntoIterator<Item = &'a str>) -> Self {
        let known: Vec<&str> = known.into_iter().filter(|other| ProjectId::of(name).owns(other)).collect();
        let listed = match known.split_at(known.len().min(LISTED_MAX)) {
            ([], _) => self,
            (all, []) => self.hint(format!("these exist: {}", all.join(", "))),
            (first, rest) => self.hint(format!("these exist: {}, and {} more", first.join(", "), rest.len())),
        };
        listed.did_you_mean(&similar(name, known))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn edit_distance_ignores_case() {
        for (a, b, letters) in
            [("", "", 0), ("", "abc", 3), ("ghost", "GHOST", 0), ("gohst", "ghost", 1), ("kitten", "sitting", 3), ("ab", "ba", 1)]
        {
            assert_eq!(distance(a, b), letters, "{a} {b}");
            assert_eq!(distance(b, a), letters, "{b} {a}");
        }
    }

    #[test]
    fn only_a_near_word_is_suggested() {
        let known = ["wordpress", "wordcount", "ghost"];
        assert_eq!(nearest("wordpres", known), Some("wordpress"));
        assert_eq!(nearest("gost", known), Some("ghost"));
        assert_eq!(nearest("nextcloud", known), None);
        assert_eq!(nearest("", known), None);
        assert_eq!(nearest("x", ["", "y", "xy"]), None);
        assert_eq!(nearest("xy", ["xz"]), Some("xz"));
    }

    #[test]
    fn near_words_are_found() {
        let words = ["RUN", "COPY", "CMD", "ENTRYPOINT"];
        let near = |word: &str| nearest(word, words);
        assert_eq!(near("RUNN"), Some("RUN"));
        assert_eq!(near("copi"), Some("COPY"));
        assert_eq!(near("ENTRYPINT"), Some("ENTRYPOINT"));
        assert_eq!(near("COMD"), Some("CMD"));
        assert_eq!(near("LABEL"), None);
        assert_eq!(near(""), None);
        assert_eq!(near(&"x".repeat(10_000)), None);
    }

    #[test]
    fn only_close_words_are_suggested() {
        let known = ["logout", "login", "logs", "ls", "site", "stop", "certificates", "webserver", "a"];
        for (word, expected) in [
            ("rollout", ""),
            ("lst", "ls"),
            ("lgos", "logs"),
            ("LOGS", "logs"),
            ("cert", "certificates"),
            ("log", "logs"),
            ("wbesrever", "webserver"),
            ("x", ""),
            ("", ""),
        ] {
            assert_eq!(similar(word, known).join(" "), expected, "{word}");
        }
    }

    #[test]
    fn names_that_are_not_close_are_listed_up_to_a_limit() {
        let names: Vec<String> = (1..=12).map(|number| format!("job{number}")).collect();
        let hint = |name: &str, count: usize| {
            Error::not_found("no job").hint("add one").suggest(name, names.iter().take(count).map(String::as_str)).hint.unwrap()
        };
        assert_eq!(hint("jbo2", 12), "did you mean job2?");
        assert_eq!(hint("web", 2), "these exist: job1, job2");
        assert!(hint("web", 12).ends_with("job10, and 2 more"));
        assert_eq!(hint("web", 0), "add one");
    }
}
