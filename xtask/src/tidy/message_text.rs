//! Finds code that matches on the text of one of Roost's own messages, instead of reading a code or a type.
//!
//! A pattern is a string that code searches for, compares with, or has in the arm of a `match`: a literal, a format string, or a
//! constant of the same file. A pattern is refused if it is a phrase that Roost writes somewhere. In a field named `message`, every
//! pattern is refused, and so is a constant of another file. The words of other programs are therefore allowed, unless Roost
//! happens to write them too. [`LIST`] has those cases.

use super::{Finding, workspace::Workspace};
use proc_macro2::{Delimiter, TokenStream, TokenTree};
use std::collections::{BTreeMap, BTreeSet};

/// The file that lists the allowed patterns. A line is `path "pattern" # reason`.
pub const LIST: &str = "xtask/message-patterns.txt";
/// The one module that reads the sentences of older releases.
const LEGACY: &str = "crates/core/model/src/legacy_messages.rs";
/// The methods of `str` whose first argument is a pattern.
const SEARCHES: &str = "contains starts_with ends_with strip_prefix strip_suffix split_once rsplit_once split rsplit find rfind \
    matches replace replacen trim_start_matches trim_end_matches";
const RULE: &str = "message-text";

/// Reports the refused patterns that `list` does not allow, and the entries of `list` whose pattern is gone.
pub fn check(workspace: &Workspace, list: &str) -> Vec<Finding> {
    let is_product = |path: &str| path.starts_with("crates/") && !path.starts_with("crates/testing/") && path != LEGACY;
    let sources = workspace.sources.iter().filter(|(path, source)| !source.test && is_product(path));
    judge(&sources.map(|(path, source)| (path.as_str(), Scan::of(&source.text))).collect(), list)
}

fn judge(files: &BTreeMap<&str, Scan>, list: &str) -> Vec<Finding> {
    let (mut findings, mut allowed) = (Vec::new(), BTreeSet::new());
    let has_pattern =
        |path: &str, text: &str| files.get(path).is_some_and(|scan| scan.patterns.iter().any(|one| one.literal.text == text));
    for (index, line) in list.lines().enumerate().filter(|(_, line)| !line.is_empty() && !line.starts_with('#')) {
        match parse_entry(line) {
            Some((path, text)) if has_pattern(path, text) => {
                allowed.insert((path, text));
            }
            Some(_) => findings.push(Finding::new(LIST, index + 1, RULE, "the file no longer has this pattern: remove the line")),
            None => findings.push(Finding::new(LIST, index + 1, RULE, "a line needs a path, a quoted pattern, # and a reason")),
        }
    }
    let written = Vec::from_iter(files.iter().flat_map(|(path, scan)| scan.written().map(move |text| (*path, text))));
    for (path, scan) in files {
        for pattern in scan.patterns.iter().filter(|pattern| !allowed.contains(&(*path, pattern.literal.text.as_str()))) {
            let text = &pattern.literal.text;
            let whose = match find_writer(&written, text) {
                Some(writer) => format!("which {writer} writes"),
                None if pattern.is_in_message => "in a message".to_owned(),
                None => continue,
            };
            let message = format!(
                "this matches on \"{text}\", {whose}: read a code or a type instead, read an older release's sentence in \
                 {LEGACY}, or list another program's text in {LIST}"
            );
            findings.push(Finding::new(path, pattern.literal.line, format!("{RULE}/{text}"), message));
        }
    }
    findings
}

fn parse_entry(line: &str) -> Option<(&str, &str)> {
    let (path, rest) = line.split_once(" \"")?;
    rest.rsplit_once("\" # ").map(|(text, _)| (path, text))
}

