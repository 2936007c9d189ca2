//! Parses `.dockerignore`, which excludes files from the build context. `--exclude` uses the same syntax.

use crate::{
    error::{Error, Location, Problem},
    paths::{glob::Pattern, path},
};

/// The maximum number of patterns. It is limited because every path is compared with every pattern.
const MAX_PATTERNS: usize = 10_000;

/// A list of ignore patterns. The last pattern that matches a path decides whether the path is ignored.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Ignore {
    rules: Vec<Rule>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct Rule {
    pattern: Pattern,
    /// Whether the pattern starts with `!` and so re-includes the paths that it matches.
    is_negated: bool,
}

impl Ignore {
    /// Parses a `.dockerignore` file. `#` starts a comment line, `!` negates a pattern, and leading and trailing slashes are
    /// ignored.
    pub fn parse(text: &str) -> Result<Self, Error> {
        let text = model::primitives::text::normalise(text);
        let mut ignore = Self::default();
        for (line, number) in text.lines().zip(1..) {
            if line.starts_with('#') || line.trim().is_empty() {
                continue;
            }
            let rule = parse_rule(line.trim()).map_err(|problem| Location::Ignore(number).error(problem))?;
            ignore.rules.push(rule);
            if ignore.rules.len() > MAX_PATTERNS {
                return Err(Location::Ignore(number).error(Problem::TooManyPatterns { max: MAX_PATTERNS }));
            }
        }
        Ok(ignore)
    }

    /// Parses the patterns of `--exclude`, each like one line of `.dockerignore`.
    pub fn from_patterns(patterns: &[String]) -> Result<Self, Problem> {
        patterns.iter().map(|pattern| parse_rule(pattern.trim())).collect::<Result<_, _>>().map(|rules| Self { rules })
    }

    /// Whether `path`, relative to the context's root, is ignored because it or a parent directory matches. The root is never
    /// ignored.
    pub fn ignores(&self, path: &str) -> bool {
        let path = path::clean(path.trim_start_matches('/'));
        if path == "." {
            return false;
        }
        let mut ignored = false;
        for rule in &self.rules {
            // Skip rules that could not change the current result.
            if rule.is_negated == ignored && rule.pattern.matches_path_or_parent(&path) {
                ignored = !rule.is_negated;
            }
        }
        ignored
    }

    /// Whether everything below `directory` is certain to be ignored, so that a directory walk can skip it.
    pub fn prunes(&self, directory: &str) -> bool {
        !self.rules.iter().any(|rule| rule.is_negated) && self.ignores(directory)
    }
}

fn parse_rule(line: &str) -> Result<Rule, Problem> {
    let (is_negated, pattern) = line.strip_prefix('!').map_or((false, line), |rest| (true, rest.trim()));
    if pattern.is_empty() {
        return Err(Problem::Pattern { pattern: line.to_owned(), why: "nothing follows the !" });
    }
    let cleaned = path::clean(pattern);
    let relative = cleaned.strip_prefix('/').filter(|rest| !rest.is_empty()).unwrap_or(&cleaned);
    Ok(Rule { pattern: Pattern::parse_recursive(relative)?, is_negated })
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn ignored_paths(text: &str, paths: &[&str]) -> String {
        let ignore = Ignore::parse(text).unwrap();
        paths.iter().copied().filter(|path| ignore.ignores(path)).collect::<Vec<_>>().join(" ")
    }

    #[test]
    fn the_last_match_wins() {
        let paths = ["README.md", "README-secret.md", "a.md", "docs/b.md", "x/y/node_modules/z", "node_modules/z", "src/main.rs"];
        assert_eq!(ignored_paths("*.md\n!README.md", &paths), "README-secret.md a.md");
        assert_eq!(ignored_paths("*.md\n!README*.md\nREADME-secret.md", &paths), "README-secret.md a.md");
        assert_eq!(ignored_paths("*.md\nREADME-secret.md\n!README*.md", &paths), "a.md");
        assert_eq!(ignored_paths("**/*.md", &paths), "README.md README-secret.md a.md docs/b.md");
        assert_eq!(ignored_paths("**/node_modules", &paths), "x/y/node_modules/z node_modules/z");
        assert_eq!(ignored_paths("*/*.md", &paths), "docs/b.md");
        assert_eq!(ignored_paths("*\n!src", &["a", "b/c", "src", "src/main.rs"]), "a b/c");
    }

    #[test]
    fn spellings() {
        for text in ["docs", "/docs", "docs/", "/docs/", "./docs", "  docs  ", "x/../docs", "\u{feff}docs", "# c\n\ndocs\r\n"] {
            assert_eq!(ignored_paths(text, &["docs", "docs/a", "a/docs", "docsx"]), "docs docs/a", "{text:?}");
        }
        assert_eq!(ignored_paths(" #x\n!  y", &["#x", "y"]), "#x");
        assert_eq!(ignored_paths("**", &[".", "", "a", "a/b"]), "a a/b");
        assert_eq!(ignored_paths("/\n.\n../a", &["a", "b"]), "");
    }

    #[test]
    fn whole_directories() {
        let ignore = Ignore::parse("a\nb/*").unwrap();
        assert!(ignore.prunes("a") && ignore.prunes("a/x") && !ignore.prunes("b"));
        let ignore = Ignore::parse("a\n!a/keep").unwrap();
        assert!(ignore.ignores("a") && !ignore.ignores("a/keep") && !ignore.prunes("a"));
    }

    #[test]
    fn invalid_patterns_are_rejected() {
        let says = |text: &str| Ignore::parse(text).unwrap_err().to_string();
        assert_eq!(says("a\n!"), ".dockerignore line 2: ! is not a valid pattern: nothing follows the !");
        assert_eq!(says("[a"), ".dockerignore line 1: [a is not a valid pattern: a [ is not closed");
        assert_eq!(says("[\u{1b}[2J"), ".dockerignore line 1: [\\u{1b}[2J is not a valid pattern: a [ is not closed");
        assert_eq!(says(&"a\n".repeat(10_001)), ".dockerignore line 10001: there are more than 10000 patterns");
    }

    proptest! {
        #[test]
        fn what_is_below_an_ignored_directory_is_ignored(pattern in "[a-c*?/]{1,6}", path in "[a-c]{1,2}(/[a-c]{1,2}){0,3}") {
            if let Ok(ignore) = Ignore::parse(&pattern) && ignore.ignores(&path) {
                let below = format!("{path}/x");
                prop_assert!(ignore.ignores(&below));
            }
        }

        #[test]
        fn no_text_panics(text in "[a-c*?/!#\\\\\\[\n .]{0,40}", path in "[a-c/.]{0,12}") {
            let _ = Ignore::parse(&text).map(|ignore| (ignore.ignores(&path), ignore.prunes(&path)));
        }
    }
}
