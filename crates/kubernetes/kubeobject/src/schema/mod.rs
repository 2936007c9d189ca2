//! The types of the Kubernetes API, read from the table `schema.json`, which `.ci/kubernetes/schema.py` generates.
//!
//! The table is parsed on first use, and its names stay in the program's image. Types and fields are sorted by name.

mod normalise;

use std::sync::LazyLock;

use serde::Deserialize;

pub use self::normalise::normalise;
pub(crate) use self::normalise::{MAX_UNKNOWN, number};
use crate::failure::{Failure, Reason, Result};
use crate::resource::{Resource, is_built_in_group};

/// The number of structs in one object. A struct can take two bytes in a request and a kilobyte in memory.
const MAX_STRUCTS: usize = 30_000;

// The tests fail if the table does not parse.
static TABLE: LazyLock<Table<'static>> =
    LazyLock::new(|| serde_json::from_str(include_str!("../../schema.json")).unwrap_or_default());

#[derive(Default, Deserialize)]
struct Table<'a> {
    #[serde(borrow)]
    types: Vec<Type<'a>>,
}

/// A struct, which is one line of the table.
#[derive(Debug, Deserialize)]
pub(crate) struct Type<'a> {
    /// The first label of the group, the version and the name, as in `core.v1.PodSpec`.
    pub name: &'a str,
    #[serde(borrow)]
    pub fields: Box<[Field<'a>]>,
}

/// A field of a struct. The table has it as an array, without the empty columns at its end.
#[derive(Debug, Deserialize)]
pub(crate) struct Field<'a> {
    pub name: &'a str,
    /// The name of a scalar or a struct, after `[]` for a list or `{}` for a map.
    shape: &'a str,
    /// The protobuf number, after those of the enclosing messages that JSON inlines.
    #[serde(default)]
    pub numbers: Box<[u64]>,
    /// The letters of the field's [`Flag`]s.
    #[serde(default)]
    flags: &'a str,
    #[serde(default)]
    merge_key: &'a str,
    #[serde(default)]
    list_keys: Box<[String]>,
}

/// A property of a field, with its letter in the table.
#[derive(Clone, Copy)]
#[repr(u8)]
pub(crate) enum Flag {
    Pointer = b'p',
    OmitEmpty = b'o',
    Required = b'r',
    Merge = b'm',
    RetainKeys = b'k',
    Replace = b'x',
    Set = b's',
    Atomic = b'a',
    AtomicElements = b'e',
}

/// What a value is. A list or a map carries the notation of its elements.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Shape {
    Bool,
    Int32,
    Int64,
    Float,
    String,
    Bytes,
    Quantity,
    IntOrString,
    Time,
    MicroTime,
    /// Any JSON.
    Raw,
    /// The OpenAPI schema in a definition, or what may stand in its place.
    Schema(Alternative),
    List(&'static str),
    Map(&'static str),
    Struct(&'static Type<'static>),
}

/// What a field accepts instead of a schema.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Alternative {
    None,
    Bool,
    /// A list, with the notation of its elements.
    List(&'static str),
}

impl Shape {
    pub(crate) fn parse(notation: &'static str) -> Self {
        match notation {
            "bool" => Self::Bool,
            "int32" => Self::Int32,
            "int64" => Self::Int64,
            "float64" => Self::Float,
            "JSONSchemaProps" => Self::Schema(Alternative::None),
            "JSONSchemaPropsOrBool" => Self::Schema(Alternative::Bool),
            "JSONSchemaPropsOrArray" => Self::Schema(Alternative::List("JSONSchemaProps")),
            "JSONSchemaPropsOrStringArray" => Self::Schema(Alternative::List("string")),
            "string" => Self::String,
            "bytes" => Self::Bytes,
            "Quantity" => Self::Quantity,
            "IntOrString" => Self::IntOrString,
            "Time" => Self::Time,
            "MicroTime" => Self::MicroTime,
            _ => match notation.split_at_checked(2) {
                Some(("[]", element)) => Self::List(element),
                Some(("{}", element)) => Self::Map(element),
                _ => Type::named(notation).map_or(Self::Raw, Self::Struct),
            },
        }
    }

    /// Formats a time with the precision of this shape.
    pub(crate) fn format_time(self, time: jiff::Timestamp) -> String {
        if matches!(self, Self::MicroTime) { format!("{time:.6}") } else { format!("{time:.0}") }
    }
}

impl Type<'static> {
    fn named(name: &str) -> Option<&'static Self> {
        TABLE.types.get(TABLE.types.binary_search_by(|one| one.name.cmp(name)).ok()?)
    }

    /// Returns the struct behind [`Shape::Schema`].
    pub(crate) fn of_schemas() -> Option<&'static Self> {
        Self::named("apiextensions.v1.JSONSchemaProps")
    }

    /// Returns the type for an object's `apiVersion` and `kind`.
    pub(crate) fn find(api_version: &str, kind: &str) -> Option<&'static Self> {
        if kind == "DeleteOptions" {
            // Clients send it in the version of the object that they delete.
            return Self::named("meta.v1.DeleteOptions");
        }
        let (group, version) = api_version.split_once('/').unwrap_or(("core", api_version));
        Self::named(&format!("{}.{version}.{kind}", group.split('.').next()?)).filter(|_| is_built_in_group(group))
    }

    pub(crate) fn short_name(&self) -> &'static str {
        self.name.rsplit_once('.').map_or(self.name, |(_, name)| name)
    }

    fn field(&self, name: &str) -> Option<&Field<'static>> {
        self.fields.get(self.fields.binary_search_by(|field| field.name.cmp(name)).ok()?)
    }
}

