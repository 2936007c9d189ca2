//! Parses a source file and determines which parts of it are tests.

use super::Finding;
use syn::{Attribute, Item, Meta, spanned::Spanned as _};

/// A successfully parsed source file.
pub struct Source {
    pub text: String,
    /// The file's syntax tree, whose spans include line numbers.
    pub syntax: syn::File,
    /// Whether the whole file is test code, either because of its path or because only test modules declare it.
    pub test: bool,
}

impl Source {
    /// Parses a file. A syntax error is returned as a finding.
    pub fn parse(path: &str, text: String) -> Result<Self, Finding> {
        match syn::parse_file(&text) {
            Ok(syntax) => Ok(Self { text, syntax, test: is_test_path(path) }),
            Err(e) => Err(Finding::new(path, e.span().start().line, "syntax", format!("cannot be parsed: {e}"))),
        }
    }

    /// Returns the number of lines before the file's inline test module, or all lines if it has none.
    pub fn lines(&self) -> usize {
        let tests = self.syntax.items.iter().find_map(|item| match item {
            Item::Mod(module) if module.content.is_some() && is_for_tests(&module.attrs) => Some(module.span().start().line),
            _ => None,
        });
        tests.map_or_else(|| self.text.lines().count(), |line| line - 1)
    }
}

/// Returns whether a path is test code: anything outside `src`, and `tests` or `tests.rs` inside it.
fn is_test_path(path: &str) -> bool {
    let mut parts = path.split('/').skip_while(|part| *part != "src").peekable();
    parts.peek().is_none() || parts.any(|part| part == "tests" || part == "tests.rs" || part.ends_with("_tests.rs"))
}

/// Returns whether an item with these attributes is compiled only for tests.
pub fn is_for_tests(attributes: &[Attribute]) -> bool {
    attributes.iter().any(|attribute| match &attribute.meta {
        Meta::List(list) if list.path.is_ident("cfg") => {
            let condition: String = list.tokens.to_string().split_whitespace().collect();
            condition == "test" || condition.starts_with("all(test,")
        }
        // Matches `#[test]` and attributes such as `#[tokio::test]`.
        other => other.path().segments.last().is_some_and(|segment| segment.ident == "test"),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tests_do_not_count() {
        let text = "//! M.\n\nfn a() {}\n\n#[cfg(test)]\nmod tests {\n    fn b() {}\n}\n";
        assert_eq!(Source::parse("crates/a/src/lib.rs", text.to_owned()).unwrap().lines(), 4);
        let outside = "//! M.\n\nfn a() {}\n\n#[cfg(test)]\nmod tests;\n";
        assert_eq!(Source::parse("crates/a/src/lib.rs", outside.to_owned()).unwrap().lines(), 6);
    }

    #[test]
    fn tests_are_recognised_by_their_path() {
        for path in [
            "crates/a/tests/b.rs",
            "crates/a/src/b/tests.rs",
            "crates/a/src/b_tests.rs",
            "crates/a/src/tests/b.rs",
            "crates/a/benches/b.rs",
        ] {
            assert!(is_test_path(path), "{path}");
        }
        for path in ["crates/a/src/lib.rs", "crates/tests/src/lib.rs", "crates/a/src/contests.rs", "xtask/src/main.rs"] {
            assert!(!is_test_path(path), "{path}");
        }
    }

    #[test]
    fn tests_are_recognised_by_their_attributes() {
        let is = |text: &str| is_for_tests(&syn::parse_str::<syn::ItemFn>(&format!("{text} fn f() {{}}")).unwrap().attrs);
        for text in ["#[test]", "#[tokio::test]", "#[cfg(test)]", "#[cfg(all(test, unix))]", "#[must_use] #[test]"] {
            assert!(is(text), "{text}");
        }
        for text in ["", "#[cfg(unix)]", "#[cfg(any(test, unix))]", "#[cfg(not(test))]", "#[testing]"] {
            assert!(!is(text), "{text}");
        }
    }
}
