//! Consul's filter expressions, such as `Service.Port == 80 and "v1" in Tags`. A filter is evaluated against the JSON form of
//! each element of a list.
//!
//! The supported operators are `==`, `!=`, `in`, `not in`, `contains`, `not contains`, `matches`, `not matches`, `is empty` and
//! `is not empty`. They can be combined with `and`, `or`, `not` and parentheses.

mod tokens;

use model::{Error, Result, error::sanitise_message};
use regex::bytes::{Regex, RegexBuilder};
use serde_json::Value;
use tokens::Token;

/// The maximum length of a filter expression in bytes.
const LENGTH_MAX: usize = 4096;
/// The maximum nesting depth of parentheses and `not` in a filter.
const DEPTH_MAX: usize = 32;
/// The operators between a selector and a value.
const OPERATORS: [&str; 6] = ["==", "!=", "is", "in", "contains", "matches"];
/// The maximum size of one compiled regular expression in bytes.
const REGEX_SIZE_MAX: usize = 256 * 1024;

/// A parsed filter expression.
#[derive(Clone, Debug)]
pub enum Filter {
    /// Matches if all the sub-filters match (`and`).
    All(Vec<Filter>),
    /// Matches if any of the sub-filters matches (`or`).
    Any(Vec<Filter>),
    /// Matches if the sub-filter does not match (`not`).
    Not(Box<Filter>),
    /// Matches if a field passes a test. If the path goes through a list, it is enough for the field of one element to pass.
    Field {
        /// The selector, split into its parts.
        path: Vec<String>,
        /// The test that is applied to the selected field.
        test: Test,
        /// Whether the field has to fail the test instead, as with `!=` or `not in`.
        negated: bool,
    },
}

/// A test of one field.
#[derive(Clone, Debug)]
pub enum Test {
    /// The field equals this value.
    Is(String),
    /// The field contains this value as an array element, an object key or a substring.
    Has(String),
    /// The field is a string that matches this regular expression.
    Matches(Regex),
    /// The field is absent or empty.
    Empty,
}

impl Filter {
    /// Parses a filter expression.
    pub fn parse(text: &str) -> Result<Self> {
        if text.len() > LENGTH_MAX {
            return Err(Error::usage(format!("the filter has {} characters, and at most {LENGTH_MAX} are allowed", text.len())));
        }
        let mut reader = Parser { tokens: tokens::tokenise(text)?, position: 0 };
        let filter = reader.parse_or(0)?;
        match reader.next() {
            None => Ok(filter),
            Some(word) => Err(word.unexpected()),
        }
    }

    /// Whether a JSON value matches the filter.
    pub fn matches(&self, value: &Value) -> bool {
        match self {
            Self::All(parts) => parts.iter().all(|part| part.matches(value)),
            Self::Any(parts) => parts.iter().any(|part| part.matches(value)),
            Self::Not(part) => !part.matches(value),
            Self::Field { path, test, negated } => any_field(Some(value), path, &|found| test.passes(found) != *negated),
        }
    }

    /// Rejects selectors that do not exist in `sample`, because they would silently match nothing. An empty object in the sample
    /// stands for a map with arbitrary keys.
    pub fn validate(&self, sample: &Value) -> Result<()> {
        match self {
            Self::All(parts) | Self::Any(parts) => parts.iter().try_for_each(|part| part.validate(sample)),
            Self::Not(part) => part.validate(sample),
            Self::Field { path, test, .. } => match selector_fault(sample, path, test) {
                Some(why) => Err(Error::usage(sanitise_message(format!("the filter's selector {:?} {why}", path.join("."))))),
                None => Ok(()),
            },
        }
    }
}

impl Test {
    fn passes(&self, found: Option<&Value>) -> bool {
        match self {
            Self::Is(wanted) => found.is_some_and(|found| equals(found, wanted)),
            Self::Has(wanted) => found.is_some_and(|found| contains(found, wanted)),
            Self::Matches(regex) => found.and_then(Value::as_str).is_some_and(|text| regex.is_match(text.as_bytes())),
            Self::Empty => found.is_none_or(is_empty),
        }
    }
}

