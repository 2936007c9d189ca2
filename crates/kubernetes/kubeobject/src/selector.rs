//! Label selectors such as `app=web,tier in (a,b)`, and field selectors such as `status.phase!=Running`.

use std::{collections::BTreeSet, fmt};

use serde_json::Value;

use crate::failure::{Failure, Result};

/// The maximum number of requirements in a selector's text. Each is evaluated for every listed object.
const MAX_REQUIREMENTS: usize = 256;

/// A label selector. An empty one matches everything.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Labels(Vec<(String, Test)>);

#[derive(Clone, Debug, PartialEq, Eq)]
enum Test {
    Exists,
    Absent,
    Equal(String),
    NotEqual(String),
    In(BTreeSet<String>),
    NotIn(BTreeSet<String>),
    Above(i64),
    Below(i64),
}

impl Test {
    fn accepts(&self, value: Option<&str>) -> bool {
        let Some(value) = value else { return matches!(self, Self::Absent | Self::NotEqual(_) | Self::NotIn(_)) };
        match self {
            Self::Exists => true,
            Self::Absent => false,
            Self::Equal(other) => value == other,
            Self::NotEqual(other) => value != other,
            Self::In(values) => values.contains(value),
            Self::NotIn(values) => !values.contains(value),
            Self::Above(limit) => value.parse::<i64>().is_ok_and(|number| number > *limit),
            Self::Below(limit) => value.parse::<i64>().is_ok_and(|number| number < *limit),
        }
    }
}

impl Labels {
    pub fn parse(text: &str) -> Result<Self> {
        if text.trim().is_empty() {
            return Ok(Self::default());
        }
        let mut in_set = false;
        let terms = text.split(|c: char| {
            in_set = c == '(' || (in_set && c != ')');
            c == ',' && !in_set
        });
        let forms = "key, !key, key=value, key!=value, key in (a,b) or key notin (a,b), with valid label keys and values";
        collect(terms.map(|term| label_requirement(term.trim())), forms).map(Self::sorted)
    }

    /// Reads a validated `LabelSelector`, or a plain map of labels as in a Service. An unknown operator matches nothing.
    pub fn of_value(selector: &Value) -> Self {
        let labels = selector["matchLabels"].as_object().or(selector.as_object()).into_iter().flatten();
        let labels = labels.filter_map(|(key, value)| Some((key.clone(), Test::Equal(value.as_str()?.to_owned()))));
        let expressions = selector["matchExpressions"].as_array().into_iter().flatten().map(|expression| {
            let values = expression["values"].as_array().into_iter().flatten().filter_map(Value::as_str).map(str::to_owned);
            let test = match expression["operator"].as_str() {
                Some("In") => Test::In(values.collect()),
                Some("NotIn") => Test::NotIn(values.collect()),
                Some("Exists") => Test::Exists,
                Some("DoesNotExist") => Test::Absent,
                _ => Test::In(BTreeSet::new()),
            };
            (expression["key"].as_str().unwrap_or_default().to_owned(), test)
        });
        Self::sorted(labels.chain(expressions).collect())
    }

    fn sorted(mut requirements: Vec<(String, Test)>) -> Self {
        requirements.sort_by(|a, b| a.0.cmp(&b.0));
        Self(requirements)
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub fn matches<'a>(&self, label: impl Fn(&str) -> Option<&'a str>) -> bool {
        self.0.iter().all(|(key, test)| test.accepts(label(key)))
    }
}

impl fmt::Display for Labels {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let list = |values: &BTreeSet<String>| values.iter().map(String::as_str).collect::<Vec<_>>().join(",");
        let terms = self.0.iter().map(|(key, test)| match test {
            Test::Exists => key.clone(),
            Test::Absent => format!("!{key}"),
            Test::Equal(value) => format!("{key}={value}"),
            Test::NotEqual(value) => format!("{key}!={value}"),
            Test::In(values) => format!("{key} in ({})", list(values)),
            Test::NotIn(values) => format!("{key} notin ({})", list(values)),
            Test::Above(limit) => format!("{key}>{limit}"),
            Test::Below(limit) => format!("{key}<{limit}"),
        });
        f.write_str(&terms.collect::<Vec<_>>().join(","))
    }
}

/// Collects parsed requirements. `forms` describes the valid ones for the error message.
fn collect(parsed: impl Iterator<Item = Option<(String, Test)>>, forms: &str) -> Result<Vec<(String, Test)>> {
    let checked = parsed.enumerate().map(|(index, requirement)| {
        if index >= MAX_REQUIREMENTS {
            return Err(Failure::bad_request(format!("a selector can have at most {MAX_REQUIREMENTS} requirements")));
        }
        requirement.ok_or_else(|| Failure::bad_request(format!("requirement {} of the selector must be {forms}", index + 1)))
    });
    checked.collect()
}

