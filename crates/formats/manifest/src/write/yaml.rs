//! Prints YAML for people: blocks for mappings, and one line for a short list of scalars.

use compose::yaml::{Value, scalar};

/// The maximum length of a list that is printed on one line, in bytes.
const FLOW_BYTES_MAX: usize = 80;

/// A value to print. Its mappings keep their order.
#[derive(PartialEq)]
pub enum Output {
    /// A number, a boolean or null, as it is printed.
    Literal(String),
    Text(String),
    List(Vec<Self>),
    Map(Vec<(String, Self)>),
}

pub fn render(value: &Output) -> String {
    let mut text = String::new();
    write(&mut text, value, 0);
    text + "\n"
}

/// Writes a value whose first line is already indented to `level`.
fn write(text: &mut String, value: &Output, level: usize) {
    match (one_line(value), value) {
        (Some(line), _) => text.push_str(&line),
        (None, Output::Literal(string) | Output::Text(string)) => {
            text.push_str(if string.ends_with('\n') { "|" } else { "|-" });
            for line in string.lines() {
                new_line(text, if line.is_empty() { 0 } else { level });
                text.push_str(line);
            }
        }
        (None, Output::List(items)) => {
            for (index, item) in items.iter().enumerate() {
                if index > 0 {
                    new_line(text, level);
                }
                text.push_str("- ");
                write(text, item, level + 1);
            }
        }
        (None, Output::Map(entries)) => {
            for (index, (key, value)) in entries.iter().enumerate() {
                if index > 0 {
                    new_line(text, level);
                }
                text.push_str(&quote(key));
                text.push(':');
                if matches!(value, Output::List(_) | Output::Map(_)) && one_line(value).is_none() {
                    new_line(text, level + 1);
                } else {
                    text.push(' ');
                }
                write(text, value, level + 1);
            }
        }
    }
}

fn new_line(text: &mut String, level: usize) {
    text.push('\n');
    text.push_str(&"  ".repeat(level));
}

/// Returns a value's text if it is printed on one line.
fn one_line(value: &Output) -> Option<String> {
    match value {
        Output::Literal(literal) => Some(literal.clone()),
        Output::Text(string) => (!fits_block(string)).then(|| quote(string)),
        Output::Map(entries) => entries.is_empty().then(|| "{}".to_owned()),
        Output::List(items) => {
            let line = format!("[{}]", items.iter().map(one_line).collect::<Option<Vec<_>>>()?.join(", "));
            (line.len() <= FLOW_BYTES_MAX).then_some(line)
        }
    }
}

fn needs_escape(c: char) -> bool {
    c.is_control() || matches!(c, '\u{2028}' | '\u{2029}' | '\u{feff}' | '\u{fffe}' | '\u{ffff}')
}

/// Whether a string has several lines, and a literal block keeps it exactly, even in an editor that trims lines.
fn fits_block(string: &str) -> bool {
    let has_plain_ends = !string.starts_with([' ', '\t', '\n']) && !string.ends_with("\n\n");
    let has_plain_lines = string.split('\n').all(|line| !line.ends_with([' ', '\t']));
    string.contains('\n') && has_plain_ends && has_plain_lines && !string.contains(|c| c != '\n' && c != '\t' && needs_escape(c))
}

/// Quotes a string, unless parsers of both YAML 1.1 and 1.2 read it as that string in a block and in a list on one line.
fn quote(string: &str) -> String {
    let has_plain_characters = string.chars().all(|c| c.is_ascii_alphanumeric() || "_./-:@=+ ".contains(c));
    let has_plain_start = match string.chars().next() {
        // YAML 1.1 reads `22:22` as a number, and `2024-01-31` as a date.
        Some('0'..='9') => !string.contains([':', '-']),
        Some(first) => first.is_ascii_alphabetic() || first == '/' || string.starts_with("./"),
        None => false,
    };
    let is_text = matches!(scalar::resolve(string), Value::Text(_)) && scalar::boolean(string).is_none();
    if has_plain_characters && has_plain_start && is_text && !string.ends_with([':', ' ']) && !string.contains(": ") {
        return string.to_owned();
    }
    let escape = |c| if needs_escape(c) { format!("\\u{:04x}", u32::from(c)) } else { c.to_string() };
    serde_json::Value::from(string).to_string().chars().map(escape).collect()
}