impl Field<'static> {
    pub(crate) fn has(&self, flag: Flag) -> bool {
        self.flags.as_bytes().contains(&(flag as u8))
    }

    pub(crate) fn shape(&self) -> Shape {
        Shape::parse(self.shape)
    }

    pub(crate) fn node(&'static self) -> Node {
        Node { shape: self.shape(), field: Some(self), is_atomic: self.has(Flag::Atomic) }
    }
}

/// Counts one more struct of an object, and fails beyond [`MAX_STRUCTS`].
pub(crate) fn count_struct(count: &mut usize) -> Result<()> {
    *count += 1;
    if *count > MAX_STRUCTS {
        return Err(Failure::new(Reason::RequestEntityTooLarge, format!("the object contains more than {MAX_STRUCTS} objects")));
    }
    Ok(())
}

/// The schema of one place in an object.
#[derive(Clone, Copy, Debug)]
pub struct Node {
    shape: Shape,
    /// The field that holds the value. A whole object and an element have none.
    field: Option<&'static Field<'static>>,
    is_atomic: bool,
}

/// Returns the schema of a built-in resource in its own version.
pub fn of(resource: &Resource) -> Option<Node> {
    let shape = Shape::Struct(Type::find(resource.api_version, resource.kind.as_str())?);
    Some(Node { shape, field: None, is_atomic: false })
}

impl Node {
    /// Returns the schema of every object's `metadata`.
    pub(crate) fn metadata() -> Self {
        Self { shape: Shape::parse("meta.v1.ObjectMeta"), field: None, is_atomic: false }
    }

    pub fn field(self, name: &str) -> Option<Self> {
        Some(self.definition()?.field(name)?.node())
    }

    /// Returns the fields of a struct, sorted by name.
    pub fn fields(self) -> impl Iterator<Item = (&'static str, Self)> {
        self.definition().into_iter().flat_map(|definition| definition.fields.iter()).map(|field| (field.name, field.node()))
    }

    /// Returns the schema of a list's items.
    pub fn items(self) -> Option<Self> {
        if let Shape::List(element) = self.shape { Some(self.element(element)) } else { None }
    }

    /// Returns the schema of a map's values.
    pub fn values(self) -> Option<Self> {
        if let Shape::Map(element) = self.shape { Some(self.element(element)) } else { None }
    }

    /// Returns the name of a struct, such as `PodSpec`.
    pub fn type_name(self) -> Option<&'static str> {
        Some(self.definition()?.short_name())
    }

    /// Returns the field by which a strategic merge patch identifies a list's items.
    pub fn merge_key(self) -> Option<&'static str> {
        self.field.map(|field| field.merge_key).filter(|key| !key.is_empty())
    }

    /// Whether a strategic merge patch merges the list instead of replacing it.
    pub fn merges_list(self) -> bool {
        self.has(Flag::Merge)
    }

    /// Whether clients send `$retainKeys` for the struct, or for the items of the list.
    pub fn retains_keys(self) -> bool {
        self.has(Flag::RetainKeys)
    }

    /// Whether a strategic merge patch replaces the whole value.
    pub fn is_replaced(self) -> bool {
        self.has(Flag::Replace)
    }

    /// Returns the fields by which server-side apply identifies a list's items.
    pub fn list_map_keys(self) -> &'static [String] {
        self.field.map(|field| &*field.list_keys).unwrap_or_default()
    }

    /// Whether server-side apply treats the list as a set of scalars.
    pub fn is_set(self) -> bool {
        self.has(Flag::Set)
    }

    /// Whether server-side apply treats the list, map or struct as one value.
    pub fn is_atomic(self) -> bool {
        self.is_atomic
    }

    pub fn is_quantity(self) -> bool {
        matches!(self.shape, Shape::Quantity)
    }

    fn definition(self) -> Option<&'static Type<'static>> {
        if let Shape::Struct(definition) = self.shape { Some(definition) } else { None }
    }

    fn element(self, notation: &'static str) -> Self {
        Self { shape: Shape::parse(notation), field: None, is_atomic: self.has(Flag::AtomicElements) }
    }

    fn has(self, flag: Flag) -> bool {
        self.field.is_some_and(|field| field.has(flag))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::resource::Kind;

    #[test]
    fn the_table_is_sorted_and_complete() {
        assert_eq!(Resource::all().find(|resource| of(resource).is_none()), None, "run .ci/kubernetes/schema.py");
        assert!(TABLE.types.is_sorted_by_key(|one| one.name));
        for one in &TABLE.types {
            assert!(one.fields.is_sorted_by_key(|field| field.name));
            for name in one.fields.iter().map(|field| field.shape.trim_start_matches(['[', ']', '{', '}'])) {
                assert_eq!(
                    matches!(Shape::parse(name), Shape::Raw),
                    matches!(name, "RawExtension" | "FieldsV1" | "JSON"),
                    "{name}"
                );
            }
        }
    }

    #[test]
    fn nodes_have_their_strategies() {
        let pod = of(Kind::Pod.preferred()).unwrap();
        let (metadata, spec) = (pod.field("metadata").unwrap(), pod.field("spec").unwrap());
        assert_eq!(spec.type_name(), Some("PodSpec"));
        let ports = spec.field("containers").unwrap().items().unwrap().field("ports").unwrap();
        assert_eq!((ports.merges_list(), ports.merge_key()), (true, Some("containerPort")));
        assert_eq!(ports.list_map_keys(), ["containerPort", "protocol"]);
        assert!(spec.field("volumes").unwrap().retains_keys());
        assert!(spec.field("nodeSelector").unwrap().is_atomic());
        assert!(spec.field("overhead").unwrap().values().unwrap().is_quantity());
        assert!(metadata.field("finalizers").unwrap().is_set());
        assert!(metadata.field("ownerReferences").unwrap().items().unwrap().is_atomic());
    }
}
