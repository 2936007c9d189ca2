//! Renders one object as readable text: one field per line, with units, and without the fields that are not set.
//!
//! The text follows the object's `Serialize` implementation, so a new field appears here without further code.

use api::{Bytes, Cpu, Error, Result, Span, Timestamp, object::ObjectMeta};
use serde::Serialize;
use serde_content::{Data, Deserializer, Number, Serializer, Value};
use std::fmt::Write as _;

/// Fields that only wrap other fields. Their content is shown in their place.
const WRAPPERS: &[&str] = &["spec", "template", "facts"];
/// The maximum length of a list that is shown on one line.
const MAX_INLINE_CHARS: usize = 70;
/// The maximum width of the label column. Longer labels do not affect the alignment of the other values.
const MAX_LABEL_CHARS: usize = 28;

/// A tree of values prepared for display, in which numbers are already formatted with their units.
#[derive(Clone, PartialEq)]
enum Node {
    Text(String),
    List(Vec<Node>),
    Fields(Vec<(String, Node)>),
}

/// Renders an object as text, without the top-level fields that are named in `omitted`.
pub fn render<T: Serialize>(object: &T, omitted: &[&str]) -> Result<String> {
    let value = Serializer::new().human_readable().serialize(object);
    let value = value.map_err(|error| Error::failed(format!("cannot be written as text: {error}")))?;
    let mut text = String::new();
    match to_node(value) {
        Some(Node::Fields(mut fields)) => {
            fields.retain(|(label, _)| !omitted.contains(&label.as_str()));
            if let Some(metadata) = metadata_of(object) {
                // The labels in the metadata include those of the spec.
                fields.retain(|(label, _)| label != "metadata" && label != "labels");
                let shown = super::metadata::fields(&metadata).into_iter();
                fields.extend(shown.map(|(label, value)| (label.to_owned(), Node::Text(value))));
            }
            write_section(&mut text, "", &fields, 0);
        }
        Some(other) => write_section(&mut text, "", &[("value".to_owned(), other)], 0),
        None => text.push_str("nothing is set\n"),
    }
    Ok(text)
}

/// Returns the `metadata` field of an API response, if it has one.
fn metadata_of<T: Serialize>(object: &T) -> Option<ObjectMeta> {
    api::json::from_value(api::json::to_value(object).ok()?.get_mut("metadata")?.take()).ok()
}

/// Converts a serialised value to a display node. Returns `None` if the value is absent, empty or false.
fn to_node(value: Value<'_>) -> Option<Node> {
    match value {
        Value::Unit | Value::Bool(false) | Value::Option(None) => None,
        Value::Option(Some(inner)) if *inner == Value::Bool(false) => Some(Node::Text("no".to_owned())),
        Value::Option(Some(inner)) => to_node(*inner),
        Value::Bool(true) => Some(Node::Text("yes".to_owned())),
        Value::Number(Number::F32(number)) => Some(Node::Text(number.to_string())),
        Value::Number(Number::F64(number)) => Some(Node::Text(number.to_string())),
        Value::Number(_) => integer(value).map(|number| Node::Text(number.to_string())),
        Value::Char(text) => Some(Node::Text(printable(&text.to_string()))),
        Value::String(text) => (!text.is_empty()).then(|| Node::Text(printable(&text))),
        Value::Bytes(bytes) => Some(Node::Text(super::counted(bytes.len(), "byte"))),
        Value::Seq(items) | Value::Tuple(items) => list(items),
        Value::Map(entries) => fields(entries.into_iter().filter_map(|(key, value)| Some((inline(&to_node(key)?)?, value)))),
        Value::Struct(named) => structure(&named.name, named.data),
        Value::Enum(choice) => {
            let variant = choice.variant.replace('_', " ");
            Some(match structure("", choice.data) {
                Some(Node::Text(content)) => Node::Text(format!("{variant} {content}")),
                Some(content) => Node::Fields(vec![(variant, content)]),
                None => Node::Text(variant),
            })
        }
    }
}

fn integer(value: Value<'_>) -> Option<i128> {
    Deserializer::new(value).coerce_numbers().deserialize().ok()
}

/// Escapes control characters, because labels and messages come from images and programs and must not control the terminal.
fn printable(text: &str) -> String {
    let escape = |c: char| if c.is_control() && !"\n\t".contains(c) { c.escape_default().to_string() } else { c.to_string() };
    text.replace("\r\n", "\n").chars().map(escape).collect()
}

fn list(items: Vec<Value<'_>>) -> Option<Node> {
    let items: Vec<Node> = items.into_iter().filter_map(to_node).collect();
    (!items.is_empty()).then_some(Node::List(items))
}

fn structure(name: &str, data: Data<'_>) -> Option<Node> {
    match data {
        Data::Unit => None,
        Data::NewType { value } => quantity(name, &value).map(Node::Text).or_else(|| to_node(value)),
        Data::Tuple { values } => list(values),
        Data::Struct { fields: all } => {
            let node = fields(all.into_iter().map(|(key, value)| (key.into_owned(), value)))?;
            Some(short_form(name, &node).map_or(node, Node::Text))
        }
    }
}

