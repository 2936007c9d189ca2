//! Compares values and texts, as the lines of a diff.

use crate::context::Parameters;
use api::{
    primitives::credentials::{has_url_login, is_sensitive_name},
    reader::HIDDEN,
};
use web::{Field, Input};

/// How many lines ahead a comparison looks for the end of a changed passage. It bounds the time for unrelated texts.
const LOOKAHEAD: usize = 50;
/// The most changed lines of a text that are shown.
const LINES_MAX: usize = 500;

/// Returns the lines for one setting. An empty text means that it is not set.
pub fn setting(label: &str, before: &str, after: &str) -> Vec<String> {
    let sides = [('-', before), ('+', after)].into_iter().filter(|(_, value)| before != after && !value.is_empty());
    sides.map(|(sign, value)| format!("{sign}     {label}: {value}")).collect()
}

/// Returns a variable's value, unless it looks like a credential.
pub fn masked<'a>(name: &str, value: &'a str) -> &'a str {
    if is_sensitive_name(name) || has_url_login(value) { HIDDEN } else { value }
}

/// Returns the removed and the added lines of a text, each with its number.
pub fn text(before: &str, after: &str) -> Vec<String> {
    let [old, new] = [before, after].map(|text| Vec::from_iter(text.split_inclusive('\n')));
    let (mut from, mut to, mut lines) = (0, 0, Vec::new());
    while (from < old.len() || to < new.len()) && lines.len() < LINES_MAX {
        let mut skips = (0..=LOOKAHEAD).flat_map(|sum| (0..=sum).map(move |removed| (removed, sum - removed)));
        let found = skips.find(|(removed, added)| old.get(from + removed) == new.get(to + added));
        let (removed, added) = found.unwrap_or((LOOKAHEAD, LOOKAHEAD));
        for (sign, all, start, count) in [('-', &old, from, removed), ('+', &new, to, added)] {
            let changed = all.iter().enumerate().skip(start).take(count);
            lines.extend(changed.map(|(at, line)| format!("{sign}  {:>4}  {}", at + 1, line.trim_end_matches('\n'))));
        }
        (from, to) = (from + removed + usize::from(found.is_some()), to + added + usize::from(found.is_some()));
    }
    lines.extend((from < old.len() || to < new.len()).then(|| "  The rest is not compared.".to_owned()));
    lines
}

/// Compares what a form has posted with the current values of its fields. Passwords and pasted keys are hidden.
pub fn form(fields: &[Field], posted: &Parameters) -> Vec<String> {
    let compare = |field: &Field| {
        let before = if field.is_current { field.value.as_str() } else { "" };
        let after = posted.get(&field.name).map_or("", String::as_str);
        match field.input {
            Input::Hidden | Input::Variable => Vec::new(),
            _ if matches!(field.name.as_str(), "name" | "credential") => Vec::new(),
            Input::Editor(_) if field.is_current => text(&before.replace("\r\n", "\n"), after),
            Input::Password | Input::Lines | Input::Editor(_) => {
                setting(&field.label, "", if after.is_empty() { "" } else { HIDDEN })
            }
            _ => setting(&field.label, before, masked("", after.trim())),
        }
    };
    fields.iter().flat_map(compare).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_changed_lines_of_a_text_are_listed() {
        assert_eq!(text("a\nb\nc\nd\n", "a\nx\nc\nd\ne\n"), ["-     2  b", "+     2  x", "+     5  e"]);
        assert_eq!(text("", &"a\n".repeat(120)).len(), 120);
        assert_eq!(text(&"a\n".repeat(9_000), &"b\n".repeat(9_000)).last().unwrap(), "  The rest is not compared.");
    }

    #[test]
    fn a_form_is_compared_with_current_values_and_hides_passwords() {
        let line = |name: &str| Field::new(name, name, Input::Line);
        let fields = [line("a").current(1), line("b").current(2), line("c").value(2), Field::new("d", "d", Input::Password)];
        let posted = crate::context::parameters(b"a=2&b=2&c=2&d=2");
        assert_eq!(form(&fields, &posted), ["-     a: 1", "+     a: 2", "+     c: 2", "+     d: (hidden)"]);
    }
}
