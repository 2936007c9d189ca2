//! Shell patterns in `${x#…}`, `${x%…}` and `${x/…/…}`: `*` matches any text, `?` matches one character, and `\` escapes them.

use super::ExpandError;

/// The maximum cost of one match, measured as the pattern's length times the value's length.
const MAX_MATCH_STEPS: usize = 1 << 24;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Token {
    Literal(char),
    AnyChar,
    AnyText,
}

impl Token {
    /// Whether this token can consume `c`. As in Docker, wildcards do not match a newline.
    const fn accepts(self, c: char) -> bool {
        match self {
            Self::Literal(own) => own == c,
            Self::AnyChar | Self::AnyText => c != '\n',
        }
    }
}

#[derive(Debug, PartialEq, Eq)]
pub(super) struct Pattern(Vec<Token>);

impl Pattern {
    /// Parses a pattern. For an invalid escape sequence, the error is the escaped character.
    pub fn parse(text: &str) -> Result<Self, String> {
        let mut tokens = Vec::new();
        let mut letters = text.chars();
        while let Some(c) = letters.next() {
            tokens.push(match c {
                '*' => Token::AnyText,
                '?' => Token::AnyChar,
                '\\' => match letters.next() {
                    Some(c @ ('*' | '?' | '\\' | '}' | '/')) => Token::Literal(c),
                    other => return Err(other.map(String::from).unwrap_or_default()),
                },
                c => Token::Literal(c),
            });
        }
        Ok(Self(tokens))
    }

    /// Removes the shortest or longest prefix of `value` that matches this pattern.
    pub fn without_prefix(&self, value: &str, longest: bool) -> Result<String, ExpandError> {
        let letters: Vec<char> = value.chars().collect();
        let end = self.match_ends(&letters, longest)?.first().copied().flatten();
        Ok(letters.into_iter().skip(end.unwrap_or_default()).collect())
    }

    /// Removes the shortest or longest suffix of `value` that matches this pattern.
    pub fn without_suffix(&self, value: &str, longest: bool) -> Result<String, ExpandError> {
        let backwards = Self(self.0.iter().rev().copied().collect());
        let turned: String = value.chars().rev().collect();
        Ok(backwards.without_prefix(&turned, longest)?.chars().rev().collect())
    }

    /// Replaces the first match in `value`, or every match if `all` is set.
    pub fn replace(&self, value: &str, replacement: &str, all: bool) -> Result<String, ExpandError> {
        let letters: Vec<char> = value.chars().collect();
        let ends = self.match_ends(&letters, true)?;
        let (mut result, mut at, mut last_end) = (String::new(), 0, None);
        while let Some(end) = ends.get(at) {
            // Ignore an empty match directly after another match.
            let matched = end.filter(|end| *end > at || last_end != Some(at));
            if let Some(end) = matched {
                result.push_str(replacement);
                if result.len() > super::MAX_EXPANDED_BYTES {
                    return Err(ExpandError::TooLong { max: super::MAX_EXPANDED_BYTES });
                }
                if !all {
                    result.extend(letters.get(end..).unwrap_or_default());
                    return Ok(result);
                }
                last_end = Some(end);
                if end > at {
                    at = end;
                    continue;
                }
            }
            result.extend(letters.get(at));
            at += 1;
        }
        Ok(result)
    }

    /// Returns, for each start position from 0 to `letters.len()`, the end of the shortest or longest match that starts there.
    fn match_ends(&self, letters: &[char], longest: bool) -> Result<Vec<Option<usize>>, ExpandError> {
        let tokens = &self.0;
        if (tokens.len() + 1).saturating_mul(letters.len() + 1) > MAX_MATCH_STEPS {
            return Err(ExpandError::MatchTooExpensive { pattern: tokens.len(), value: letters.len() });
        }
        let better = |one: Option<usize>, other: Option<usize>| match (one, other) {
            (Some(one), Some(other)) => Some(if longest { one.max(other) } else { one.min(other) }),
            (one, other) => one.or(other),
        };
        let mut ends = vec![None; letters.len() + 1];
        // `next[j]` is the end of the match of `tokens[j..]` that starts one position to the right of the current one.
        let mut next: Vec<Option<usize>> = vec![None; tokens.len() + 1];
        for at in (0..=letters.len()).rev() {
            let letter = letters.get(at).copied();
            let mut here: Vec<Option<usize>> = vec![None; tokens.len() + 1];
            here[tokens.len()] = Some(at);
            for (j, token) in tokens.iter().enumerate().rev() {
                let taken = letter.is_some_and(|c| token.accepts(c));
                here[j] = match token {
                    Token::AnyText => better(here[j + 1], next[j].filter(|_| taken)),
                    _ => next[j + 1].filter(|_| taken),
                };
            }
            ends[at] = here.first().copied().flatten();
            next = here;
        }
        Ok(ends)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn pattern(text: &str) -> Pattern {
        Pattern::parse(text).unwrap()
    }

    #[test]
    fn shortest_and_longest() {
        let path = "/a/b/c.tar.gz";
        assert_eq!(pattern("*/").without_prefix(path, false).unwrap(), "a/b/c.tar.gz");
        assert_eq!(pattern("*/").without_prefix(path, true).unwrap(), "c.tar.gz");
        assert_eq!(pattern(".*").without_suffix(path, false).unwrap(), "/a/b/c.tar");
        assert_eq!(pattern(".*").without_suffix(path, true).unwrap(), "/a/b/c");
        assert_eq!(pattern("x*").without_prefix(path, true).unwrap(), path);
        assert_eq!(pattern("").without_suffix(path, true).unwrap(), path);
        assert_eq!(pattern("\\*?").without_prefix("*ab", true).unwrap(), "b");
        assert_eq!(pattern("*").without_prefix("a\nb", true).unwrap(), "\nb");
    }

    #[test]
    fn replacing() {
        let replaced = |p: &str, value: &str, all| pattern(p).replace(value, "-", all).unwrap();
        assert_eq!(replaced("a?", "abacad", false), "-acad");
        assert_eq!(replaced("a?", "abacad", true), "---");
        assert_eq!(replaced("b*", "abacad", true), "a-");
        assert_eq!(replaced("", "ab", false), "-ab");
        assert_eq!(replaced("", "ab", true), "-a-b-");
        assert_eq!(replaced("*", "ab", true), "-");
        assert_eq!(replaced("x", "ab", true), "ab");
        assert_eq!(replaced("", "", true), "-");
    }

    #[test]
    fn matching_time_is_bounded() {
        let value = "a".repeat(100_000);
        assert!(pattern(&"a*".repeat(50)).replace(&value, "", true).is_ok());
        assert!(pattern(&"*a".repeat(500)).replace(&value, "", true).is_err());
    }
}