/// Formats a number with the unit of its type, such as `Bytes` or `Span`. Returns `None` for types without a unit.
fn quantity(type_name: &str, value: &Value<'_>) -> Option<String> {
    let number = u64::try_from(integer(value.clone())?).ok()?;
    match type_name {
        "Bytes" => Some(Bytes(number).to_string()),
        "Cpu" => Some(super::counted(Cpu(u32::try_from(number).ok()?), "core")),
        "Span" => Some(exact_duration(number)),
        "Timestamp" => {
            let time = jiff::Timestamp::from_millisecond(i64::try_from(number).ok()?).ok();
            Some(time.map_or_else(|| Timestamp(number).to_string(), |time| time.strftime("%Y-%m-%d %H:%M:%S UTC").to_string()))
        }
        _ => None,
    }
}

/// Formats a duration in the largest unit that represents it exactly. Tables round `90s` to `1m`, which would misstate a setting.
fn exact_duration(milliseconds: u64) -> String {
    let units = [(86_400_000, "d"), (3_600_000, "h"), (60_000, "m"), (Span::seconds(1).0, "s")];
    match units.into_iter().find(|(length, _)| milliseconds >= *length && milliseconds.is_multiple_of(*length)) {
        Some((length, unit)) => format!("{}{unit}", milliseconds / length),
        None if milliseconds == 0 => "0s".to_owned(),
        None => format!("{milliseconds}ms"),
    }
}

/// Formats a struct in the syntax of its command-line flag, such as `data:/var/lib` for a mount. Any other fields follow in
/// parentheses.
fn short_form(type_name: &str, node: &Node) -> Option<String> {
    let (main, separator): (&[&str], &str) = match type_name {
        "Tls" => return Some("a certificate and its key are set".to_owned()),
        "ImageRef" => (&["name", "digest"], "@"),
        "Mount" => (&["source", "target"], ":"),
        "PublishedPort" => return published_port(node),
        _ => return None,
    };
    let Node::Fields(all) = node else { return None };
    let first = main.iter().filter_map(|name| all.iter().find(|(label, _)| label == name)).map(|(_, value)| inline(value));
    let text = first.collect::<Option<Vec<_>>>()?.join(separator);
    let rest: Vec<_> = all.iter().filter(|(label, _)| !main.contains(&label.as_str())).cloned().collect();
    Some(if rest.is_empty() { text } else { format!("{text} ({})", inline(&Node::Fields(rest))?) })
}

/// Formats a published port or range in the syntax of `-p`, as in `127.0.0.1:8000-8009:80-89/tcp`.
fn published_port(node: &Node) -> Option<String> {
    let Node::Fields(all) = node else { return None };
    let text = |name: &str| all.iter().find(|(label, _)| label == name).and_then(|(_, value)| inline(value));
    let count: u32 = text("count").map_or(Ok(1), |count| count.parse()).ok()?;
    let range = |name: &str| {
        let first: u32 = text(name)?.parse().ok()?;
        Some(if count > 1 { format!("{first}-{}", first + count - 1) } else { first.to_string() })
    };
    let address = text("address").map(|address| address + ":").unwrap_or_default();
    Some(format!("{address}{}:{}/{}", range("host")?, range("container")?, text("protocol")?))
}

/// Converts the fields of a struct or map. Fields in [`WRAPPERS`], and the container of a single-container pod, are flattened
/// into their parent.
fn fields<'a>(all: impl Iterator<Item = (String, Value<'a>)>) -> Option<Node> {
    let mut out: Vec<(String, Node)> = Vec::new();
    for (key, value) in all {
        let added = match (key.as_str(), to_node(value)) {
            (_, None) => Vec::new(),
            (key, Some(Node::Fields(inner))) if WRAPPERS.contains(&key) => inner,
            ("containers", Some(Node::List(items))) => match items.as_slice() {
                [Node::Fields(inner)] => inner.iter().filter(|(label, _)| label != "name").cloned().collect(),
                _ => vec![(key, Node::List(items))],
            },
            ("command" | "entrypoint", Some(Node::List(words))) => vec![(key, command_line(words))],
            (_, Some(content)) => vec![(key, content)],
        };
        added.into_iter().for_each(|(key, value)| add_field(&mut out, key, value));
    }
    (!out.is_empty()).then_some(Node::Fields(out))
}

/// Adds a field without duplicating it, because API responses repeat fields of the spec that they contain. If an earlier field
/// has the same key, and `value` equals or starts with its value, `value` replaces that value.
fn add_field(fields: &mut Vec<(String, Node)>, key: String, value: Node) {
    let is_repeated = |earlier: &Node| match (earlier, &value) {
        (Node::Text(earlier), Node::Text(later)) => later.starts_with(earlier.as_str()),
        (earlier, later) => earlier == later,
    };
    match fields.iter_mut().find(|(label, earlier)| *label == key && is_repeated(earlier)) {
        Some((_, earlier)) => *earlier = value,
        None => fields.push((key, value)),
    }
}

