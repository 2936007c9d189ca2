//! A position in an object, with the checks that rules are made of.
//!
//! The checks of a value pass if it is absent, apart from `required`. A list of words is one string, separated by spaces.
//! Messages never quote a value, which may be a secret.

use std::cell::RefCell;
use std::collections::BTreeSet;

use serde_json::Value;

use super::syntax::{PORT_NAME, Syntax};
use crate::defaults::edit::is_empty;
use crate::failure::Cause;

/// The most causes in one failure, which bounds the size of the answer.
const MAX_CAUSES: usize = 50;
/// The most characters of a key that a path or message shows.
pub(super) const MAX_KEY_SHOWN: usize = 100;

pub(super) struct Field<'a> {
    pub(super) value: &'a Value,
    path: String,
    causes: &'a RefCell<Vec<Cause>>,
}

impl<'a> Field<'a> {
    pub(super) fn root(value: &'a Value, causes: &'a RefCell<Vec<Cause>>) -> Self {
        Self { value, path: String::new(), causes }
    }

    /// Returns the field at a dotted path.
    pub(super) fn at(&self, path: &str) -> Self {
        let value = path.split('.').fold(self.value, |value, key| &value[key]);
        let path = if self.path.is_empty() { path.to_owned() } else { format!("{}.{path}", self.path) };
        Self { value, path, causes: self.causes }
    }

    /// Returns the field at a dotted path if it is present.
    pub(super) fn get(&self, path: &str) -> Option<Self> {
        Some(self.at(path)).filter(Self::is_set)
    }

    /// Returns the fields at those of the paths that are present.
    pub(super) fn present(&self, paths: &str) -> Vec<Self> {
        paths.split(' ').filter_map(|path| self.get(path)).collect()
    }

    /// Returns the field with a name that may contain dots.
    pub(super) fn child(&self, key: &str) -> Self {
        let dot = if self.path.is_empty() { "" } else { "." };
        Self { value: &self.value[key], path: format!("{}{dot}{key:.MAX_KEY_SHOWN$}", self.path), causes: self.causes }
    }

    /// Returns the entry of a map.
    pub(super) fn entry(&self, key: &str) -> Self {
        Self { value: &self.value[key], path: format!("{}[{key:.MAX_KEY_SHOWN$}]", self.path), causes: self.causes }
    }

    pub(super) fn keys(&self) -> Vec<&'a str> {
        self.value.as_object().into_iter().flatten().map(|(key, _)| key.as_str()).collect()
    }

    pub(super) fn item(&self, index: usize) -> Self {
        Self { value: &self.value[index], path: format!("{}[{index}]", self.path), causes: self.causes }
    }

    /// Returns the items of the list at a dotted path.
    pub(super) fn list(&self, path: &str) -> impl Iterator<Item = Field<'a>> + use<'a> {
        let list = self.at(path);
        (0..list.value.as_array().map_or(0, Vec::len)).map(move |index| list.item(index))
    }

    pub(super) fn text(&self) -> &'a str {
        self.value.as_str().unwrap_or_default()
    }

    pub(super) fn number(&self) -> i64 {
        self.value.as_i64().unwrap_or_default()
    }

    pub(super) fn is_set(&self) -> bool {
        !self.value.is_null() && self.value.as_str() != Some("")
    }

    pub(super) fn is_empty(&self) -> bool {
        is_empty(self.value)
    }

    pub(super) fn is_among(&self, words: &str) -> bool {
        words.split(' ').any(|word| word == self.text())
    }

    pub(super) fn report(&self, reason: &'static str, message: String) {
        let mut causes = self.causes.borrow_mut();
        if causes.len() < MAX_CAUSES {
            causes.push(Cause { reason, field: self.path.clone(), message });
        }
    }

    pub(super) fn invalid_if(&self, condition: bool, rule: &str) {
        if condition {
            self.report("FieldValueInvalid", format!("Invalid value: {rule}"));
        }
    }

    pub(super) fn forbidden_if(&self, condition: bool, rule: &str) {
        if condition {
            self.report("FieldValueForbidden", format!("Forbidden: {rule}"));
        }
    }

    pub(super) fn missing_if(&self, condition: bool, rule: &str) {
        if condition {
            self.report("FieldValueRequired", format!("Required value: {rule}"));
        }
    }

    pub(super) fn unsupported_if(&self, condition: bool, words: &str) {
        if condition {
            self.report("FieldValueNotSupported", format!("Unsupported value: supported values: {}", words.replace(' ', ", ")));
        }
    }

    pub(super) fn limit_bytes(&self, bytes: usize, max: usize) {
        if bytes > max {
            self.report("FieldValueTooLong", format!("Too long: may not be more than {max} bytes"));
        }
    }

    pub(super) fn required(&self) -> &Self {
        if self.is_empty() && !self.value.is_object() {
            self.report("FieldValueRequired", "Required value".to_owned());
        }
        self
    }

    /// Refuses a present field unless it is allowed.
    pub(super) fn only_if(&self, is_allowed: bool, rule: &str) -> &Self {
        self.forbidden_if(self.is_set() && !is_allowed, rule);
        self
    }

    pub(super) fn follows(&self, syntax: Syntax) {
        self.invalid_if(self.is_set() && !(syntax.accepts)(self.text()), syntax.rule);
    }

    pub(super) fn one_of(&self, words: &str) {
        self.unsupported_if(self.is_set() && !self.is_among(words), words);
    }

    pub(super) fn between(&self, min: i64, max: i64) {
        if let Some(number) = self.value.as_i64() {
            self.invalid_if(!(min..=max).contains(&number), &format!("must be between {min} and {max}, inclusive"));
        }
    }

    pub(super) fn at_least(&self, min: i64) {
        if let Some(number) = self.value.as_i64() {
            self.invalid_if(number < min, &format!("must be greater than or equal to {min}"));
        }
    }

    pub(super) fn not_negative(&self, paths: &str) {
        self.present(paths).iter().for_each(|field| field.at_least(0));
    }

    /// Checks the number or name of a port.
    pub(super) fn port(&self) {
        if self.value.is_string() { self.follows(PORT_NAME) } else { self.between(1, 65_535) }
    }

    pub(super) fn protocol(&self) {
        self.at("protocol").one_of("SCTP TCP UDP");
    }

    /// Checks that exactly one of the fields is present.
    pub(super) fn exactly_one(&self, keys: &str) {
        let (present, rule) = (self.present(keys), format!("must have exactly one of {}", keys.replace(' ', ", ")));
        self.missing_if(present.is_empty(), &rule);
        present.iter().skip(1).for_each(|field| field.forbidden_if(true, &rule));
    }

    /// Checks that no earlier field had the same text.
    pub(super) fn unique(&self, seen: &mut BTreeSet<&'a str>) -> &Self {
        self.duplicate_if(self.is_set() && !seen.insert(self.text()));
        self
    }

    pub(super) fn duplicate_if(&self, condition: bool) {
        if condition {
            self.report("FieldValueDuplicate", "Duplicate value".to_owned());
        }
    }
}
