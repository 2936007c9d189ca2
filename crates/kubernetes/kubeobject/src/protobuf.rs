//! Decodes request bodies in Kubernetes' protobuf encoding: a prefix, then an envelope with the object's type and its message.
//!
//! Fields with unknown numbers are skipped, because newer clients send their new fields even when they are empty.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde_json::{Map, Value};

use crate::failure::{Failure, Result};
use crate::schema::{Alternative, Shape, Type, count_struct, number};

const PREFIX: &[u8] = b"k8s\0";

/// The levels of nested structs. The deepest definitions need about half of them.
const MAX_DEPTH: usize = 40;

/// Returns the JSON that the client would have sent for the same object, without nulls.
pub fn decode(body: &[u8]) -> Result<Value> {
    let envelope = Wire::Bytes(body.strip_prefix(PREFIX).ok_or_else(|| malformed("it does not start with k8s"))?);
    let type_meta = envelope.field(1)?;
    let (api_version, kind) = (type_meta.field(1)?.text()?, type_meta.field(2)?.text()?);
    let definition = Type::find(&api_version, &kind).ok_or_else(|| malformed("its kind is not served in its version"))?;
    let mut object = Decoder::default().object(definition, envelope.field(2)?)?;
    object.insert("apiVersion".to_owned(), api_version.into());
    object.insert("kind".to_owned(), kind.into());
    Ok(object.into())
}

fn malformed(reason: &str) -> Failure {
    Failure::bad_request(format!("the protobuf body cannot be decoded: {reason}"))
}

fn varint(input: &mut &[u8]) -> Result<u64> {
    let mut value = 0;
    for shift in (0..u64::BITS).step_by(7) {
        let byte = take(input, 1)?[0];
        value |= u64::from(byte & 0x7f) << shift;
        if byte < 0x80 {
            return Ok(value);
        }
    }
    Err(malformed("an integer is too long"))
}

fn take<'a>(input: &mut &'a [u8], length: u64) -> Result<&'a [u8]> {
    let all: &'a [u8] = input;
    let parts = usize::try_from(length).ok().and_then(|length| all.split_at_checked(length));
    let (taken, rest) = parts.ok_or_else(|| malformed("it ends within a field"))?;
    *input = rest;
    Ok(taken)
}

/// The encoded value of a field.
#[derive(Clone, Copy)]
enum Wire<'a> {
    /// The field is missing, and reads as zero or empty.
    Absent,
    Integer(u64),
    Bytes(&'a [u8]),
    /// A number of fixed width.
    Fixed(&'a [u8]),
}

impl<'a> Wire<'a> {
    /// Reads the next field of a message, with its number.
    fn read(input: &mut &'a [u8]) -> Result<(u64, Self)> {
        let key = varint(input)?;
        let wire = match key & 7 {
            0 => Self::Integer(varint(input)?),
            1 => Self::Fixed(take(input, 8)?),
            2 => {
                let length = varint(input)?;
                Self::Bytes(take(input, length)?)
            }
            5 => Self::Fixed(take(input, 4)?),
            _ => return Err(malformed("a field has an unknown wire type")),
        };
        Ok((key >> 3, wire))
    }

    /// Returns the last occurrence of a field in this message.
    fn field(self, wanted: u64) -> Result<Self> {
        let (mut input, mut found) = (self.bytes()?, Self::Absent);
        while !input.is_empty() {
            let (number, wire) = Self::read(&mut input)?;
            if number == wanted {
                found = wire;
            }
        }
        Ok(found)
    }

    fn integer(self) -> Result<i64> {
        match self {
            Self::Absent => Ok(0),
            Self::Integer(value) => Ok(value as i64),
            _ => Err(malformed("a field is not an integer")),
        }
    }

    fn float(self) -> Result<f64> {
        let bytes = if let Self::Fixed(bytes) = self { bytes.try_into().ok() } else { None };
        bytes.map(f64::from_le_bytes).ok_or_else(|| malformed("a field is not a number"))
    }

    fn bytes(self) -> Result<&'a [u8]> {
        match self {
            Self::Absent => Ok(&[]),
            Self::Bytes(bytes) => Ok(bytes),
            _ => Err(malformed("a field is not a string or a message")),
        }
    }

    /// Returns a string, with invalid UTF-8 replaced as Go's JSON encoder does.
    fn text(self) -> Result<String> {
        Ok(String::from_utf8_lossy(self.bytes()?).into_owned())
    }

    fn time(self) -> Result<jiff::Timestamp> {
        let (seconds, nanoseconds) = (self.field(1)?.integer()?, self.field(2)?.integer()?);
        let time = jiff::Timestamp::new(seconds, nanoseconds.clamp(0, 999_999_999) as i32);
        time.map_err(|_| malformed("a time is out of range"))
    }
}

#[derive(Default)]
struct Decoder {
    depth: usize,
    structs: usize,
}

