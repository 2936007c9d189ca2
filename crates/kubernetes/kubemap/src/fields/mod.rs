//! The verdict on each field of the stored kinds.
//!
//! In `table.txt`, a line with names of types starts a section. Each further line has fields, a verdict and a note, separated by
//! ` | `. `field=A,B` lists the values that cause no warning or refusal, besides empty ones, and `field=*` stands for all values.
//! The field `*` gives a whole kind one verdict.

#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::sync::LazyLock;

use kubeobject::failure::Cause;
use kubeobject::schema::{self, Node};
use kubeobject::{Failure, Kind};
use serde_json::Value;

const SOURCE: &str = include_str!("table.txt");

/// The section with the fields that all kinds and templates have.
const COMMON: &str = "Object";

/// The rules by type and field. The tests fail if a line is malformed.
static TABLE: LazyLock<BTreeMap<&str, BTreeMap<&str, Rule>>> = LazyLock::new(|| {
    let mut table = BTreeMap::<_, BTreeMap<_, _>>::new();
    let mut types = "";
    for line in SOURCE.lines() {
        let Some((fields, verdict, note)) = parse_row(line) else {
            types = line;
            continue;
        };
        for field in fields.split(' ') {
            let (field, accepted) = field.split_once('=').unwrap_or((field, ""));
            for name in types.split(' ') {
                table.entry(name).or_default().insert(field, Rule { verdict, accepted, note });
            }
        }
    }
    table
});

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Verdict {
    Supported,
    Differs,
    NoEffect,
    Harmless,
    Refused,
}

impl Verdict {
    const ALL: [Self; 5] = [Self::Supported, Self::Differs, Self::NoEffect, Self::Harmless, Self::Refused];

    const fn as_str(self) -> &'static str {
        match self {
            Self::Supported => "supported",
            Self::Differs => "differs",
            Self::NoEffect => "no effect",
            Self::Harmless => "harmless",
            Self::Refused => "refused",
        }
    }

    /// Whether the fields inside the value have verdicts of their own.
    const fn has_parts(self) -> bool {
        matches!(self, Self::Supported | Self::Differs)
    }
}

#[derive(Clone, Copy)]
struct Rule {
    verdict: Verdict,
    /// The values that cause no warning or refusal, separated by commas.
    accepted: &'static str,
    note: &'static str,
}

impl Rule {
    fn find(type_name: &str, field: &str) -> Option<Self> {
        [(type_name, field), (COMMON, field), (type_name, "*")]
            .into_iter()
            .find_map(|(name, key)| TABLE.get(name)?.get(key).copied())
    }

    fn accepts(self, value: &Value) -> bool {
        let is_listed = |text: &str| self.accepted.split(',').any(|one| one == text);
        self.accepted == "*"
            || match value {
                Value::Null => true,
                Value::Bool(set) => !set,
                Value::Number(number) => is_listed(&number.to_string()),
                Value::String(text) => text.is_empty() || is_listed(text),
                Value::Array(items) => items.iter().all(|item| self.accepts(item)),
                Value::Object(fields) => fields.values().all(|item| self.accepts(item)),
            }
    }
}

fn parse_row(line: &str) -> Option<(&str, Verdict, &str)> {
    let (fields, rest) = line.split_once(" | ")?;
    let (word, note) = rest.split_once(" | ")?;
    Some((fields, Verdict::ALL.into_iter().find(|verdict| verdict.as_str() == word)?, note))
}

/// Returns the warnings for an object in its preferred version, or the fields that Roost refuses.
pub fn check(kind: Kind, document: &Value) -> Result<Vec<String>, Failure> {
    if kind.is_custom() {
        return Ok(Vec::new());
    }
    if let Some(rule) = Rule::find(kind.as_str(), "*") {
        let warning = || format!("this {} is stored, but has no effect. {}", kind.as_str(), rule.note);
        return Ok((rule.verdict == Verdict::NoEffect).then(warning).into_iter().collect());
    }
    let mut findings = Findings::default();
    if let Some(node) = schema::of(kind.preferred()) {
        findings.visit(node, document, "");
    }
    if findings.refused.is_empty() {
        return Ok(findings.warnings);
    }
    Err(Failure::invalid(kind, document["metadata"]["name"].as_str().unwrap_or_default(), findings.refused))
}

/// Returns the text that `kubectl explain` shows for a field.
pub fn describe(type_name: &str, field: &str) -> Option<String> {
    let is_known = TABLE.contains_key(type_name) || Kind::parse(type_name).is_some();
    let rule = Rule::find(type_name, field).filter(|_| is_known)?;
    Some(format!("{} (In Roost: {}.)", rule.note, rule.verdict.as_str()))
}

#[derive(Default)]
struct Findings {
    warnings: Vec<String>,
    refused: Vec<Cause>,
}

impl Findings {
    fn visit(&mut self, node: Node, value: &Value, path: &str) {
        if let (Some(inner), Some(items)) = (node.items(), value.as_array()) {
            for (index, item) in items.iter().enumerate() {
                self.visit(inner, item, &format!("{path}[{index}]"));
            }
        }
        let (Some(type_name), Some(fields)) = (node.type_name(), value.as_object()) else { return };
        for (name, value) in fields {
            let (Some(rule), Some(inner)) = (Rule::find(type_name, name), node.field(name)) else { continue };
            let path = if path.is_empty() { name.clone() } else { format!("{path}.{name}") };
            if rule.verdict.has_parts() {
                self.visit(inner, value, &path);
            }
            match rule.verdict {
                Verdict::Supported | Verdict::Harmless => {}
                _ if rule.accepts(value) => {}
                Verdict::Differs => self.warnings.push(format!("{path}: differs from Kubernetes. {}", rule.note)),
                Verdict::NoEffect => self.warnings.push(format!("{path}: has no effect. {}", rule.note)),
                Verdict::Refused => {
                    let message = format!("is not supported. {}", rule.note);
                    self.refused.push(Cause { reason: "FieldValueNotSupported", field: path, message });
                }
            }
        }
    }
}
