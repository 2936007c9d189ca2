//! Tests that every `roost …` command suggested in messages, help texts, the README and `docs` is accepted by the parser.

use clap::error::ErrorKind;
use proc_macro2::{Delimiter, TokenStream, TokenTree};
use std::{
    fs,
    path::{Path, PathBuf},
};

/// The value substituted for placeholders in a suggested command. It is valid as a name, a number and a path component.
const PLACEHOLDER_VALUE: &str = "7";
/// The strings that end a command embedded in prose, unless they are inside quotes.
const TERMINATORS: &[&str] = &[", ", "; ", " or ", " and ", " is ", " && ", " | ", " > ", "  ", ")", "`", "\n", "\\n", "…"];

/// Words after `roost ` that do not start a user command: the names of processes and certificates, and ordinary words.
const NON_COMMAND_WORDS: &[&str] =
    &["shim", "daemon", "manager", "agent", "store", "is", "running", "at", "authority", "docker", "sandbox:", "{}"];

/// Extracts the commands from a text. Each starts at `roost ` and ends at the first terminator outside quotes.
fn extract_commands(text: &str) -> Vec<String> {
    let begins = text.match_indices("roost ").map(|(at, _)| at);
    let whole = begins.filter(|at| !text[..*at].ends_with(|c: char| c.is_alphanumeric() || "/-.@_\"".contains(c)));
    let lines = whole.map(|at| leading_command(&text[at..]));
    lines.filter(|line| line.split(' ').nth(1).is_some_and(|word| !NON_COMMAND_WORDS.contains(&word))).collect()
}

fn leading_command(text: &str) -> String {
    // Treat a command substitution, `$(…)`, as one word.
    let text = match text.split_once("$(") {
        Some((head, tail)) => format!("{head}{PLACEHOLDER_VALUE}{}", tail.split_once(')').map_or("", |(_, rest)| rest)),
        None => text.to_owned(),
    };
    let end =
        TERMINATORS.iter().filter_map(|end| text.match_indices(end).map(|(at, _)| at).find(|at| !is_in_quotes(&text, *at))).min();
    let line = text[..end.unwrap_or(text.len())].trim_end_matches([':', ',']);
    // A final dot after a space is the current directory. Any other final dot is a full stop.
    if line.ends_with(" .") { line.to_owned() } else { line.trim_end_matches('.').trim_end().to_owned() }
}

fn is_in_quotes(text: &str, at: usize) -> bool {
    text[..at].matches('"').count() % 2 == 1
}

/// Splits a command into words, and replaces placeholders such as `{name}` and `<image>` with a sample value.
fn split_words(line: &str) -> Vec<String> {
    let mut words = Vec::new();
    for (number, part) in line.split('"').enumerate() {
        if number % 2 == 1 { words.push(part.to_owned()) } else { words.extend(part.split_whitespace().map(str::to_owned)) }
    }
    words.iter().map(|word| fill_placeholders(word)).collect()
}

fn fill_placeholders(word: &str) -> String {
    let mut out = String::new();
    let mut depth = 0_u32;
    for c in word.chars() {
        match c {
            '{' | '<' => {
                out.extend((depth == 0).then_some(PLACEHOLDER_VALUE));
                depth += 1;
            }
            '}' | '>' => depth = depth.saturating_sub(1),
            _ if depth == 0 => out.push(c),
            _ => {}
        }
    }
    out
}

thread_local! {
    /// The parser is cached, because building all command definitions takes far longer than parsing a line.
    static PARSER: std::cell::RefCell<clap::Command> = crate::definition().into();
}

/// Returns the parser's error for a command line, or `None` if it is valid. A command may be mentioned without any of its
/// required arguments, as in "see roost logs".
fn parse_error(line: &str) -> Option<String> {
    let words = split_words(line);
    if words.get(1..).and_then(crate::parser::help::requested_topic).is_some() {
        return None;
    }
    let args = crate::docker::normalise_args(crate::parser::flat_commands::rewrite(words.iter().map(Into::into).collect()));
    let bare = {
        let mut names = args.iter().skip(1).map(|word| word.to_string_lossy());
        PARSER.with_borrow(|all| names.try_fold(all, |command, word| command.find_subcommand(word.as_ref())).is_some())
    };
    let error = PARSER.with_borrow_mut(|all| all.try_get_matches_from_mut(args)).err()?;
    match error.kind() {
        ErrorKind::DisplayHelp | ErrorKind::DisplayVersion => None,
        ErrorKind::MissingRequiredArgument if bare => None,
        _ => Some(format!("{line:?} is not a valid command: {}", error.to_string().lines().next().unwrap_or_default())),
    }
}

/// Returns the content of a string literal, without its quotes.
fn literal_text(literal: &str) -> String {
    let inner = literal.split_once('"').map_or("", |(_, rest)| rest).trim_end_matches('#');
    inner.strip_suffix('"').unwrap_or(inner).replace("\\\"", "\"")
}

