//! Docker's `--format` and `-f` flags, which render a command's output with a Go template. Performs no I/O.

use api::{Error, Result, collections::CollectMap as _};
use gotmpl::{MissingKey, TemplateError, Value};
use serde::Serialize;
use std::collections::BTreeMap;

/// A Go template parsed twice: one version fails on a missing key, and the other prints `<no value>`.
struct Parsed {
    /// The version that fails on a missing key, which detects misspelt field names.
    strict: gotmpl::Template,
    /// The version that prints `<no value>` for a missing key, as Go does for maps.
    lenient: gotmpl::Template,
}

impl Parsed {
    fn new(text: &str) -> std::result::Result<Self, TemplateError> {
        let parsed = |missing| with_docker_functions(gotmpl::Template::new("")).missing_key(missing).parse(text);
        Ok(Self { strict: parsed(MissingKey::Error)?, lenient: parsed(MissingKey::Invalid)? })
    }

    /// Renders the template. A missing key that starts with a capital letter is a misspelt field, and an error. Other keys are
    /// user-defined, like label names, and may be missing because scripts test whether they exist.
    fn render(&self, value: &Value) -> Result<String> {
        match self.strict.execute_to_string(value) {
            Err(TemplateError::MissingKey { key }) if !key.starts_with(char::is_uppercase) => {
                self.lenient.execute_to_string(value)
            }
            other => other,
        }
        .map_err(|error| template_error(&error))
    }
}

/// A parsed `--format` value.
pub struct Template {
    parsed: Option<Parsed>,
    /// Whether the output is a table, with headings and aligned columns.
    table: bool,
}

impl Template {
    /// Parses the `--format` flag. Returns `None`, meaning the default output, if the value is absent, just `table`, or empty (as
    /// with an unset shell variable).
    pub fn from_flag(text: Option<&str>) -> Result<Option<Self>> {
        text.filter(|text| !matches!(text.trim(), "" | "table")).map(Self::parse).transpose()
    }

    /// Parses a template such as `{{.Names}} {{.Status}}`. The prefix `table ` selects columns with headings, and `json` selects
    /// one line of JSON per object.
    pub fn parse(text: &str) -> Result<Self> {
        let (table, text) = text.strip_prefix("table ").map_or((false, text), |rest| (true, rest));
        if text.trim() == "json" {
            return Ok(Self { parsed: None, table: false });
        }
        // Shells pass `\t` and `\n` as two characters each. The template engine has no methods, so `.Label` becomes a map lookup.
        let text = text.replace("\\t", "\t").replace("\\n", "\n").replace(".Label ", "index .LabelSet ");
        Parsed::new(&text).map(|parsed| Self { parsed: Some(parsed), table }).map_err(|error| template_error(&error))
    }

    /// Renders one object, followed by a line feed.
    pub fn render<T: Serialize>(&self, object: &T) -> Result<String> {
        let Some(parsed) = &self.parsed else { return json_line(object) };
        let value = gotmpl::to_value(object).map_err(|error| template_error(&error))?;
        parsed.render(&value).map(|text| text + "\n")
    }

    /// Renders a list. For a table, `headings` maps field names to column headings; other fields use their name in capitals.
    pub fn render_list<T: Serialize + Default>(&self, objects: &[T], headings: &[(&str, &str)]) -> Result<String> {
        let lines: Vec<String> = objects.iter().map(|thing| self.render(thing)).collect::<Result<_>>()?;
        let (true, Some(parsed)) = (self.table, &self.parsed) else { return Ok(lines.concat()) };
        let names = heading_row(objects, headings);
        let head = parsed.render(&names)?;
        Ok(align_columns(&[vec![head + "\n"], lines].concat()))
    }
}

/// Builds an object whose field values are the headings, so that rendering it with the template produces the table's header row.
fn heading_row<T: Serialize + Default>(objects: &[T], headings: &[(&str, &str)]) -> Value {
    let mut all: BTreeMap<String, String> =
        headings.iter().map(|(field, head)| ((*field).to_owned(), (*head).to_owned())).collect_map();
    let first = objects.first().map_or_else(|| api::json::to_value(T::default()), api::json::to_value).ok();
    for field in first.iter().filter_map(serde_json::Value::as_object).flat_map(|object| object.keys()) {
        all.entry(field.clone()).or_insert_with(|| field.to_uppercase());
    }
    gotmpl::to_value(&all).unwrap_or(Value::Nil)
}

/// Aligns tab-separated columns. As in Docker, each column is three spaces wider than its longest cell.
fn align_columns(lines: &[String]) -> String {
    let rows: Vec<Vec<&str>> = lines.iter().map(|line| line.trim_end_matches('\n').split('\t').collect()).collect();
    let wide =
        |column: usize| rows.iter().filter_map(|row| row.get(column)).map(|cell| cell.chars().count()).max().unwrap_or(0) + 3;
    let row = |row: &Vec<&str>| {
        let cells = row.iter().enumerate().map(|(column, cell)| format!("{cell:<width$}", width = wide(column)));
        cells.collect::<String>().trim_end().to_owned() + "\n"
    };
    rows.iter().map(row).collect()
}

fn json_line<T: Serialize>(object: &T) -> Result<String> {
    let text = serde_json::to_string(object).map_err(|error| Error::failed(format!("cannot be written as JSON: {error}")))?;
    Ok(text + "\n")
}

fn template_error(error: &TemplateError) -> Error {
    match error {
        TemplateError::MissingKey { key } => Error::usage(format!("the template asks for {key}, which is not there"))
            .hint("list the available fields with: --format json"),
        error => Error::usage(format!("the template cannot be used: {error}")).hint("write it as in '{{.Name}}'"),
    }
}

