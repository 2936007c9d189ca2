//! Expands variables as Docker does: `$x`, `${x}`, and the modifiers `:-` `-` `:+` `+` `:?` `?` `#` `##` `%` `%%` `/` `//`.
//!
//! Quotes and escapes are resolved in the same pass. No character is special between single quotes. Between double quotes, `$` is
//! special, and the escape character escapes only `"`, `$` and itself. A variable's value is never expanded again.

mod pattern;
mod scan;

use pattern::Pattern;
use scan::{Output, Scanner};
use thiserror::Error as ThisError;

/// The maximum size of one expanded text, in bytes. This stops files that double a variable on every line.
pub const MAX_EXPANDED_BYTES: usize = 1024 * 1024;

/// The maximum total size of the expanded texts of a stage and its base stages, in bytes. The same limit applies to the arguments
/// before the first `FROM`.
pub const MAX_TOTAL_EXPANDED_BYTES: usize = 4 * 1024 * 1024;

/// The maximum nesting depth of `${…}`.
const MAX_DEPTH: usize = 32;

#[derive(Clone, Debug, PartialEq, Eq, ThisError)]
#[allow(missing_docs, reason = "each variant is described by its message")]
pub enum ExpandError {
    #[error("{text} has an open {quote}: close it, or write {escape}{quote} if it is meant")]
    OpenQuote { text: String, quote: char, escape: char },
    #[error("{text} has an open ${{: add }}")]
    OpenBrace { text: String },
    #[error("{text} has a ${{ without a name: write ${{name}}, or {escape}$ if a dollar is meant")]
    NoName { text: String, escape: char },
    #[error("{text} has {modifier} after a variable's name, which is not a modifier: use one of :- - :+ + :? ? # ## % %% / //")]
    Modifier { text: String, modifier: String },
    #[error("{text} lacks the second /: write ${{name/pattern/replacement}}")]
    NoReplacement { text: String },
    #[error("{text} has \\{letter} in a pattern: only \\*, \\?, \\\\, \\}} and \\/ are possible")]
    PatternEscape { text: String, letter: String },
    #[error("{name}: {message}")]
    RequiredVariable { name: String, message: String },
    #[error("{text} is nested deeper than {max}")]
    TooDeep { text: String, max: usize },
    #[error("a text expands to more than {max} bytes: check for variables that repeat their own value")]
    TooLong { max: usize },
    #[error("a pattern of {pattern} characters is too slow to match against a value of length {value}: make one of them shorter")]
    MatchTooExpensive { pattern: usize, value: usize },
}

/// A function that returns a variable's value, or `None` if the variable is not set.
pub type Lookup<'a> = &'a dyn Fn(&str) -> Option<String>;

/// Expands `text` into a single string.
pub fn word(text: &str, escape: char, lookup: Lookup<'_>) -> Result<String, ExpandError> {
    let mut scanner = Scanner::new(text, escape, lookup);
    scanner.expand_all().map(|output| output.text)
}

/// Expands `text` and splits the result at unquoted whitespace, including whitespace from the values of variables.
pub fn words(text: &str, escape: char, lookup: Lookup<'_>) -> Result<Vec<String>, ExpandError> {
    let mut scanner = Scanner::new(text, escape, lookup);
    scanner.expand_all().map(Output::into_words)
}

/// Expands the body of a heredoc. Quotes are ordinary characters there, and the escape character is always a backslash.
pub fn heredoc(text: &str, lookup: Lookup<'_>) -> Result<String, ExpandError> {
    let mut scanner = Scanner::new(text, '\\', lookup).without_quotes();
    scanner.expand_all().map(|output| output.text)
}

/// Whether `text` has no variables, quotes or escapes. Only such text can be validated before expansion.
pub fn is_plain(text: &str) -> bool {
    !text.contains(['$', '"', '\'', '\\', '`'])
}

#[cfg(test)]
mod tests;
