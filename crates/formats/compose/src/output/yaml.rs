//! Writes block-style YAML that parsers of both YAML 1.1 and 1.2 read in the same way.

use super::{Output, new_line};
use crate::yaml::{Value, scalar};

pub fn render(value: &Output) -> String {
    let mut text = String::new();
    write(&mut text, value, 0);
    text + "\n"
}

/// Writes a value whose first line is already indented to `level`.
fn write(text: &mut String, value: &Output, level: usize) {
    match value {
        Output::Null => text.push_str("null"),
        Output::Literal(literal) => text.push_str(literal),
        Output::Text(string) if fits_block(string) => write_block(text, string, level),
        Output::Text(string) => text.push_str(&inline(string)),
        Output::List(items) if items.is_empty() => text.push_str("[]"),
        Output::Map(entries) if entries.is_empty() => text.push_str("{}"),
        Output::List(items) => {
            for (index, item) in items.iter().enumerate() {
                if index > 0 {
                    new_line(text, level);
                }
                text.push_str("- ");
                write(text, item, level + 1);
            }
        }
        Output::Map(entries) => {
            for (index, (key, value)) in entries.iter().enumerate() {
                if index > 0 {
                    new_line(text, level);
                }
                text.push_str(&inline(key));
                text.push(':');
                if has_children(value) {
                    new_line(text, level + 1)
                } else {
                    text.push(' ')
                }
                write(text, value, level + 1);
            }
        }
    }
}

fn has_children(value: &Output) -> bool {
    matches!(value, Output::List(items) if !items.is_empty()) || matches!(value, Output::Map(entries) if !entries.is_empty())
}

fn needs_escape(c: char) -> bool {
    c.is_control() || matches!(c, '\u{2028}' | '\u{2029}' | '\u{feff}' | '\u{fffe}' | '\u{ffff}')
}

/// Whether a string has several lines, and a literal block keeps it exactly.
fn fits_block(string: &str) -> bool {
    let has_plain_ends = !string.starts_with([' ', '\n']) && !string.ends_with("\n\n") && !string.ends_with(' ');
    string.contains('\n') && has_plain_ends && !string.contains(" \n") && !string.contains(|c| c != '\n' && needs_escape(c))
}

fn write_block(text: &mut String, string: &str, level: usize) {
    text.push_str(if string.ends_with('\n') { "|" } else { "|-" });
    for line in string.lines() {
        new_line(text, if line.is_empty() { 0 } else { level });
        text.push_str(line);
    }
}

fn inline(string: &str) -> String {
    if string.contains(needs_escape) || resembles_other_type(string) {
        let escape = |c| if needs_escape(c) { format!("\\u{:04x}", u32::from(c)) } else { c.to_string() };
        return serde_json::Value::from(string).to_string().chars().map(escape).collect();
    }
    let starts_syntax = string.starts_with(|c| " #,[]{}&*!|>'\"%@`".contains(c))
        || ["- ", "? ", "---", "..."].iter().any(|start| string.starts_with(start))
        || matches!(string, "-" | "?");
    if starts_syntax
        || string.ends_with([' ', ':'])
        || string.contains(": ")
        || string.contains(" #")
        || is_typed_in_old_yaml(string)
    {
        return format!("'{}'", string.replace('\'', "''"));
    }
    string.to_owned()
}

/// Whether the unquoted string would be a null, boolean, number, date or merge key.
fn resembles_other_type(string: &str) -> bool {
    let is_date = matches!(string.as_bytes(), [b'0'..=b'9', _, _, b'0'..=b'9', b'-', b'0'..=b'9', _, b'-', ..]);
    let is_special = ["<<", "=", ".inf", "-.inf", "+.inf", ".nan"].iter().any(|word| word.eq_ignore_ascii_case(string));
    is_date || is_special || !matches!(scalar::resolve(string), Value::Text(_))
}

/// Whether YAML 1.1 would read the unquoted string as a boolean, or as a number in base 60.
fn is_typed_in_old_yaml(string: &str) -> bool {
    let is_sexagesimal = string.split_once(':').is_some_and(|(first, rest)| {
        first.parse::<i64>().is_ok() && rest.split(':').all(|part| part.parse::<f32>().is_ok_and(|part| part < 60.0))
    });
    is_sexagesimal || scalar::boolean(string).is_some()
}