/// Adds the template functions that Docker provides in addition to Go's built-in ones.
fn with_docker_functions(template: gotmpl::Template) -> gotmpl::Template {
    let text = |value: Option<&Value>| value.map(ToString::to_string).unwrap_or_default();
    let made = |text: String| Ok(Value::String(text.into()));
    template
        .func("json", move |given| made(given.first().map_or_else(String::new, |value| to_json(value).to_string())))
        .func("index", index_function)
        .func("upper", move |given| made(text(given.first()).to_uppercase()))
        .func("lower", move |given| made(text(given.first()).to_lowercase()))
        .func("title", move |given| {
            let text = text(given.first());
            let mut letters = text.chars();
            made(letters.next().map(|first| first.to_uppercase().chain(letters).collect()).unwrap_or_default())
        })
        .func("split", move |given| {
            let (whole, mark) = (text(given.first()), text(given.get(1)));
            Ok(Value::List(whole.split(mark.as_str()).map(|part| Value::String(part.into())).collect()))
        })
        .func("join", move |given| {
            let parts: Vec<String> = match given.first() {
                Some(Value::List(parts)) => parts.iter().map(ToString::to_string).collect(),
                other => vec![text(other)],
            };
            made(parts.join(&text(given.get(1))))
        })
        .func("truncate", move |given| {
            let most = given.get(1).and_then(Value::as_int).and_then(|most| usize::try_from(most).ok()).unwrap_or(usize::MAX);
            made(text(given.first()).chars().take(most).collect())
        })
}

/// Implements the template function `index`. A missing map key yields an empty string, as in Go's maps of strings. Indexing past
/// the end of a list, or into a value that is neither a list nor a map, is an error; scripts rely on that.
fn index_function(args: &[Value]) -> std::result::Result<Value, TemplateError> {
    let step = |from: Value, key: &Value| match (&from, key.as_int()) {
        (Value::List(all), Some(at)) => usize::try_from(at)
            .ok()
            .and_then(|at| all.get(at).cloned())
            .ok_or_else(|| TemplateError::Exec(format!("a list of length {} has no index {at}", all.len()))),
        (Value::Map(all), _) => {
            let key = key.to_string();
            let found = all.iter().find(|(name, _)| name.to_string() == key);
            Ok(found.map_or_else(|| Value::String("".into()), |(_, value)| value.clone()))
        }
        _ => Err(TemplateError::Exec(format!("cannot look up {key}: the value is not a list or a map"))),
    };
    let Some((whole, keys)) = args.split_first() else { return Ok(Value::Nil) };
    keys.iter().try_fold(whole.clone(), step)
}

fn to_json(value: &Value) -> serde_json::Value {
    match value {
        Value::Bool(value) => (*value).into(),
        Value::Int(value) => (*value).into(),
        Value::Uint(value) => (*value).into(),
        Value::Float(value) => (*value).into(),
        Value::String(text) => text.as_ref().into(),
        Value::List(all) => all.iter().map(to_json).collect(),
        Value::Map(all) => all.iter().map(|(key, value)| (key.to_string(), to_json(value))).collect(),
        Value::Nil | Value::Function(_) => serde_json::Value::Null,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn render(template: &str) -> String {
        let thing = json!({
            "Names": "web", "Ports": "80/tcp", "State": { "Pid": 7, "Running": true, "Health": null },
            "LabelSet": { "a.b": "c" }, "Mounts": [{ "Destination": "/a" }, { "Destination": "/b" }],
            "Networks": { "roost": { "IPAddress": "10.0.0.2" } },
        });
        let said = Template::parse(template)
            .and_then(|template| template.render_list(&[thing], &[("Names", "NAMES"), ("Ports", "PORTS")]));
        said.unwrap_or_else(|error| error.message)
    }

    #[test]
    fn templates_from_typical_scripts_are_rendered() {
        for (template, text) in [
            ("{{.Names}}", "web\n"),
            (r"{{.Names}}\t{{.Ports}}", "web\t80/tcp\n"),
            (r"table {{.Names}}\t{{.Ports}}", "NAMES   PORTS\nweb     80/tcp\n"),
            ("{{.State.Pid}}", "7\n"),
            ("{{json .State}}", "{\"Health\":null,\"Pid\":7,\"Running\":true}\n"),
            ("{{range .Mounts}}{{.Destination}} {{end}}", "/a /b \n"),
            ("{{range .Networks}}{{.IPAddress}}{{end}}", "10.0.0.2\n"),
            ("{{range $name, $net := .Networks}}{{$name}}={{$net.IPAddress}}{{end}}", "roost=10.0.0.2\n"),
            ("{{if .State.Health}}{{.State.Health.Status}}{{else}}none{{end}}", "none\n"),
            (r#"{{.Label "a.b"}}{{.Label "none"}}"#, "c\n"),
            ("{{(index .Mounts 1).Destination}}", "/b\n"),
            (r#"{{index .LabelSet "a.b" | upper}} {{join (split .Ports "/") "-"}}"#, "C 80-tcp\n"),
            ("{{len .Mounts}} {{title .Names}} {{truncate .Names 2}}", "2 Web we\n"),
            ("{{.Nonesuch}}", "the template asks for Nonesuch, which is not there"),
            ("{{.LabelSet.none}}", "<no value>\n"),
            ("{{if .LabelSet.none}}yes{{else}}no{{end}}", "no\n"),
        ] {
            assert_eq!(render(template), text, "{template}");
        }
        assert!(render("json").starts_with('{') && render("json").ends_with("}\n"));
        for bad in ["{{", "{{.Names", "{{nonesuch .Names}}"] {
            assert!(render(bad).starts_with("the template cannot be used"), "{bad}: {}", render(bad));
        }
    }
}
