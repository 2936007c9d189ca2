//! Label selectors, which choose objects by their labels.

use crate::Error;
use std::{collections::BTreeMap, str::FromStr};

/// A list of requirements that the labels of an object must all meet, such as `team=a,tier!=db,backup,!canary`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Selector(Vec<Requirement>);

#[derive(Clone, Debug, PartialEq, Eq)]
struct Requirement {
    key: String,
    /// The value that the label is compared with, or `None` if only its presence counts.
    value: Option<String>,
    is_negated: bool,
}

impl Selector {
    /// Returns the selector for label filters in Docker's form, each `key` or `key=value`. Commas, spaces and `!` have no special
    /// meaning in them.
    pub fn of_filters(filters: &[String]) -> Self {
        let requirement = |filter: &String| {
            let (key, value) = filter.split_once('=').map_or((filter.as_str(), None), |(key, value)| (key, Some(value)));
            Requirement { key: key.to_owned(), value: value.map(str::to_owned), is_negated: false }
        };
        Self(filters.iter().map(requirement).collect())
    }

    /// Whether these labels meet every requirement. As in Kubernetes, `key!=value` also matches if there is no such label.
    pub fn matches(&self, labels: &BTreeMap<String, String>) -> bool {
        self.0.iter().all(|Requirement { key, value, is_negated }| {
            labels.get(key).is_some_and(|actual| value.as_ref().is_none_or(|value| value == actual)) != *is_negated
        })
    }
}

impl FromStr for Selector {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self, Error> {
        if text.trim().is_empty() {
            return Ok(Self::default());
        }
        text.split(',').map(|term| Requirement::parse(term.trim())).collect::<Result<_, _>>().map(Self)
    }
}

impl Requirement {
    fn parse(term: &str) -> Result<Self, Error> {
        let (key, value, is_negated) = match term.split_once('=') {
            Some((key, value)) => match key.strip_suffix('!') {
                Some(key) => (key, Some(value), true),
                None => (key, Some(value.strip_prefix('=').unwrap_or(value)), false),
            },
            None => term.strip_prefix('!').map_or((term, None, false), |key| (key, None, true)),
        };
        let key = key.trim();
        if key.is_empty() || key.contains(|c: char| c == '!' || c.is_whitespace()) {
            return Err(Error::usage(format!("{term:?} is not a label requirement: use key=value, key!=value, key or !key")));
        }
        Ok(Self { key: key.to_owned(), value: value.map(|value| value.trim().to_owned()), is_negated })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_requirement_must_hold() {
        let labels = BTreeMap::from([("team".to_owned(), "a".to_owned()), ("backup".to_owned(), String::new())]);
        let matches = |text: &str| text.parse::<Selector>().unwrap().matches(&labels);
        for text in ["", "team=a", "team==a", "team!=b", "tier!=db", "backup", "backup=", "!canary", "team = a, backup"] {
            assert!(matches(text), "{text}");
        }
        for text in ["team=b", "team!=a", "tier=db", "canary", "!backup", "team=a,canary"] {
            assert!(!matches(text), "{text}");
        }
    }

    #[test]
    fn a_filter_is_taken_literally() {
        let labels = BTreeMap::from([("hosts".to_owned(), "a, b=c".to_owned())]);
        let matches = |filter: &str| Selector::of_filters(&[filter.to_owned()]).matches(&labels);
        assert!(matches("hosts") && matches("hosts=a, b=c"));
        for filter in ["", "hosts=a", "hosts==a, b=c", "hosts!=x", "!other"] {
            assert!(!matches(filter), "{filter}");
        }
    }

    #[test]
    fn a_malformed_requirement_is_rejected() {
        for text in ["=a", "!", "a,,b", "!a=b", "team in (a)"] {
            assert!(text.parse::<Selector>().is_err(), "{text}");
        }
    }
}
