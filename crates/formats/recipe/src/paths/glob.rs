//! Glob patterns for paths, with the syntax of Go's `filepath.Match`. `.dockerignore`, `--exclude` and `--parents` also support
//! `**`.

use crate::error::Problem;

/// The maximum length of a pattern in bytes, equal to Linux's maximum path length.
const MAX_PATTERN_BYTES: usize = 4096;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Pattern(Vec<Token>);

#[derive(Clone, Debug, PartialEq, Eq)]
enum Token {
    /// Matches exactly this character.
    Literal(char),
    /// `?`: matches one character other than a slash.
    AnyChar,
    /// `*`: matches any run of characters other than slashes.
    Star,
    /// `**` at the end of a pattern: matches any characters, including slashes.
    DoubleStar,
    /// Marks the next token as optional. `**/` is parsed as this token followed by `Directories`.
    Optional,
    /// Matches any text that ends in a slash.
    Directories,
    /// `[a-z]` (`true`) or `[^a-z]` (`false`): matches one character inside or outside the ranges, but never a slash.
    Class(bool, Vec<(char, char)>),
}

impl Token {
    fn accepts(&self, c: char) -> bool {
        match self {
            Self::Literal(own) => *own == c,
            Self::AnyChar | Self::Star => c != '/',
            Self::DoubleStar | Self::Directories => true,
            Self::Optional => false,
            Self::Class(wanted, ranges) => c != '/' && ranges.iter().any(|(low, high)| (*low..=*high).contains(&c)) == *wanted,
        }
    }
}

impl Pattern {
    /// Parses a pattern in which `**` is the same as `*`, as in the sources of `COPY` and `ADD`.
    pub fn parse_flat(text: &str) -> Result<Self, Problem> {
        Self::parse(text, false)
    }

    /// Parses a pattern in which `**` also matches slashes.
    pub fn parse_recursive(text: &str) -> Result<Self, Problem> {
        Self::parse(text, true)
    }

    fn parse(text: &str, deep: bool) -> Result<Self, Problem> {
        let wrong = |why| Problem::Pattern { pattern: text.to_owned(), why };
        if text.len() > MAX_PATTERN_BYTES {
            let pattern = text.chars().take(40).chain(['…']).collect();
            return Err(Problem::Pattern { pattern, why: "it has more than 4096 bytes, which is the limit for a path" });
        }
        let mut tokens = Vec::new();
        let mut letters = text.chars().peekable();
        while let Some(c) = letters.next() {
            let token = match c {
                '*' if deep && letters.next_if_eq(&'*').is_some() => {
                    let slash = letters.next_if_eq(&'/').is_some();
                    match letters.peek() {
                        None => Token::DoubleStar,
                        // As in Docker, a leading `**` followed only by literal characters (`**.txt`) matches any path with that
                        // suffix.
                        Some(_) if !slash && tokens.is_empty() && !text[2..].contains(['*', '?', '[', ']', '\\']) => {
                            Token::DoubleStar
                        }
                        Some(_) => {
                            tokens.push(Token::Optional);
                            Token::Directories
                        }
                    }
                }
                '*' => Token::Star,
                '?' => Token::AnyChar,
                '[' => parse_class(&mut letters).map_err(wrong)?,
                '\\' => Token::Literal(letters.next().ok_or_else(|| wrong("a \\ at the end escapes nothing"))?),
                c => Token::Literal(c),
            };
            tokens.push(token);
        }
        Ok(Self(tokens))
    }

    /// Whether the whole path matches.
    pub fn matches(&self, path: &str) -> bool {
        let mut walk = Matcher::new(&self.0);
        path.chars().all(|c| walk.step(c)) && walk.is_complete()
    }

    /// Whether the path or one of its parent directories matches.
    pub fn matches_path_or_parent(&self, path: &str) -> bool {
        let mut walk = Matcher::new(&self.0);
        for c in path.chars() {
            if c == '/' && walk.is_complete() {
                return true;
            }
            if !walk.step(c) {
                return false;
            }
        }
        walk.is_complete()
    }
}