fn command_line(words: Vec<Node>) -> Node {
    let texts: Option<Vec<&str>> =
        words.iter().map(|word| if let Node::Text(text) = word { Some(text.as_str()) } else { None }).collect();
    match texts.and_then(|texts| shlex::try_join(texts).ok()) {
        Some(line) => Node::Text(line),
        None => Node::List(words),
    }
}

/// Returns a field's label: its key with spaces instead of underscores. User-defined keys, such as `MY_VARIABLE` or
/// `max_connections` in `settings`, are unchanged.
fn label(key: &str, parent: &str) -> String {
    let is_chosen = ["env", "labels", "settings", "secrets", "users", "databases", "require"].contains(&parent);
    if is_chosen || key.contains(|c: char| !c.is_ascii_lowercase() && c != '_') { key.to_owned() } else { key.replace('_', " ") }
}

/// Formats a value as one line. Returns `None` if it contains line breaks.
fn inline(node: &Node) -> Option<String> {
    match node {
        Node::Text(text) => (!text.contains('\n')).then(|| text.clone()),
        Node::List(items) => Some(items.iter().map(inline).collect::<Option<Vec<_>>>()?.join(", ")),
        Node::Fields(all) => {
            let field = |(key, value): &(String, Node)| Some(format!("{} {}", label(key, ""), inline(value)?));
            Some(all.iter().map(field).collect::<Option<Vec<_>>>()?.join(", "))
        }
    }
}

/// Returns the text to print on the same line as the label, if the value is one line of text or a short list of texts.
fn beside_label(node: &Node) -> Option<String> {
    let is_text = |node: &Node| matches!(node, Node::Text(_));
    match node {
        Node::Text(_) => inline(node),
        Node::List(items) if items.iter().all(is_text) => {
            inline(node).filter(|line| items.len() == 1 || line.len() <= MAX_INLINE_CHARS)
        }
        Node::List(_) | Node::Fields(_) => None,
    }
}

/// Writes the fields that fit on one line first, aligned, and then those that need a section of their own.
fn write_section(out: &mut String, parent: &str, fields: &[(String, Node)], indent: usize) {
    let rows: Vec<_> = fields.iter().map(|(key, value)| (key, label(key, parent), beside_label(value), value)).collect();
    let labels = rows.iter().filter(|(_, _, line, _)| line.is_some()).map(|(_, label, _, _)| label.chars().count());
    let width = labels.filter(|length| *length <= MAX_LABEL_CHARS).max().unwrap_or_default();
    for (_, label, line, _) in &rows {
        if let Some(line) = line {
            let _ = writeln!(out, "{:indent$}{label:width$}  {line}", "");
        }
    }
    for (key, label, _, value) in rows.iter().filter(|(_, _, line, _)| line.is_none()) {
        let gap = if indent == 0 && !out.is_empty() { "\n" } else { "" };
        let _ = writeln!(out, "{gap}{:indent$}{label}", "");
        write_block(out, key, value, indent + 2);
    }
}

fn write_block(out: &mut String, key: &str, node: &Node, indent: usize) {
    match node {
        Node::Fields(fields) => write_section(out, key, fields, indent),
        Node::Text(text) => {
            // A certificate is not indented, so that it can be copied into a file.
            let indent = if text.starts_with("-----BEGIN ") { 0 } else { indent };
            out.extend(text.lines().map(|line| format!("{:indent$}{line}\n", "")));
        }
        Node::List(items) => {
            for (position, item) in items.iter().enumerate() {
                if position > 0 && matches!(item, Node::Fields(_)) {
                    out.push('\n');
                }
                write_block(out, key, item, indent);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use api::spec::PodTemplate;
    use serde_json::json;

    #[test]
    fn a_template_has_units_and_no_empty_fields() {
        let template: PodTemplate = api::json::from_value(json!({
            "containers": [{
                "name": "main",
                "image": {"name": "web", "digest": "sha256:50"},
                "command": ["sh", "-c", "echo a b"],
                "env": {"MY_NAME": "x", "lower_case": "y"},
                "mounts": [{"source": "data", "target": "/d", "read_only": true}],
                "limits": {"memory": 67_108_864, "cpu": 500},
            }],
            "publish": [{"host": 8080, "container": 80}],
            "stop_grace": 90_000,
            "labels": {"note": "\u{1b}[2J"},
        }))
        .unwrap();
        insta::assert_snapshot!(render(&template, &[]).unwrap());
    }

    #[test]
    fn times_and_text_with_several_lines() {
        #[derive(Serialize)]
        struct Example {
            changed_at: Timestamp,
            hidden: u8,
            text: &'static str,
            absent: Option<Bytes>,
        }
        let example = Example { changed_at: Timestamp(86_400_000), hidden: 1, text: "a\r\nb\n", absent: None };
        assert_eq!(render(&example, &["hidden"]).unwrap(), "changed at  1970-01-02 00:00:00 UTC\n\ntext\n  a\n  b\n");
        assert_eq!(render(&None::<u8>, &[]).unwrap(), "nothing is set\n");
    }
}
