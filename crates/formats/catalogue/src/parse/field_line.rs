//! Finds the line of a field in a TOML file, for error messages.

use api::collections::Order as _;
use toml::de::{DeTable, DeValue};

/// Returns the line of `field`, counted from 1. Array items are addressed by index: `ports.1` is the second port.
///
/// For a missing field, returns the line of its closest existing parent. Returns 0 if there is no such parent or the text is not
/// valid TOML.
pub fn find_field_line(text: &str, field: &str) -> usize {
    let Ok(table) = DeTable::parse(text) else { return 0 };
    match find_field_offset(table.get_ref(), field) {
        Some(offset) => text.get(..offset).unwrap_or_default().matches('\n').count() + 1,
        None => 0,
    }
}

fn find_field_offset(table: &DeTable<'_>, field: &str) -> Option<usize> {
    // Setting names may contain dots, so choose the longest key that matches.
    let mut fits: Vec<_> = table.iter().filter_map(|(key, value)| Some((key, value, strip_key(field, key.get_ref())?))).collect();
    fits.order_by_key(|(_, _, rest)| rest.len());
    let (key, value, rest) = fits.first()?;
    let inner = match value.get_ref() {
        DeValue::Table(table) => find_field_offset(table, rest),
        DeValue::Array(items) => rest.parse::<usize>().ok().and_then(|index| Some(items.get(index)?.span().start)),
        _ => None,
    };
    inner.or(Some(key.span().start))
}

/// Returns the rest of a dotted field path after `key`, or `None` if the path does not start with that key.
fn strip_key<'a>(field: &'a str, key: &str) -> Option<&'a str> {
    let rest = field.strip_prefix(key)?;
    if rest.is_empty() { Some(rest) } else { rest.strip_prefix('.') }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fields_are_found() {
        let text = "title = \"x\"\nports = [\n  \"80\",\n  \"70000\",\n]\n\n[settings.A]\nvalue = \"a\"\n\n[settings.\"A.b\"]\nvalue = \"b\"\n\n[check]\ntcp = 1\n";
        for (field, line) in [
            ("title", 1),
            ("ports", 2),
            ("ports.1", 4),
            ("ports.9", 2),
            ("settings.A.value", 8),
            ("settings.A.b.value", 11),
            ("settings.A.secret", 7),
            ("check.tcp", 14),
            ("home", 0),
            ("", 0),
        ] {
            assert_eq!(find_field_line(text, field), line, "{field}");
        }
        assert_eq!(find_field_line("a = = b", "a"), 0);
    }
}