/// A match in progress, tracked as the set of token positions that are still possible (an NFA simulation). The cost is at most
/// the pattern's length times the path's length.
struct Matcher<'a> {
    tokens: &'a [Token],
    current: Vec<usize>,
    next: Vec<usize>,
    /// For each token position, the last round in which it was reached. A round is the processing of one character of the path.
    reached: Vec<usize>,
    round: usize,
}

impl<'a> Matcher<'a> {
    fn new(tokens: &'a [Token]) -> Self {
        let mut walk = Self { tokens, current: Vec::new(), next: Vec::new(), reached: vec![0; tokens.len() + 1], round: 1 };
        walk.add_position(0);
        walk.finish_round();
        walk
    }

    fn add_position(&mut self, place: usize) {
        if self.reached.get(place).is_some_and(|turn| *turn != self.round) {
            self.reached[place] = self.round;
            self.next.push(place);
        }
    }

    /// Makes the token positions reached after a character the current ones. Also adds the position after each token that can
    /// match the empty string.
    fn finish_round(&mut self) {
        let mut index = 0;
        while let Some(place) = self.next.get(index).copied() {
            match self.tokens.get(place) {
                Some(Token::Star | Token::DoubleStar) => self.add_position(place + 1),
                Some(Token::Optional) => {
                    self.add_position(place + 1);
                    self.add_position(place + 2);
                }
                _ => {}
            }
            index += 1;
        }
        std::mem::swap(&mut self.current, &mut self.next);
        self.next.clear();
        self.round += 1;
    }

    /// Consumes one character. Returns `false` when a match is no longer possible.
    fn step(&mut self, c: char) -> bool {
        let (at, tokens) = (std::mem::take(&mut self.current), self.tokens);
        for place in &at {
            let Some(token) = tokens.get(*place).filter(|token| token.accepts(c)) else { continue };
            let stays = matches!(token, Token::Star | Token::DoubleStar | Token::Directories);
            if stays {
                self.add_position(*place);
            }
            if !stays || (*token == Token::Directories && c == '/') {
                self.add_position(*place + 1);
            }
        }
        self.current = at;
        self.finish_round();
        !self.current.is_empty()
    }

    fn is_complete(&self) -> bool {
        self.reached.last().is_some_and(|turn| *turn + 1 == self.round)
    }
}

/// Parses a character class, starting after its `[`.
fn parse_class(letters: &mut std::iter::Peekable<std::str::Chars<'_>>) -> Result<Token, &'static str> {
    const UNCLOSED_MESSAGE: &str = "a [ is not closed";
    let wanted = letters.next_if_eq(&'^').is_none();
    let mut ranges = Vec::new();
    let letter = |letters: &mut std::iter::Peekable<std::str::Chars<'_>>| match letters.next() {
        Some('\\') => letters.next().ok_or(UNCLOSED_MESSAGE),
        Some('-' | ']') => Err("a class begins or ends with - or ]: write \\- or \\]"),
        other => other.ok_or(UNCLOSED_MESSAGE),
    };
    loop {
        if !ranges.is_empty() && letters.next_if_eq(&']').is_some() {
            return Ok(Token::Class(wanted, ranges));
        }
        let low = letter(letters)?;
        let high = if letters.next_if_eq(&'-').is_some() { letter(letters)? } else { low };
        ranges.push((low, high));
    }
}

/// Whether a source pattern of `COPY` or `ADD` matches `path`, as in Go's `filepath.Match`. Both are relative to the root that is
/// copied from. Returns `false` for an invalid pattern.
pub fn matches(pattern: &str, path: &str) -> bool {
    Pattern::parse_flat(pattern).is_ok_and(|pattern| pattern.matches(path))
}

