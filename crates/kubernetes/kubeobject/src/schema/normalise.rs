//! Gives an object the form that it has after Go has decoded and encoded it.

use base64::Engine;
use base64::engine::{GeneralPurpose, GeneralPurposeConfig};
use serde_json::{Map, Value, json};

use super::{Alternative, Field, Flag, Node, Shape, Type, count_struct};
use crate::failure::{Failure, Result, WrongType};
use crate::quantity;
use crate::resource::Resource;

/// The number of unknown fields that are reported. Each may become a header of the response.
pub(crate) const MAX_UNKNOWN: usize = 100;

/// Go's decoder ignores the unused bits of the last character.
const BASE64: GeneralPurpose =
    GeneralPurpose::new(&base64::alphabet::STANDARD, GeneralPurposeConfig::new().with_decode_allow_trailing_bits(true));

/// Checks an object's types, removes its unknown fields and returns their paths, such as `spec.containers[0].imag`.
///
/// It drops nulls and optional zeros, and makes quantities, times and Base64 canonical. It adds the fields that Go always writes,
/// such as a container's `resources: {}` and `name: ""`, and a Service's `targetPort: 0`. Of a custom resource, it handles only
/// the metadata.
pub fn normalise(resource: &Resource, object: &mut Value) -> Result<Vec<String>> {
    let mut walk = Walk { resource, path: Vec::new(), unknown: Vec::new(), structs: 0 };
    if let Some(node) = super::of(resource) {
        walk.value(node.shape, object)?;
    } else if let Some(metadata) = object.get_mut("metadata") {
        walk.child(".metadata".to_owned(), Node::metadata().shape, metadata)?;
    }
    Ok(walk.unknown)
}

struct Walk<'a> {
    resource: &'a Resource,
    /// The steps to the current value, each as `.name` or `[index]`.
    path: Vec<String>,
    unknown: Vec<String>,
    structs: usize,
}

impl Walk<'_> {
    fn value(&mut self, shape: Shape, value: &mut Value) -> Result<()> {
        if value.is_null() {
            *value = shape.zero();
        }
        match (shape, value) {
            (Shape::Struct(definition), Value::Object(object)) => self.fields(definition, object)?,
            (Shape::Schema(_), Value::Object(object)) => self.keywords(object)?,
            (Shape::List(element) | Shape::Schema(Alternative::List(element)), Value::Array(items)) => {
                for (index, item) in items.iter_mut().enumerate() {
                    self.child(format!("[{index}]"), Shape::parse(element), item)?;
                }
            }
            (Shape::Map(element), Value::Object(entries)) => {
                for (key, entry) in entries {
                    self.child(format!(".{key}"), Shape::parse(element), entry)?;
                }
            }
            (_, value) => *value = scalar(shape, value.take()).ok_or_else(|| self.mismatch(shape))?,
        }
        Ok(())
    }

    fn child(&mut self, step: String, shape: Shape, value: &mut Value) -> Result<()> {
        self.path.push(step);
        self.value(shape, value)?;
        self.path.pop();
        Ok(())
    }

    fn fields(&mut self, definition: &'static Type<'static>, object: &mut Map<String, Value>) -> Result<()> {
        count_struct(&mut self.structs)?;
        let mut given = std::mem::take(object);
        for field in &definition.fields {
            let mut value = given.remove(field.name).unwrap_or_default();
            if value.is_null() && (field.has(Flag::Pointer) || field.omits(&field.shape().zero())) {
                continue;
            }
            self.child(format!(".{}", field.name), field.shape(), &mut value)?;
            if !field.omits(&value) {
                object.insert(field.name.to_owned(), value);
            }
        }
        for key in given.keys().take(MAX_UNKNOWN - self.unknown.len()) {
            self.unknown.push(format!("{}.{key}", self.path.concat()).split_off(1));
        }
        Ok(())
    }

    /// Normalises an OpenAPI schema. It visits only the given keywords, because a definition has thousands of small schemas.
    fn keywords(&mut self, object: &mut Map<String, Value>) -> Result<()> {
        let definition = Type::of_schemas();
        for (key, mut value) in std::mem::take(object) {
            match definition.and_then(|definition| definition.field(&key)) {
                Some(field) if !value.is_null() => {
                    self.child(format!(".{key}"), field.shape(), &mut value)?;
                    if !field.omits(&value) {
                        object.insert(key, value);
                    }
                }
                None if self.unknown.len() < MAX_UNKNOWN => {
                    self.unknown.push(format!("{}.{key}", self.path.concat()).split_off(1))
                }
                _ => {}
            }
        }
        Ok(())
    }

    fn mismatch(&self, shape: Shape) -> Failure {
        let expected = match shape {
            Shape::Bool => "true or false",
            Shape::Int32 => "a 32-bit integer",
            Shape::Int64 => "a 64-bit integer",
            Shape::Float => "a number",
            Shape::String => "a string",
            Shape::Bytes => "a string in Base64",
            Shape::Quantity => "a quantity such as 500m or 1Gi",
            Shape::IntOrString => "a 32-bit integer or a string",
            Shape::Time | Shape::MicroTime => "a time such as 2026-01-31T12:00:00Z",
            Shape::List(_) => "a list",
            Shape::Raw | Shape::Schema(_) | Shape::Map(_) | Shape::Struct(_) => "an object",
        };
        let (kind, version, path) = (self.resource.kind.as_str(), self.resource.version(), self.path.concat());
        let place = path.strip_prefix('.').unwrap_or("the body");
        let message = format!("{kind} in version {version:?} cannot be handled as a {kind}: {place} must be {expected}");
        let wrong = WrongType { field: place.to_owned(), expected, expects_string: matches!(shape, Shape::String) };
        Failure { wrong_type: Some(Box::new(wrong)), ..Failure::bad_request(message) }
    }
}