/// Whether any of the fields at `path` satisfies `passes`. A path that goes through a list selects one field for each element.
fn any_field(value: Option<&Value>, path: &[String], passes: &dyn Fn(Option<&Value>) -> bool) -> bool {
    match (value, path.split_first()) {
        (Some(Value::Array(elements)), Some(_)) => elements.iter().any(|element| any_field(Some(element), path, passes)),
        (Some(value), Some((first, rest))) => any_field(value.get(first), rest, passes),
        _ => passes(value),
    }
}

fn selector_fault(sample: &Value, path: &[String], test: &Test) -> Option<String> {
    match (sample, path.split_first()) {
        (Value::Array(_) | Value::Object(_), None) if matches!(test, Test::Is(_) | Test::Matches(_)) => {
            Some("has several values: use `in`, `contains` or `is empty`".to_owned())
        }
        (_, None) => None,
        (Value::Array(elements), Some(_)) if !elements.is_empty() => selector_fault(&elements[0], path, test),
        (Value::Object(fields), Some(_)) if fields.is_empty() => None,
        (Value::Object(fields), Some((first, rest))) => match fields.get(first) {
            Some(field) => selector_fault(field, rest, test),
            None => Some(format!("is not known: use {}", fields.keys().map(String::as_str).collect::<Vec<_>>().join(", "))),
        },
        (_, Some((first, _))) => Some(format!("is not known: there is no field {first:?}")),
    }
}

fn equals(found: &Value, wanted: &str) -> bool {
    match found {
        Value::String(text) => text == wanted,
        Value::Number(number) => number.to_string() == wanted,
        Value::Bool(is) => is.to_string() == wanted,
        _ => false,
    }
}

fn contains(found: &Value, wanted: &str) -> bool {
    match found {
        Value::Array(elements) => elements.iter().any(|element| equals(element, wanted)),
        Value::Object(fields) => fields.contains_key(wanted),
        Value::String(text) => text.contains(wanted),
        _ => false,
    }
}

fn is_empty(found: &Value) -> bool {
    match found {
        Value::Null => true,
        Value::Array(elements) => elements.is_empty(),
        Value::Object(fields) => fields.is_empty(),
        Value::String(text) => text.is_empty(),
        _ => false,
    }
}

struct Parser {
    tokens: Vec<Token>,
    position: usize,
}

impl Parser {
    fn next(&mut self) -> Option<Token> {
        self.position += 1;
        self.tokens.get(self.position - 1).cloned()
    }

    /// Consumes the next token if it is `word`, and returns whether it did.
    fn consume(&mut self, word: &str) -> bool {
        let is = matches!(self.tokens.get(self.position), Some(Token::Plain(next)) if next == word);
        self.position += usize::from(is);
        is
    }

    fn parse_or(&mut self, depth: usize) -> Result<Filter> {
        let mut parts = vec![self.parse_and(depth)?];
        while self.consume("or") {
            parts.push(self.parse_and(depth)?);
        }
        Ok(Filter::Any(parts))
    }

    fn parse_and(&mut self, depth: usize) -> Result<Filter> {
        let mut parts = vec![self.parse_term(depth)?];
        while self.consume("and") {
            parts.push(self.parse_term(depth)?);
        }
        Ok(Filter::All(parts))
    }

    fn parse_term(&mut self, depth: usize) -> Result<Filter> {
        if depth > DEPTH_MAX {
            return Err(Error::usage(format!("the filter is nested deeper than {DEPTH_MAX}")));
        }
        if self.consume("not") {
            return Ok(Filter::Not(Box::new(self.parse_term(depth + 1)?)));
        }
        if self.consume("(") {
            let inner = self.parse_or(depth + 1)?;
            return if self.consume(")") { Ok(inner) } else { Err(Error::usage("a parenthesis in the filter is not closed")) };
        }
        self.parse_comparison()
    }