/// Whether `text` contains an unescaped wildcard or character class.
pub fn is_pattern(text: &str) -> bool {
    let mut letters = text.chars();
    while let Some(c) = letters.next() {
        match c {
            '*' | '?' | '[' => return true,
            '\\' => {
                letters.next();
            }
            _ => {}
        }
    }
    false
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn patterns_match_as_in_go() {
        for (pattern, path, expected) in [
            ("*.png", "a.png", true),
            ("*.png", "a/b.png", false),
            ("index.?s", "index.js", true),
            ("index.?s", "index.s", false),
            ("arr[[]0].txt", "arr[0].txt", true),
            ("[a-c]x", "bx", true),
            ("[^a-c]x", "bx", false),
            ("[^a-c]x", "/x", false),
            (r"a\*b", "a*b", true),
            (r"a\*b", "axb", false),
            ("a*/b", "axx/b", true),
            ("*", "", true),
            ("", "", true),
            ("**/b", "a/b", true),
            ("**/b", "x/a/b", false),
            ("a*b*c", "aXbYbZc", true),
            ("[]a]", "]", false),
            (r"[\]a]", "]", true),
            (r"[x\-]", "-", true),
            ("[a", "a", false),
            ("[-x]", "x", false),
            ("a**", "abc", true),
            ("[x-]", "x", false),
            ("a\\", "a", false),
        ] {
            assert_eq!(matches(pattern, path), expected, "{pattern} {path}");
        }
    }

    #[test]
    fn a_double_star_matches_slashes() {
        for (pattern, path, expected) in [
            ("**", "a/b/c", true),
            ("**/*.go", "a.go", true),
            ("**/*.go", "x/y/a.go", true),
            ("a/**", "a/b/c", true),
            ("a/**", "a", false),
            ("a/**/z", "a/z", true),
            ("a/**/z", "a/b/c/z", true),
            ("a/**/z", "a/bz", false),
            ("**/foo", "xfoo", false),
            ("**foo", "xfoo", true),
            ("**.txt", "a/b.txt", true),
            ("**foo*", "xfoo1", false),
            ("a/**b", "a/x/b", true),
            ("a/**b", "a/b", true),
            ("**/a/**/b", "x/a/y/b", true),
        ] {
            assert_eq!(Pattern::parse_recursive(pattern).unwrap().matches(path), expected, "{pattern} {path}");
        }
    }

    #[test]
    fn a_directory_above_matches_too() {
        let above = |pattern: &str, path: &str| Pattern::parse_recursive(pattern).unwrap().matches_path_or_parent(path);
        assert!(above("a", "a/b/c") && above("a/b", "a/b/c") && above("*/b", "a/b/c") && above("**/b", "x/a/b/c"));
        assert!(!above("b", "a/b/c") && !above("a/b/c/d", "a/b/c") && !above("a", "ab/c"));
    }

    #[test]
    fn patterns_are_noticed() {
        assert!(is_pattern("a*") && is_pattern("[x]") && is_pattern("?"));
        assert!(!is_pattern("a/b.c") && !is_pattern(r"a\*"));
    }

    #[test]
    fn matching_time_is_bounded() {
        let path = "a".repeat(10_000);
        assert!(!matches(&"*a".repeat(100), &format!("{path}b")));
    }

    proptest! {
        #[test]
        fn no_pattern_panics(pattern in r"[a-c*?/\[\]\\^-]{0,16}", path in "[a-c/]{0,12}") {
            let _ = (Pattern::parse_flat(&pattern).map(|p| p.matches(&path)), Pattern::parse_recursive(&pattern).map(|p| p.matches(&path)));
        }

        #[test]
        fn plain_paths_match_themselves(path in "[a-c/.]{0,12}", other in "[a-c/.]{0,12}") {
            prop_assert!(matches(&path, &path));
            prop_assert_eq!(matches(&path, &other), path == other);
        }
    }
}