/// Returns the canonical form of a scalar, or `None` if the value does not have the shape.
fn scalar(shape: Shape, value: Value) -> Option<Value> {
    match (shape, &value) {
        (Shape::Raw, _) | (_, Value::Null) | (Shape::Bool | Shape::Schema(Alternative::Bool), Value::Bool(_)) => Some(value),
        (Shape::String | Shape::IntOrString, Value::String(_)) => Some(value),
        (Shape::Int32 | Shape::IntOrString, _) => i32::try_from(value.as_i64()?).ok().map(Value::from),
        (Shape::Int64, _) => value.as_i64().map(Value::from),
        (Shape::Float, _) => value.as_f64().map(number),
        (Shape::Quantity, _) => quantity::canonical(&value).map(Value::from),
        (Shape::Bytes, Value::String(text)) => Some(BASE64.encode(BASE64.decode(text.replace(['\r', '\n'], "")).ok()?).into()),
        (Shape::Time | Shape::MicroTime, Value::String(text)) => Some(shape.format_time(text.parse().ok()?).into()),
        _ => None,
    }
}

/// Returns a number as Go writes it, which is without a fraction if it is whole.
pub(crate) fn number(value: f64) -> Value {
    if value.fract() == 0.0 && value.abs() < i64::MAX as f64 { (value as i64).into() } else { value.into() }
}

impl Shape {
    /// Returns the JSON of Go's zero value, without the fields of a struct.
    pub(crate) fn zero(self) -> Value {
        match self {
            Self::Bool => json!(false),
            Self::Int32 | Self::Int64 | Self::Float | Self::IntOrString => json!(0),
            Self::String | Self::Bytes => json!(""),
            Self::Quantity => json!("0"),
            Self::Struct(_) | Self::Schema(_) => json!({}),
            Self::Time | Self::MicroTime | Self::Raw | Self::List(_) | Self::Map(_) => Value::Null,
        }
    }
}

impl Field<'static> {
    /// Whether the field is left out when it has this value.
    pub(crate) fn omits(&self, value: &Value) -> bool {
        match (self.shape(), value) {
            (_, Value::Null) => true,
            _ if self.has(Flag::Pointer) || !self.has(Flag::OmitEmpty) => false,
            // These are structs in Go, which are never empty.
            (Shape::Struct(_) | Shape::Quantity | Shape::IntOrString | Shape::Raw, _) => false,
            (_, Value::Array(items)) => items.is_empty(),
            (_, Value::Object(entries)) => entries.is_empty(),
            (shape, _) => *value == shape.zero(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::failure::Reason;
    use crate::resource::Kind;

    #[test]
    fn an_object_gets_the_form_that_go_gives_it() {
        let mut pod = json!({
            "colour": 1,
            "metadata": {"creationTimestamp": null, "deletionTimestamp": "2026-01-31T13:00:00.5+01:00", "labels": {"a": null}},
            "spec": {"hostPID": false, "priority": 0, "volumes": [], "overhead": {"cpu": 0.5}, "containers": [{"imag": "web"}]},
        });
        assert_eq!(normalise(Kind::Pod.preferred(), &mut pod).unwrap(), ["spec.containers[0].imag", "colour"]);
        let expected = json!({
            "metadata": {"deletionTimestamp": "2026-01-31T12:00:00Z", "labels": {"a": ""}},
            "spec": {"priority": 0, "overhead": {"cpu": "500m"}, "containers": [{"name": "", "resources": {}}]},
            "status": {},
        });
        assert_eq!(pod, expected);
    }

    #[test]
    fn a_wrong_type_is_refused_with_its_path() {
        for (kind, mut object, end) in [
            (Kind::Pod, json!([]), "the body must be an object"),
            (Kind::Pod, json!({"spec": {"containers": [{"args": [1]}]}}), "spec.containers[0].args[0] must be a string"),
            (Kind::Deployment, json!({"spec": {"replicas": u32::MAX}}), "spec.replicas must be a 32-bit integer"),
            (Kind::Secret, json!({"data": {"key": "plain text"}}), "data.key must be a string in Base64"),
        ] {
            let failure = normalise(kind.preferred(), &mut object).unwrap_err();
            assert!(failure.message.ends_with(end), "{failure}");
        }
    }

    #[test]
    fn the_number_of_structs_is_limited() {
        let mut pod = json!({"spec": {"tolerations": vec![Value::Null; crate::schema::MAX_STRUCTS]}});
        assert_eq!(normalise(Kind::Pod.preferred(), &mut pod).unwrap_err().reason, Reason::RequestEntityTooLarge);
    }
}