fn label_requirement(term: &str) -> Option<(String, Test)> {
    if let Some(key) = term.strip_prefix('!') {
        return Some((label_key(key.trim_start())?, Test::Absent));
    }
    let (key, rest) = term.split_at(term.find(|c: char| c.is_whitespace() || "=!<>".contains(c)).unwrap_or(term.len()));
    if rest.is_empty() {
        return Some((label_key(key)?, Test::Exists));
    }
    let mut operators = ["==", "=", "!=", ">", "<", "in", "notin"].into_iter();
    let (operator, operand) = operators.find_map(|operator| Some((operator, rest.trim_start().strip_prefix(operator)?)))?;
    let test = match operator {
        "!=" => Test::NotEqual(label_value(operand)?),
        ">" => Test::Above(label_value(operand)?.parse().ok()?),
        "<" => Test::Below(label_value(operand)?.parse().ok()?),
        "in" => Test::In(label_values(operand)?),
        "notin" => Test::NotIn(label_values(operand)?),
        _ => Test::Equal(label_value(operand)?),
    };
    Some((label_key(key)?, test))
}

fn label_key(key: &str) -> Option<String> {
    let is_domain =
        |text: &str| text.len() <= 253 && !text.contains(char::is_uppercase) && text.split('.').all(|part| is_word(part, "-"));
    let is_valid = key.split_once('/').map_or(is_name(key), |(prefix, name)| is_domain(prefix) && is_name(name));
    is_valid.then(|| key.to_owned())
}

fn label_value(text: &str) -> Option<String> {
    let value = text.trim();
    (value.is_empty() || is_name(value)).then(|| value.to_owned())
}

fn label_values(text: &str) -> Option<BTreeSet<String>> {
    text.trim().strip_prefix('(')?.strip_suffix(')')?.split(',').map(label_value).collect()
}

fn is_name(text: &str) -> bool {
    text.len() <= 63 && is_word(text, "-_.")
}

/// Whether text consists of letters and digits, with any of the `separators` between them.
fn is_word(text: &str, separators: &str) -> bool {
    let is_plain = |c: char| c.is_ascii_alphanumeric();
    text.starts_with(is_plain) && text.ends_with(is_plain) && text.chars().all(|c| is_plain(c) || separators.contains(c))
}

/// A field selector. An empty one matches everything.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Fields(Vec<(String, Test)>);

impl Fields {
    pub fn parse(text: &str) -> Result<Self> {
        let mut is_escaped = false;
        let terms = text.split(|c: char| {
            let separates = c == ',' && !is_escaped;
            is_escaped = c == '\\' && !is_escaped;
            separates
        });
        collect(terms.filter(|term| !term.is_empty()).map(field_requirement), "field=value or field!=value").map(Self)
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns the paths of the fields that the selector reads.
    pub fn keys(&self) -> impl Iterator<Item = &str> {
        self.0.iter().map(|(key, _)| key.as_str())
    }

    /// Whether an object matches. A missing field counts as empty.
    pub fn matches<'a>(&self, field: impl Fn(&str) -> Option<&'a str>) -> bool {
        self.0.iter().all(|(key, test)| test.accepts(field(key).or(Some(""))))
    }
}

fn field_requirement(term: &str) -> Option<(String, Test)> {
    let (key, value) = term.split_once('=')?;
    Some(match key.strip_suffix('!') {
        Some(key) => (key.to_owned(), Test::NotEqual(unescape(value)?)),
        None => (key.to_owned(), Test::Equal(unescape(value.strip_prefix('=').unwrap_or(value))?)),
    })
}

fn unescape(text: &str) -> Option<String> {
    let (mut value, mut chars) = (String::new(), text.chars());
    while let Some(c) = chars.next() {
        value.push(match c {
            '\\' => chars.next().filter(|next| "\\,=".contains(*next))?,
            '=' => return None,
            _ => c,
        });
    }
    Some(value)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn label_selectors_match_and_print() {
        let labels = json!({"app": "web", "a.io/n": "3"});
        let matching = ["", "app == web, !x", "app in (db, web),x notin(a)", "x!=a", "a.io/n>2,a.io/n<4", "app"];
        for text in matching.into_iter().chain(["x=", "app!=web", "x in ()", "app>1", "app,x", "!app"]) {
            let selector = Labels::parse(text).unwrap();
            assert_eq!(selector.matches(|key| labels[key].as_str()), matching.contains(&text), "{text}");
            assert_eq!(Labels::parse(&selector.to_string()).unwrap(), selector);
        }
        for text in ["a,", "=b", "a in (b", "a b", "!a=b", "a=b=c", "A/b", "a>b", ["a"; 300].join(",").as_str()] {
            assert!(Labels::parse(text).is_err(), "{text}");
        }
    }

    #[test]
    fn selectors_are_read_from_objects() {
        let selector = json!({"matchLabels": {"b": "1"}, "matchExpressions": [{"key": "a", "operator": "In", "values": ["x"]}]});
        assert_eq!(Labels::of_value(&selector).to_string(), "a in (x),b=1");
        assert_eq!(Labels::of_value(&selector["matchLabels"]).to_string(), "b=1");
    }

    #[test]
    fn field_selectors_have_escapes() {
        let selector = Fields::parse(r"a==x\,y,b=,c!=z").unwrap();
        assert_eq!(selector.keys().collect::<Vec<_>>(), ["a", "b", "c"]);
        assert!(selector.matches(|key| (key == "a").then_some("x,y")));
        assert!(!selector.matches(|_| None));
        assert!(["a", "a=b=c", r"a=\b"].iter().all(|text| Fields::parse(text).is_err()));
    }
}