/// Returns a file that writes a pattern, if the pattern is a phrase: several words, or a heading such as `warning: `. A title
/// such as `Last Seen` is not a phrase, and a file that puts the pattern in quotation marks only quotes it.
fn find_writer<'a>(written: &[(&'a str, &str)], pattern: &str) -> Option<&'a str> {
    let words = pattern.split(' ').filter(|word| word.contains(char::is_alphabetic) && !word.starts_with('{')).count();
    let is_title = pattern.split(' ').all(|word| word.starts_with(char::is_uppercase));
    if is_title || !pattern.contains(char::is_lowercase) || (words < 2 && !pattern.ends_with(": ")) {
        return None;
    }
    let starts_word = |before: &str| !before.ends_with(char::is_alphabetic) || !pattern.starts_with(char::is_alphabetic);
    let is_start = |before: &str| starts_word(before) && !before.ends_with('"');
    let has_pattern = |text: &str| text.contains(pattern) && text.match_indices(pattern).any(|(at, _)| is_start(&text[..at]));
    written.iter().find(|(_, text)| has_pattern(text)).map(|(path, _)| *path)
}

/// A string literal.
#[derive(Clone, PartialEq, Eq)]
struct Literal {
    /// The source text between the quotes.
    text: String,
    line: usize,
    column: usize,
}

/// A token outside tests and doc comments. The rule reads tokens, because `syn` does not parse the arguments of macros.
enum Token {
    Word(String),
    Mark(char),
    Text(Literal),
    Group(Vec<Token>),
    Other,
}

fn read_tokens(stream: TokenStream) -> Vec<Token> {
    let (mut tokens, mut is_test) = (Vec::<Token>::new(), false);
    for tree in stream {
        if is_test {
            is_test = !ends_item(&tree);
            continue;
        }
        let is_attribute = matches!(tokens[..], [.., Token::Mark('#')] | [.., Token::Mark('#'), Token::Mark('!')]);
        tokens.push(match tree {
            TokenTree::Group(group) if is_attribute && compact(&group).starts_with("doc=") => Token::Other,
            TokenTree::Group(group) if is_attribute && compact(&group) == "cfg(test)" => {
                is_test = true;
                Token::Other
            }
            TokenTree::Group(group) => Token::Group(read_tokens(group.stream())),
            TokenTree::Ident(word) => Token::Word(word.to_string()),
            TokenTree::Punct(mark) => Token::Mark(mark.as_char()),
            TokenTree::Literal(literal) => read_string(&literal).map_or(Token::Other, Token::Text),
        });
    }
    tokens
}

fn ends_item(tree: &TokenTree) -> bool {
    match tree {
        TokenTree::Group(group) => group.delimiter() == Delimiter::Brace,
        TokenTree::Punct(mark) => mark.as_char() == ';',
        _ => false,
    }
}

fn compact(group: &proc_macro2::Group) -> String {
    group.stream().to_string().split_whitespace().collect()
}

fn read_string(literal: &proc_macro2::Literal) -> Option<Literal> {
    let (source, start) = (literal.to_string(), literal.span().start());
    let text = source.split_once('"')?.1.rsplit_once('"')?.0;
    Some(Literal { text: text.to_owned(), line: start.line, column: start.column })
}

fn literals(tokens: &[Token]) -> Vec<Literal> {
    let mut found = Vec::new();
    for token in tokens {
        match token {
            Token::Text(literal) => found.push(literal.clone()),
            Token::Group(inner) => found.extend(literals(inner)),
            _ => {}
        }
    }
    found
}

fn is_search(method: &str) -> bool {
    SEARCHES.split_whitespace().any(|known| known == method)
}

/// Whether a closure searches for a variable, as `|start| text.starts_with(start)` does.
fn searches_for_variable(closure: &[Token]) -> bool {
    closure.windows(2).any(|pair| match pair {
        [Token::Word(method), Token::Group(arguments)] if is_search(method) => {
            matches!(arguments[..], [Token::Word(_)] | [Token::Mark('*'), Token::Word(_)])
        }
        [_, Token::Group(inner)] => searches_for_variable(inner),
        _ => false,
    })
}

/// Returns the strings of the pattern with which `tokens` start, if it is in the arm of a `match` or in `matches!`.
fn arm_patterns(tokens: &[Token]) -> Vec<Literal> {
    use Token::{Group, Mark, Text, Word};
    match tokens {
        [Text(literal), Mark('='), Mark('>'), ..] | [Text(literal), Mark('|'), Text(_), ..] => vec![literal.clone()],
        [Text(literal), Word(keyword), ..] if keyword == "if" => vec![literal.clone()],
        [Word(variant), Group(inner), Mark('='), Mark('>'), ..] if variant.starts_with(char::is_uppercase) => literals(inner),
        [Word(name), Mark('!'), Group(inner), ..] if name == "matches" => {
            inner.split(|token| matches!(token, Mark(','))).skip(1).flat_map(literals).collect()
        }
        _ => Vec::new(),
    }
}