/// Collects the literals in Rust source code, skipping doc comments and test code.
fn collect_literals(tokens: TokenStream, found: &mut Vec<String>) {
    let (mut before, mut skips) = (String::new(), false);
    for token in tokens {
        match &token {
            // Skip attributes, which include doc comments. After `#[cfg(test)]`, also skip the next item.
            TokenTree::Group(group) if group.delimiter() == Delimiter::Bracket && before.starts_with('#') => {
                skips |= group.stream().to_string().replace(' ', "") == "cfg(test)";
            }
            TokenTree::Group(group) if group.delimiter() == Delimiter::Brace && skips => skips = false,
            TokenTree::Group(group) => collect_literals(group.stream(), found),
            TokenTree::Literal(literal) => found.push(literal_text(&literal.to_string())),
            TokenTree::Punct(punct) if punct.as_char() == ';' => skips = false,
            TokenTree::Punct(_) | TokenTree::Ident(_) => {}
        }
        // Track the preceding punctuation, to recognise `#[…]` and `#![…]`.
        match &token {
            TokenTree::Punct(punct) if punct.as_char() == '!' && before == "#" => before.push('!'),
            TokenTree::Punct(punct) => before = punct.as_char().to_string(),
            _ => before.clear(),
        }
    }
}

fn find_files(dir: &Path, extension: &str) -> Vec<PathBuf> {
    let entries = fs::read_dir(dir).into_iter().flatten().flatten().map(|entry| entry.path());
    entries
        .flat_map(|path| match path.is_dir() {
            true if path.ends_with("tests") => Vec::new(),
            true => find_files(&path, extension),
            false => vec![path],
        })
        .filter(|path| path.extension().is_some_and(|found| found == extension) && !path.to_string_lossy().ends_with("tests.rs"))
        .collect()
}

fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).ancestors().nth(3).unwrap().to_path_buf()
}

#[track_caller]
fn assert_valid_commands(texts: impl Iterator<Item = (String, String)>, min_count: usize) {
    let lines: Vec<_> =
        texts.flat_map(|(place, text)| extract_commands(&text).into_iter().map(move |line| (place.clone(), line))).collect();
    let wrong: Vec<_> = lines.iter().filter_map(|(place, line)| Some(format!("{place}: {}", parse_error(line)?))).collect();
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
    assert!(lines.len() >= min_count, "only {} commands found: {lines:?}", lines.len());
}

#[test]
fn commands_in_messages_are_valid() {
    let groups = fs::read_dir(root().join("crates")).unwrap().flatten();
    let crates = groups.flat_map(|group| fs::read_dir(group.path()).unwrap().flatten()).map(|entry| entry.path().join("src"));
    // Strings in `net` are nftables rules, in which `roost` is the table's name.
    let others = ["lab/src", "fuzz/src", "net/src"];
    let sources =
        crates.filter(|path| !others.iter().any(|other| path.ends_with(other))).flat_map(|path| find_files(&path, "rs"));
    // These two test files contain commands that are invalid on purpose.
    let texts = sources
        .filter(|path| {
            !path.ends_with("cli/src/consistency/suggested_commands.rs")
                && !path.ends_with("cli/src/consistency/released_commands.rs")
        })
        .flat_map(|path| {
            let (text, mut found) = (fs::read_to_string(&path).unwrap(), Vec::new());
            collect_literals(text.parse().unwrap(), &mut found);
            found.into_iter().map(move |text| (path.display().to_string(), text))
        });
    assert_valid_commands(texts, 50);
}

#[test]
fn commands_in_help_texts_are_valid() {
    let (mut open, mut texts) = (vec![crate::definition()], Vec::new());
    while let Some(command) = open.pop() {
        let pages = [command.get_about(), command.get_long_about(), command.get_after_help()].into_iter().flatten();
        texts.extend(pages.map(|page| (command.get_name().to_owned(), page.to_string())));
        open.extend(command.get_subcommands().cloned());
    }
    assert_valid_commands(texts.into_iter(), 60);
}

#[test]
fn commands_in_documents_are_valid() {
    let named = ["README.md", "CONTRIBUTING.md", "SECURITY.md", "examples/README.md"].map(|name| root().join(name));
    // Skip the command reference: it contains usage patterns, and the test of the help texts already checks its examples.
    let pages = find_files(&root().join("docs"), "md")
        .into_iter()
        .filter(|path| !path.ends_with(crate::consistency::reference::PAGE))
        .chain(named);
    assert_valid_commands(pages.map(|path| (path.display().to_string(), visible_text(&path))), 20);
}

/// Reads a Markdown page without its `<!-- test: … -->` lines, which are shell commands for the `docs` test.
fn visible_text(page: &Path) -> String {
    fs::read_to_string(page).unwrap().split_inclusive('\n').filter(|line| !line.starts_with("<!-- test: ")).collect()
}

#[test]
fn commands_are_extracted_from_prose() {
    let table: [(&str, &[&str]); 6] = [
        ("see: roost logs {name}", &["roost logs {name}"]),
        ("start it: roost up -d, join a cluster: roost join <token>, or not", &["roost up -d", "roost join <token>"]),
        (
            "roost image bootstrap a b -- nginx -g \"daemon off; or on\"",
            &["roost image bootstrap a b -- nginx -g \"daemon off; or on\""],
        ),
        ("roost join $(roost token create)", &["roost join 7", "roost token create"]),
        ("/usr/bin/roost daemon, and Roost itself", &[]),
        ("`roost ls`. Or roost ps.", &["roost ls", "roost ps"]),
    ];
    for (text, expected) in table {
        assert_eq!(extract_commands(text), expected, "{text}");
    }
    assert!(
        parse_error("roost server adopt").is_some()
            && parse_error("roost job set web").is_some()
            && parse_error("roost rm a").is_none()
    );
    assert!(parse_error("roost logs").is_none() && parse_error("roost snapshot restore c1").is_some());
}
