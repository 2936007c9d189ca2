//! Writes indented JSON.

use super::{Output, new_line};

pub fn render(value: &Output) -> String {
    let mut text = String::new();
    write(&mut text, value, 0);
    text + "\n"
}

fn write(text: &mut String, value: &Output, level: usize) {
    let (brackets, children): (_, Vec<(Option<&str>, &Output)>) = match value {
        Output::Null => return text.push_str("null"),
        Output::Literal(literal) => return text.push_str(literal),
        Output::Text(string) => return write_string(text, string),
        Output::List(items) => (['[', ']'], items.iter().map(|item| (None, item)).collect()),
        Output::Map(entries) => (['{', '}'], entries.iter().map(|(key, value)| (Some(key.as_str()), value)).collect()),
    };
    text.push(brackets[0]);
    for (index, (key, child)) in children.iter().enumerate() {
        text.extend((index > 0).then_some(','));
        new_line(text, level + 1);
        if let Some(key) = key {
            write_string(text, key);
            text.push_str(": ");
        }
        write(text, child, level + 1);
    }
    if !children.is_empty() {
        new_line(text, level);
    }
    text.push(brackets[1]);
}

/// Writes a string. Like Docker Compose, it also escapes the characters that are special in HTML.
fn write_string(text: &mut String, string: &str) {
    for c in serde_json::Value::from(string).to_string().chars() {
        match c {
            '<' | '>' | '&' | '\u{2028}' | '\u{2029}' => text.push_str(&format!("\\u{:04x}", u32::from(c))),
            _ => text.push(c),
        }
    }
}
