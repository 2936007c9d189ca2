//! Shapes describe what a stack file may contain, and where each value belongs in the API's JSON.

mod adjust;
mod convert;
mod forms;
mod sections;

pub use sections::{ANNOTATIONS, LABELS, Section, pod, sections};

use serde_json::Value;

/// The form of a value in a file.
#[derive(Clone)]
pub enum Shape {
    /// A value whose schema has no equivalent here. Only the API's type checks it.
    Any,
    Bool,
    Integer {
        min: i128,
        max: i128,
    },
    Text,
    Optional(Box<Self>),
    List(Box<Self>),
    Tuple(Vec<Self>),
    /// A mapping whose keys the user chooses.
    Map {
        has_names: bool,
        value: Box<Self>,
    },
    Record(Record),
    /// One of some words, or a mapping with one of the keys of `variants`.
    Choice {
        words: Vec<String>,
        variants: Record,
    },
    /// A value that can be written as one string. If it has no long shape, it must be.
    Short {
        form: &'static Form,
        long: Option<Box<Self>>,
    },
    /// The name of a file or variable, which stands for its content.
    Load(Origin, Encoding),
    /// A shape that the JSON Schema defines once.
    Named(String, Box<Self>),
}

impl Shape {
    /// Returns the shape of a value that is written only in this short form.
    pub const fn only(form: &'static Form) -> Self {
        Self::Short { form, long: None }
    }

    /// Returns this shape with a short form beside it.
    pub fn or_short(self, form: &'static Form) -> Self {
        Self::Short { form, long: Some(Box::new(self)) }
    }

    /// Returns the shape without its name.
    pub fn unnamed(&self) -> &Self {
        if let Self::Named(_, shape) = self { shape.unnamed() } else { self }
    }

    /// Returns the fields of a record, or of the long shape of a short form. Other shapes have none.
    pub fn fields(&self) -> &[Field] {
        match self {
            Self::Record(record) | Self::Choice { variants: record, .. } => &record.fields,
            Self::Named(_, shape) | Self::Optional(shape) | Self::Short { long: Some(shape), .. } => shape.fields(),
            _ => &[],
        }
    }
}

/// A mapping with fixed keys.
#[derive(Clone, Default)]
pub struct Record {
    pub fields: Vec<Field>,
    /// The keys that exclude each other.
    pub alternatives: Vec<String>,
    /// Whether one of the alternatives must be given.
    pub needs_one: bool,
    /// Whether the record describes a secret. Its errors then quote nothing, because the user may have written the value there.
    pub is_secret: bool,
}

impl Record {
    /// Creates a record whose keys can be combined freely.
    pub fn new(fields: Vec<Field>) -> Self {
        Self { fields, ..Self::default() }
    }

    /// Requires exactly one of these keys.
    pub fn one_of(self, keys: &[&str]) -> Self {
        Self { alternatives: keys.iter().map(|key| (*key).to_owned()).collect(), needs_one: true, ..self }
    }
}

/// Computes a default from the other fields of a record, in the API's JSON.
pub type Implied = fn(&Value) -> Option<Value>;

/// One key of a record.
#[derive(Clone)]
pub struct Field {
    pub key: String,
    /// The keys that lead to the value in the record's JSON. If there are none, the value replaces the record.
    pub path: Vec<String>,
    /// The description for editors.
    pub about: String,
    pub shape: Shape,
    /// Whether the API requires the field.
    pub required: bool,
    /// The API's default, if its JSON shows the field when it has that value.
    pub default: Option<Value>,
    /// The default in files, if it differs from the API's.
    pub implied: Option<Implied>,
}

impl Field {
    /// Creates an optional field that has the same key in the API.
    pub fn new(key: &str, shape: Shape, about: &str) -> Self {
        let path = vec![key.to_owned()];
        Self { key: key.to_owned(), path, about: about.to_owned(), shape, required: false, default: None, implied: None }
    }

    /// Moves the field's value into nested objects of the record's JSON.
    pub fn below(mut self, parents: &[&str]) -> Self {
        self.path = parents.iter().map(|parent| (*parent).to_owned()).chain(self.path).collect();
        self
    }

    /// Returns the field's value in a record's JSON.
    pub fn get<'a>(&self, record: &'a Value) -> Option<&'a Value> {
        self.path.iter().try_fold(record, |value, key| value.get(key))
    }

    /// Sets the field's value in a record's JSON.
    pub fn set(&self, record: &mut Value, value: Value) {
        *self.path.iter().fold(record, |parent, key| &mut parent[key]) = value;
    }
}

/// A way to write a value as one string.
pub struct Form {
    /// What the string must be, for messages: `a size such as 512M`.
    pub expected: &'static str,
    /// Converts the string to the API's JSON.
    pub parse: fn(&str) -> Option<Value>,
    /// Converts the API's JSON to a string. The writer uses a long shape instead if the string loses anything.
    pub print: fn(&Value) -> Option<String>,
}

/// Where loaded content comes from.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Origin {
    File,
    Variable,
}

/// How loaded content becomes a string of the API.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Encoding {
    /// UTF-8, unchanged.
    Exact,
    /// Text in any encoding that `api::primitives::text` reads.
    Text,
    /// Like `Text`, without surrounding white space.
    Trimmed,
    /// Any bytes, in Base64.
    Bytes,
    /// Text without its final line ends, in Base64.
    Password,
    /// A webhook's signing secret, which is already in Base64 and may start with `whsec_`.
    SigningKey,
}