struct Pattern {
    literal: Literal,
    /// Whether it is searched in a field named `message`.
    is_in_message: bool,
}

/// The strings of one file.
#[derive(Default)]
struct Scan {
    literals: Vec<Literal>,
    patterns: Vec<Pattern>,
    constants: BTreeMap<String, Vec<Literal>>,
    /// The names that are used as patterns, each with whether it is searched in a message.
    searched_names: Vec<(String, bool)>,
}

impl Scan {
    fn of(source: &str) -> Self {
        let tokens = read_tokens(source.parse().unwrap_or_default());
        let mut scan = Self { literals: literals(&tokens), ..Self::default() };
        scan.walk(&tokens);
        for (name, is_in_message) in std::mem::take(&mut scan.searched_names) {
            let is_foreign = is_in_message && !name.contains(char::is_lowercase);
            let line = || source.lines().position(|line| line.contains(name.as_str())).map_or(1, |index| index + 1);
            let foreign = is_foreign.then(|| vec![Literal { text: name.clone(), line: line(), column: 0 }]);
            for literal in scan.constants.get(&name).cloned().or(foreign).unwrap_or_default() {
                scan.add_pattern(literal, is_in_message);
            }
        }
        scan
    }

    /// Returns the strings that are not patterns.
    fn written(&self) -> impl Iterator<Item = &str> {
        let is_written = |literal: &&Literal| self.patterns.iter().all(|pattern| pattern.literal != **literal);
        self.literals.iter().filter(is_written).map(|literal| literal.text.as_str())
    }

    fn add_pattern(&mut self, literal: Literal, is_in_message: bool) {
        if !self.patterns.iter().any(|known| known.literal == literal && (known.is_in_message || !is_in_message)) {
            self.patterns.push(Pattern { literal, is_in_message });
        }
    }

    fn walk(&mut self, tokens: &[Token]) {
        use Token::{Group, Mark, Text, Word};
        for at in 0..tokens.len() {
            let (before, rest) = tokens.split_at(at);
            let is_in_message = matches!(before, [.., Mark('.'), Word(field)] if field == "message");
            arm_patterns(rest).into_iter().for_each(|literal| self.add_pattern(literal, false));
            match rest {
                [Group(inner), ..] => self.walk(inner),
                [Mark('=' | '!'), Mark('='), Text(literal), ..] => self.add_pattern(literal.clone(), is_in_message),
                [Mark('=' | '!'), Mark('='), Word(name), ..] => self.searched_names.push((name.clone(), is_in_message)),
                [Mark('.'), Word(method), Group(arguments), ..] if is_search(method) => self.add_search(arguments, is_in_message),
                [Word(keyword), Word(name), Mark(':'), item @ ..] if keyword == "const" || keyword == "static" => {
                    let item = item.split(|token| matches!(token, Mark(';'))).next().unwrap_or_default();
                    self.constants.insert(name.clone(), literals(item));
                }
                // A list of patterns, as in `STARTS.iter().any(|start| text.starts_with(start))`.
                [Word(name), Mark('.'), Word(method), Group(_), Mark('.'), Word(_), Group(closure), ..]
                    if (method == "iter" || method == "into_iter") && searches_for_variable(closure) =>
                {
                    self.searched_names.push((name.clone(), false));
                }
                _ => {}
            }
        }
    }