impl Decoder {
    fn object(&mut self, definition: &Type<'static>, message: Wire) -> Result<Map<String, Value>> {
        count_struct(&mut self.structs)?;
        if self.depth == MAX_DEPTH {
            return Err(malformed("it is nested too deeply"));
        }
        let mut object = Map::new();
        self.depth += 1;
        self.fill(definition, &[], message, &mut object)?;
        self.depth -= 1;
        Ok(object)
    }

    /// Adds a message's fields to an object. For a message that JSON inlines, `outer` has the numbers that lead to it.
    fn fill(&mut self, definition: &Type<'static>, outer: &[u64], message: Wire, object: &mut Map<String, Value>) -> Result<()> {
        let mut input = message.bytes()?;
        while !input.is_empty() {
            let (number, wire) = Wire::read(&mut input)?;
            let mut fields = definition.fields.iter();
            let found = fields.find(|field| field.numbers.get(outer.len()) == Some(&number) && field.numbers.starts_with(outer));
            let Some(field) = found else { continue };
            if field.numbers.len() > outer.len() + 1 {
                self.fill(definition, &field.numbers[..=outer.len()], wire, object)?;
                continue;
            }
            let value = self.value(field.shape(), wire, object.remove(field.name))?;
            if !field.omits(&value) {
                object.insert(field.name.to_owned(), value);
            }
        }
        Ok(())
    }

    /// Decodes one occurrence of a field. It extends the earlier value of a list or a map, and replaces any other.
    fn value(&mut self, shape: Shape, wire: Wire, earlier: Option<Value>) -> Result<Value> {
        Ok(match shape {
            Shape::Bool => (wire.integer()? != 0).into(),
            Shape::Int32 => (wire.integer()? as i32).into(),
            Shape::Int64 => wire.integer()?.into(),
            Shape::Float => number(wire.float()?),
            Shape::Schema(alternative) => self.schema(alternative, wire)?,
            Shape::String => wire.text()?.into(),
            Shape::Bytes => STANDARD.encode(wire.bytes()?).into(),
            Shape::Quantity | Shape::Time | Shape::MicroTime if wire.bytes()?.is_empty() => shape.zero(),
            Shape::Quantity => wire.field(1)?.text()?.into(),
            Shape::Time | Shape::MicroTime => shape.format_time(wire.time()?).into(),
            Shape::IntOrString if wire.field(1)?.integer()? == 0 => (wire.field(2)?.integer()? as i32).into(),
            Shape::IntOrString => wire.field(3)?.text()?.into(),
            Shape::Raw => match wire.field(1)?.bytes()? {
                [] => Value::Null,
                json => serde_json::from_slice(json).map_err(|_| malformed("an embedded object is not valid JSON"))?,
            },
            Shape::Struct(definition) => self.object(definition, wire)?.into(),
            Shape::List(element) => {
                let mut items = if let Some(Value::Array(items)) = earlier { items } else { Vec::new() };
                self.append(Shape::parse(element), wire, &mut items)?;
                items.into()
            }
            Shape::Map(element) => {
                let mut entries = if let Some(Value::Object(entries)) = earlier { entries } else { Map::new() };
                entries.insert(wire.field(1)?.text()?, self.map_value(Shape::parse(element), wire.field(2)?)?);
                entries.into()
            }
        })
    }

    /// Decodes a schema, or the message that holds either a schema or its alternative.
    fn schema(&mut self, alternative: Alternative, wire: Wire) -> Result<Value> {
        let message = match alternative {
            Alternative::None => wire,
            Alternative::Bool => wire.field(2)?,
            Alternative::List(_) => wire.field(1)?,
        };
        match (alternative, message) {
            (Alternative::Bool, Wire::Absent) => self.value(Shape::Bool, wire.field(1)?, None),
            (Alternative::List(element), Wire::Absent) => self.repeated(element, wire, 2),
            _ => Ok(self.object(Type::of_schemas().ok_or_else(|| malformed("its type is unknown"))?, message)?.into()),
        }
    }

    /// Appends one item, or several integers if they are packed.
    fn append(&mut self, shape: Shape, wire: Wire, items: &mut Vec<Value>) -> Result<()> {
        if let (Shape::Int32 | Shape::Int64, Wire::Bytes(mut packed)) = (shape, wire) {
            while !packed.is_empty() {
                items.push(self.value(shape, Wire::Integer(varint(&mut packed)?), None)?);
            }
        } else {
            items.push(self.value(shape, wire, None)?);
        }
        Ok(())
    }

    /// Decodes a map's value. A list is wrapped in a message there.
    fn map_value(&mut self, shape: Shape, wire: Wire) -> Result<Value> {
        if let Shape::List(element) = shape { self.repeated(element, wire, 1) } else { self.value(shape, wire, None) }
    }