    /// Parses a comparison: a selector, an operator and a value. With `in`, the value comes first.
    fn parse_comparison(&mut self) -> Result<Filter> {
        let ends = || Error::usage("the filter ends too early");
        let left = self.next().ok_or_else(ends)?;
        let not = self.consume("not");
        let verb = match self.next().ok_or_else(ends)? {
            Token::Plain(verb) if OPERATORS.contains(&verb.as_str()) => verb,
            other => return Err(other.unexpected()),
        };
        let negated = not != (verb == "!=" || verb == "is" && self.consume("not"));
        let right = self.next().ok_or_else(ends)?;
        let (path, test) = match verb.as_str() {
            "is" if right == Token::Plain("empty".to_owned()) => (left.path(), Test::Empty),
            "is" => return Err(Error::usage("after `is` comes `empty`")),
            "in" => (right.path(), Test::Has(left.text())),
            "contains" => (left.path(), Test::Has(right.text())),
            "matches" => (left.path(), Test::Matches(regex(&right.text())?)),
            _ => (left.path(), Test::Is(right.text())),
        };
        Ok(Filter::Field { path, test, negated })
    }
}

/// Compiles a regular expression. Classes such as `\w` match only ASCII, as in Go.
fn regex(pattern: &str) -> Result<Regex> {
    let regex = RegexBuilder::new(pattern).unicode(false).size_limit(REGEX_SIZE_MAX).build();
    regex.map_err(|_| {
        Error::usage(sanitise_message(format!("the filter's regular expression {pattern:?} is invalid or too large")))
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn common_filters_evaluate_correctly() {
        let value = json!({
            "Node": {"Node": "n1", "Meta": {"os": "linux", "a.b/c": "d"}},
            "Service": {"Service": "web", "Port": 80, "Tags": ["v1", "eu", "rule=Host(`a`) && H(\"b\")"], "Meta": {}},
            "Checks": [{"Status": "passing"}, {"Status": "warning"}],
        });
        for (text, want) in [
            ("Service.Service == web", true),
            ("Service.Port == 80", true),
            ("Service.Port==\"81\"", false),
            ("Service.Port != 81 and Node.Node == `n1`", true),
            ("v1 in Service.Tags", true),
            ("\"v2\" in Service.Tags", false),
            ("\"v2\" not in Service.Tags", true),
            ("Service.Tags contains \"eu\"", true),
            ("Node.Meta.os == linux", true),
            ("os in Node.Meta", true),
            ("Service.Meta is empty", true),
            ("Service.Tags is not empty", true),
            ("not (Service.Port == 80 or Service.Port == 81)", false),
            ("Service.Port == 1 or Node.Node == n1 and Service.Port == 80", true),
            ("Checks.Status == passing", true),
            ("Service.Nothing == x", false),
            ("Checks.Status == warning and Checks.Status != passing", true),
            ("not Checks.Status == warning", false),
            (r#""rule=Host(`a`) && H(\"b\")" in Service.Tags"#, true),
            (r#"Node.Meta["a.b/c"] == d and "/Node/Meta/a.b~1c" == d and Node[`Meta`].os == linux"#, true),
            (r#"Service.Service matches "(?i)^W\w+$" and Node.Node not matches `\d\d`"#, true),
            ("Node.Meta.zone != a", true),
        ] {
            assert_eq!(Filter::parse(text).unwrap().matches(&value), want, "{text}");
        }
    }

    #[test]
    fn selectors_must_exist_and_fit_their_operator() {
        let sample = json!({"Service": {"Port": 0, "Tags": [], "Meta": {}}, "Checks": [{"Status": ""}]});
        let validate = |text: &str| Filter::parse(text).unwrap().validate(&sample);
        assert!(validate("Service.Meta.any == a and a in Service.Tags and Checks.Status == b").is_ok());
        for text in ["Port == 1", "not (Service.port == 1)", "Service.Port.x == 1", "Checks.Name == a", "Service.Tags == a"] {
            assert!(validate(text).is_err(), "{text}");
        }
    }

    #[test]
    fn invalid_filters_are_rejected() {
        for text in
            ["", "a", "a ==", "a == b c", "(a == b", "a is full", "a ~ b", "\"a", "a == b and", "a[b] == c", "a matches `(`"]
        {
            assert!(Filter::parse(text).is_err(), "{text}");
        }
        assert!(Filter::parse(&"(".repeat(100)).is_err());
    }

    proptest::proptest! {
        #[test]
        fn parsing_never_panics(text in r#"[a-z."`()=! é\[\]\\]{0,60}"#) {
            drop(Filter::parse(&text));
        }
    }
}