    fn add_search(&mut self, arguments: &[Token], is_in_message: bool) {
        use Token::{Group, Mark, Text, Word};
        match arguments.split(|token| matches!(token, Mark(','))).next().unwrap_or_default() {
            [Text(literal), ..] => self.add_pattern(literal.clone(), is_in_message),
            [Word(name)] | [.., Mark(':'), Word(name)] => self.searched_names.push((name.clone(), is_in_message)),
            [Mark('&'), Word(name), Mark('!'), Group(inner)] if name == "format" => self.add_search(inner, is_in_message),
            _ => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const WRITER: &str = r#"
        //! The store says: database space exceeded.
        /// Not to be confused with: no such device.
        fn full() -> String { format!("the disk is nearly full: {free} is left") }
        fn warn() -> String { format!("warning: {text}") }
        fn table() -> [&str; 2] { ["Last Seen", "the line \"dump complete\" is missing"] }
        #[cfg(test)] mod tests { const OUTPUT: &str = "no such device"; }"#;

    fn findings(reader: &str, list: &str) -> Vec<String> {
        let files = BTreeMap::from([("reader.rs", Scan::of(reader)), ("writer.rs", Scan::of(WRITER))]);
        judge(&files, list).iter().map(|finding| format!("{} {}", finding.path, finding.rule)).collect()
    }

    #[test]
    fn a_match_on_a_phrase_that_roost_writes_is_found() {
        for reader in [
            r#"fn f() { text.contains("nearly full") }"#,
            r#"fn f() { ensure!(text != "nearly full") }"#,
            r#"fn f() { match text { "a" | "nearly full" => 1, _ => 2 } }"#,
            r#"fn f() { match text { "nearly full" | "a" => 1, _ => 2 } }"#,
            r#"fn f() { match text { "nearly full" if is_late => 1, _ => 2 } }"#,
            r#"fn f() { match text { Some("nearly full") => 1, _ => 2 } }"#,
            r#"fn f() { matches!(text, "nearly full" | "a") }"#,
            r#"fn f() { text.contains(&format!("nearly full")) }"#,
            r#"fn f() { text == FULL || text.ends_with(Self::FULL) } const FULL: &str = "nearly full";"#,
            r#"fn f() { text.strip_suffix(FULL) } const FULL: &str = "nearly full";"#,
            r#"const ALL: [&str; 2] = ["a", "nearly full"]; fn f() { ALL.iter().any(|end| text.ends_with(*end)) }"#,
        ] {
            assert_eq!(findings(reader, ""), ["reader.rs message-text/nearly full"], "{reader}");
        }
        assert_eq!(findings(r#"fn f() { line.starts_with("warning: ") }"#, ""), ["reader.rs message-text/warning: "]);
        assert_eq!(findings(r#"fn f() { error.message.contains("--flag") }"#, ""), ["reader.rs message-text/--flag"]);
        assert_eq!(findings(r#"fn f() { error.message == "gone" }"#, ""), ["reader.rs message-text/gone"]);
        assert_eq!(findings("fn f() { error.message.contains(disk::FULL) }", ""), ["reader.rs message-text/FULL"]);
    }

    #[test]
    fn other_programs_words_and_tests_are_allowed() {
        for reader in [
            r#"fn f() { message.contains("database space exceeded") || other.contains("database space exceeded") }"#,
            r#"fn f() { stderr.contains("no such device") }"#,
            r#"fn f() { match text { "Last Seen" | "dump complete" => "nearly full", _ => line.message.contains(query) } }"#,
            r#"fn f() { path.starts_with("disk") || text.contains("early full") || text.contains('"') }"#,
            r#"#[cfg(test)] mod tests { fn f() { error.message.contains("nearly full") } }"#,
        ] {
            assert_eq!(findings(reader, ""), Vec::<String>::new(), "{reader}");
        }
    }

    #[test]
    fn an_entry_allows_one_pattern_of_one_file_while_it_exists() {
        let (reader, stale) = (r#"fn f() { text.contains("nearly full") }"#, format!("{LIST} {RULE}"));
        let list = "# A comment.\n\nreader.rs \"nearly full\" # the output of df\n";
        assert_eq!(findings(reader, list), Vec::<String>::new());
        assert_eq!(findings("fn f() {}", list), [stale.as_str()]);
        for list in ["writer.rs \"nearly full\" # another file", "reader.rs \"nearly full\""] {
            assert_eq!(findings(reader, list), [stale.as_str(), "reader.rs message-text/nearly full"]);
        }
    }
}