    /// Decodes all occurrences of one field in a message.
    fn repeated(&mut self, element: &'static str, wire: Wire, wanted: u64) -> Result<Value> {
        let (mut input, mut items) = (wire.bytes()?, Vec::new());
        while !input.is_empty() {
            let (number, item) = Wire::read(&mut input)?;
            if number == wanted {
                self.append(Shape::parse(element), item, &mut items)?;
            }
        }
        Ok(items.into())
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    /// Encodes short content as a field within the fields of the preceding numbers.
    fn nested(numbers: &[u8], content: &[u8]) -> Vec<u8> {
        numbers.iter().rfold(content.to_vec(), |inner, number| [vec![(number << 3) | 2, inner.len() as u8], inner].concat())
    }

    fn body(api_version: &str, kind: &str, message: &[u8]) -> Vec<u8> {
        let type_meta = [nested(&[1], api_version.as_bytes()), nested(&[2], kind.as_bytes())].concat();
        [PREFIX.to_vec(), nested(&[1], &type_meta), nested(&[2], message)].concat()
    }

    fn pod() -> Vec<u8> {
        let container = [
            nested(&[2], b""),
            nested(&[4], b"a"),
            nested(&[4], b""),
            nested(&[8, 1], &[nested(&[1], b"cpu"), nested(&[2, 1], b"5m")].concat()),
            nested(&[10, 1, 3, 1], b"\x08\x01\x10\x00\x1a\x03web"),
        ];
        let metadata = [nested(&[8], b""), nested(&[9], &[8, 60])].concat();
        body("v1", "Pod", &[nested(&[1], &metadata), nested(&[2, 2], &container.concat()), nested(&[15], b"new")].concat())
    }

    #[test]
    fn special_and_inlined_types_get_their_json_form() {
        let pod = decode(&pod()).unwrap();
        assert_eq!(pod["metadata"], json!({"deletionTimestamp": "1970-01-01T00:01:00Z"}));
        let probe = json!({"tcpSocket": {"port": "web"}});
        assert_eq!(
            pod["spec"]["containers"],
            json!([{"args": ["a", ""], "resources": {"limits": {"cpu": "5m"}}, "livenessProbe": probe}])
        );
    }

    #[test]
    fn options_subresources_and_reviews_are_decoded() {
        let groups = nested(&[2, 14, 4], &[1, 2]);
        let extra = nested(&[2, 1, 4], &[nested(&[1], b"k"), nested(&[2, 1], b"v")].concat());
        for (api_version, kind, message, pointer, expected) in [
            ("apps/v1", "DeleteOptions", vec![8, 0], "/gracePeriodSeconds", json!(0)),
            ("autoscaling/v1", "Scale", nested(&[2], &[8, 3]), "/spec/replicas", json!(3)),
            (
                "autoscaling/v1",
                "HorizontalPodAutoscaler",
                nested(&[2], &[32, 80]),
                "/spec/targetCPUUtilizationPercentage",
                json!(80),
            ),
            ("policy/v1", "Eviction", nested(&[2, 5], b"All"), "/deleteOptions/dryRun", json!(["All"])),
            ("authentication.k8s.io/v1", "SelfSubjectReview", extra, "/status/userInfo/extra/k", json!(["v"])),
            ("v1", "Secret", nested(&[2], b"\x0a\x01k\x12\x01\xff"), "/data/k", json!("/w==")),
            ("v1", "Pod", groups, "/spec/securityContext/supplementalGroups", json!([1, 2])),
        ] {
            assert_eq!(decode(&body(api_version, kind, &message)).unwrap().pointer(pointer), Some(&expected), "{kind}");
        }
    }

    #[test]
    fn the_schema_of_a_definition_is_decoded() {
        let maximum = [&[0x49][..], &2.5_f64.to_le_bytes()].concat();
        let unions = b"\xc2\x01\x05\x0a\x03\x2a\x01a\xf2\x01\x02\x08\x01".to_vec();
        let message = nested(&[2, 7, 4, 1], &[nested(&[4], b""), nested(&[8, 1], b"[1]"), maximum, unions].concat());
        let definition = decode(&body("apiextensions.k8s.io/v1", "CustomResourceDefinition", &message)).unwrap();
        assert_eq!(
            definition["spec"]["versions"][0]["schema"]["openAPIV3Schema"],
            json!({"default": [1], "maximum": 2.5, "items": {"type": "a"}, "additionalProperties": true})
        );
    }

    #[test]
    fn malformed_bodies_are_refused() {
        let pod = pod();
        assert!(decode(&pod[1..]).is_err() && decode(&pod[..pod.len() - 1]).is_err());
        assert!(decode(&body("v1", "Widget", b"")).is_err());
        for message in [vec![8, 1], vec![11], vec![10, 100], vec![0xff; 11]] {
            assert!(decode(&body("v1", "Pod", &message)).is_err(), "{message:?}");
        }
    }
}
