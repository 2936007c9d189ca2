//! Prints messages for the user (errors, notes and prompts) to standard error. Standard output is reserved for data.

use api::Error;
use std::io::{IsTerminal, Write};

/// Prints an error with its details and its hint.
pub fn error(error: &Error) {
    let mut out = std::io::stderr().lock();
    let _ = write!(out, "{}: {}", paint("error", "31"), format_error(error));
}

/// Prints an error to standard output, as one line of JSON for the process of Roost that has started this one.
pub fn error_as_json(error: &Error) {
    let details = error.details.iter().map(|line| strip_os_error_codes(line)).collect();
    let shown = Error { message: strip_os_error_codes(&error.message), details, ..error.clone() };
    let _ = base::stdio::print(&format!("\n{}\n", serde_json::json!(shown)));
}

/// Formats an error: the message, then each detail and the hint on its own line. A "did you mean" hint goes on the message's line
/// instead.
fn format_error(error: &Error) -> String {
    let near = error.hint.as_deref().filter(|_| error.misspelt);
    let mut text = match near {
        Some(near) => format!("{} ({near})\n", error.message),
        None => format!("{}\n", error.message),
    };
    let hint = error.hint.iter().filter(|_| near.is_none());
    text.extend(error.details.iter().chain(hint).map(|line| format!("  {line}\n")));
    strip_os_error_codes(&text)
}

/// Removes suffixes such as ` (os error 2)`, which add nothing to the error text before them.
fn strip_os_error_codes(text: &str) -> String {
    let mut parts = text.split(" (os error ");
    let first = parts.next().unwrap_or_default().to_owned();
    parts.fold(first, |text, part| match part.split_once(')') {
        Some((number, rest)) if number.bytes().all(|b| b.is_ascii_digit()) => text + rest,
        _ => text + " (os error " + part,
    })
}

/// Prints a success message with a green tick.
pub fn done(line: &str) {
    note(&format!("{} {line}", paint("✓", "32")));
}

/// Prints an informational line to standard error.
pub fn note(line: &str) {
    base::stdio::note(line);
}

/// Prints the manager's summary of a change without its first line. The remaining lines are warnings, for example that data will
/// not be kept.
pub fn warnings(changed: &api::view::ChangeSummary) {
    changed.summary.iter().skip(1).for_each(|line| note(line));
}

/// Prints a prompt without a line feed, so that the user answers on the same line.
pub fn prompt(question: &str) {
    let mut out = std::io::stderr().lock();
    let _ = write!(out, "{question}").and_then(|()| out.flush());
}

/// Colours text with an ANSI code, unless standard error is not a terminal or `NO_COLOR` is set. The text must be understandable
/// without its colour.
fn paint(text: &str, colour: &str) -> String {
    let plain = std::env::var_os("NO_COLOR").is_some_and(|v| !v.is_empty()) || !std::io::stderr().is_terminal();
    if plain { text.to_owned() } else { format!("\u{1b}[{colour}m{text}\u{1b}[0m") }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn errors_are_formatted_with_details_and_hints() {
        let near = Error::not_found("no server s4").did_you_mean(&["s1", "s2"]);
        assert_eq!(format_error(&near), "no server s4 (did you mean s1, s2?)\n");
        let raw = Error::failed("cannot read a: Is a directory (os error 21)").detail("b (os error 2), c (os error x)");
        assert_eq!(format_error(&raw), "cannot read a: Is a directory\n  b, c (os error x)\n");
        let told = Error::failed("it broke").detail("a fact").hint("see: roost ls");
        assert_eq!(format_error(&told), "it broke\n  a fact\n  see: roost ls\n");
    }
}
