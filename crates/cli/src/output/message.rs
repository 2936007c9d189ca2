//! Talk, as opposed to data: goes to standard error.

use api::Error;
use std::io::{IsTerminal, Write};

/// An error: what failed, why, what to do next.
pub fn error(error: &Error) {
    let mut out = std::io::stderr().lock();
    let _ = write!(out, "{}: {}", paint("error", "31"), format_error(error));
}

/// The sentence, with the nearest known words beside it, then facts and hint, a line each.
fn format_error(error: &Error) -> String {
    let near = error.hint.as_deref().filter(|hint| hint.starts_with("did you mean "));
    let mut text = match near {
        Some(near) => format!("{} ({near})\n", error.message),
        None => format!("{}\n", error.message),
    };
    let hint = error.hint.iter().filter(|_| near.is_none());
    text.extend(error.details.iter().chain(hint).map(|line| format!("  {line}\n")));
    strip_os_error_codes(&text)
}

/// The kernel's errors come with their numbers, ` (os error 2)`, which say nothing that the words before them do not.
fn strip_os_error_codes(text: &str) -> String {
    let mut parts = text.split(" (os error ");
    let first = parts.next().unwrap_or_default().to_owned();
    parts.fold(first, |text, part| match part.split_once(')') {
        Some((number, rest)) if number.bytes().all(|b| b.is_ascii_digit()) => text + rest,
        _ => text + " (os error " + part,
    })
}

/// Something was done.
pub fn done(line: &str) {
    note(&format!("{} {line}", paint("✓", "32")));
}

/// Something to know.
pub fn note(line: &str) {
    base::stdio::note(line);
}

/// Prints what the manager says about a change besides its first line, such as data that is not kept.
pub fn warnings(changed: &api::view::ChangeSummary) {
    changed.summary.iter().skip(1).for_each(|line| note(line));
}

/// A question, which is answered on the same line.
pub fn prompt(question: &str) {
    let mut out = std::io::stderr().lock();
    let _ = write!(out, "{question}").and_then(|()| out.flush());
}

/// Colour never carries meaning alone, and is absent without a terminal or with `NO_COLOR` set.
fn paint(text: &str, colour: &str) -> String {
    let plain = std::env::var_os("NO_COLOR").is_some_and(|v| !v.is_empty()) || !std::io::stderr().is_terminal();
    if plain { text.to_owned() } else { format!("\u{1b}[{colour}m{text}\u{1b}[0m") }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn errors_are_formatted_with_details_and_hints() {
        let near = Error::not_found("no server s4").hint("did you mean s1, s2?");
        assert_eq!(format_error(&near), "no server s4 (did you mean s1, s2?)\n");
        let raw = Error::failed("cannot read a: Is a directory (os error 21)").detail("b (os error 2), c (os error x)");
        assert_eq!(format_error(&raw), "cannot read a: Is a directory\n  b, c (os error x)\n");
        let told = Error::failed("it broke").detail("a fact").hint("see: roost ls");
        assert_eq!(format_error(&told), "it broke\n  a fact\n  see: roost ls\n");
    }
}
