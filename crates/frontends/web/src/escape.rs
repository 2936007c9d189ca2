//! What untrusted text needs besides the templates' HTML escaping.

/// Returns whether a character is a control, or changes the direction of the text around it.
fn is_hidden(c: char) -> bool {
    (c.is_control() && !matches!(c, '\n' | '\t'))
        || matches!(c, '\u{61c}' | '\u{200e}' | '\u{200f}' | '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
}

/// Writes hidden characters as text, such as `\u{1b}`. It is applied to whole documents, so that no template can omit it.
pub fn visible(html: &str) -> String {
    let mut result = String::with_capacity(html.len());
    for c in html.replace("\r\n", "\n").chars() {
        if is_hidden(c) { result.extend(c.escape_unicode()) } else { result.push(c) }
    }
    result
}

/// Escapes the value of a field. Hidden characters become references, so that the browser posts them back.
pub fn field_value(value: &str) -> String {
    let mut result = String::with_capacity(value.len());
    for c in value.chars() {
        if is_hidden(c) || "<>&\"'".contains(c) { result.push_str(&format!("&#{};", u32::from(c))) } else { result.push(c) }
    }
    result
}

/// Returns the URL if it is on this origin or starts with an HTTP scheme, and otherwise one that leads nowhere.
pub fn href(url: &str) -> &str {
    let is_allowed = ["/", "?", "#", "http://", "https://"].iter().any(|start| url.starts_with(start)) && !url.starts_with("//");
    if is_allowed && !url.contains(|c: char| c == '\\' || c.is_control() || is_hidden(c)) { url } else { "#" }
}
