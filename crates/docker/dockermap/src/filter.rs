//! Docker's filters, and its rules for combining them.

use api::{Error, Result, Timestamp};
use regex::{Regex, RegexBuilder};
use serde_json::Value;
use std::{collections::BTreeMap, str::FromStr};

/// The maximum number of filters in one request.
const FILTERS_MAX: usize = 1000;
/// The maximum size of the compiled `name` filters, in bytes.
const PATTERN_MAX_BYTES: usize = 1 << 20;

/// A flag value of the form `key=value`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PairArg(pub String, pub String);

impl FromStr for PairArg {
    type Err = Error;
    fn from_str(text: &str) -> Result<Self> {
        match text.split_once('=') {
            Some((key, value)) if !key.is_empty() => Ok(Self(key.to_owned(), value.to_owned())),
            _ => Err(Error::usage(format!("{text:?} is not of the form key=value"))),
        }
    }
}

/// The `filters` parameter of a request.
#[derive(Clone, Debug, Default)]
pub struct Filters(pub Vec<PairArg>);

impl Filters {
    /// Parses `{"key": ["value"]}` or `{"key": {"value": true}}`. `known` has the valid keys, separated by spaces.
    pub fn parse(text: &str, known: &str) -> Result<Self> {
        let invalid = || Error::usage("invalid filter: write a JSON object with a list of texts for each key");
        let mut all = Vec::new();
        for (key, values) in serde_json::from_str::<BTreeMap<String, Value>>(text).map_err(|_| invalid())? {
            if !known.split(' ').any(|one| one == key) {
                return Err(Error::usage(format!("invalid filter '{key}': use {}", known.replace(' ', ", "))));
            }
            let values: Vec<String> = match values {
                Value::Object(set) => set.into_iter().map(|(value, _)| value).collect(),
                list => serde_json::from_value(list).map_err(|_| invalid())?,
            };
            all.extend(values.into_iter().map(|value| PairArg(key.clone(), value)));
        }
        if all.len() > FILTERS_MAX {
            return Err(Error::usage(format!("the request has {} filters, and the limit is {FILTERS_MAX}", all.len())));
        }
        Ok(Self(all))
    }

    pub fn values<'a>(&'a self, key: &'a str) -> impl Iterator<Item = &'a str> {
        self.0.iter().filter(move |one| one.0 == key).map(|one| one.1.as_str())
    }

    /// Returns the value of a filter that is true or false.
    pub fn boolean(&self, key: &str) -> Result<Option<bool>> {
        match Vec::from_iter(self.values(key))[..] {
            [] => Ok(None),
            ["true" | "1"] => Ok(Some(true)),
            ["false" | "0"] => Ok(Some(false)),
            _ => Err(Error::usage(format!("invalid filter '{key}': use true or false"))),
        }
    }

    /// Whether an object passes. This checks `label` and `label!`, and `holds` tests the key and value of any other filter.
    pub fn matches(&self, labels: &BTreeMap<String, String>, holds: impl Fn(&str, &str) -> bool) -> bool {
        matches_all(&self.0, |PairArg(key, value)| match key.as_str() {
            "label" => has_label(labels, value),
            "label!" => !has_label(labels, value),
            _ => holds(key, value),
        })
    }

    /// Returns a regular expression that matches if any `name` filter does, or if there is none.
    pub fn name_pattern(&self) -> Result<Regex> {
        let pattern = Vec::from_iter(self.values("name").map(|text| format!("(?:{text})"))).join("|");
        let compiled = RegexBuilder::new(&pattern).size_limit(PATTERN_MAX_BYTES).build();
        compiled.map_err(|_| Error::usage("invalid filter 'name': write a part of the name, or a regular expression"))
    }

    /// Returns the time before which a pruned object must have been created.
    pub fn until(&self, now: Timestamp) -> Result<Timestamp> {
        self.values("until").try_fold(Timestamp(u64::MAX), |earliest, text| Ok(crate::time::parse(text, now)?.min(earliest)))
    }
}

/// Whether an object passes all filters, where `holds` tests a single filter.
///
/// Filters with the same key are combined with OR, and different keys with AND. Every `label` filter must match, because an
/// object can have many labels.
pub fn matches_all(filters: &[PairArg], holds: impl Fn(&PairArg) -> bool) -> bool {
    let alternatives = |one: &PairArg| filters.iter().filter(|other| other.0 == one.0).any(&holds);
    let mut groups = filters.chunk_by(|one, next| one.0 == next.0);
    groups.all(|group| if group[0].0 == "label" { group.iter().all(&holds) } else { alternatives(&group[0]) })
}

/// Whether `labels` contains the label in a `label=key` or `label=key=value` filter.
pub fn has_label(labels: &BTreeMap<String, String>, filter: &str) -> bool {
    match filter.split_once('=') {
        Some((key, value)) => labels.get(key).is_some_and(|has| has == value),
        None => labels.contains_key(filter),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn label_filters_must_all_match_and_other_keys_need_one_match() {
        let kept = |filters: &str| {
            let filters: Vec<PairArg> = filters.split(' ').map(|filter| filter.parse().unwrap()).collect();
            matches_all(&filters, |PairArg(_, value)| ["a", "b"].contains(&value.as_str()))
        };
        for (filters, is) in [
            ("label=a label=b", true),
            ("label=a label=c", false),
            ("name=a name=c", true),
            ("name=c name=d", false),
            ("name=a label=c", false),
            ("name=a status=b label=a", true),
        ] {
            assert_eq!(kept(filters), is, "{filters}");
        }
    }
}
