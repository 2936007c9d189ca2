//! The top-level keys of a stack file. Each holds the objects of one kind, by name.

use super::{Field, Record, Shape, convert::shape_of};
use api::{
    object::ObjectKind,
    resource::{Autoscaler, Backup, Config, Db, Endpoint, Fleet, Kind, Lb, Network, Rule, Secret, Vip, Webhook, Webserver},
    spec::{ContainerDefinition, JobDefinition, PodTemplate},
    stack::StackSite,
    volume::request::NewVolume,
};
use schemars::{JsonSchema, SchemaGenerator};
use serde::{Serialize, de::DeserializeOwned};
use serde_json::{Value, json};
use std::sync::LazyLock;

/// The key of an object's labels in the JSON of its body. The spec may have labels of its own.
pub const LABELS: &str = "$labels";
/// The key of an object's annotations in the JSON of its body.
pub const ANNOTATIONS: &str = "$annotations";

/// The objects of one kind.
pub struct Section {
    /// The top-level key, such as `jobs`.
    pub key: &'static str,
    pub kind: ObjectKind,
    /// The body of one object.
    pub record: Record,
    /// Checks a spec with the API's type, and returns it with all its defaults.
    pub complete: fn(Value) -> serde_json::Result<Value>,
}

impl Section {
    /// Whether the objects run a pod.
    pub const fn has_pod(&self) -> bool {
        matches!(self.kind, ObjectKind::Job | ObjectKind::Container)
    }
}

/// Returns the sections, in the order of an export.
pub fn sections() -> &'static [Section] {
    static SECTIONS: LazyLock<Vec<Section>> = LazyLock::new(|| {
        let generator = &mut SchemaGenerator::default();
        vec![
            section::<JobDefinition>("jobs", ObjectKind::Job, generator),
            section::<ContainerDefinition>("containers", ObjectKind::Container, generator),
            resource::<Network>(Kind::Network, generator),
            resource::<Rule>(Kind::Rule, generator),
            Section { complete: complete_volume, ..section::<NewVolume>("volumes", ObjectKind::Volume, generator) },
            resource::<Config>(Kind::Config, generator),
            resource::<Secret>(Kind::Secret, generator),
            resource::<Webserver>(Kind::Webserver, generator),
            section::<StackSite>("sites", ObjectKind::Site, generator),
            resource::<Lb>(Kind::Lb, generator),
            resource::<Db>(Kind::Db, generator),
            resource::<Vip>(Kind::Vip, generator),
            resource::<Endpoint>(Kind::Endpoint, generator),
            resource::<Backup>(Kind::Backup, generator),
            resource::<Webhook>(Kind::Webhook, generator),
            resource::<api::resource::Channel>(Kind::Channel, generator),
            resource::<Autoscaler>(Kind::Autoscaler, generator),
            resource::<api::resource::Vservice>(Kind::Vservice, generator),
            resource::<api::resource::Policy>(Kind::Policy, generator),
            resource::<Fleet>(Kind::Fleet, generator),
        ]
    });
    &SECTIONS
}

/// Returns the record of a file that holds only a pod. Its JSON has the template under the key `template`.
pub fn pod() -> Record {
    with_pod(Record::default(), &shape_of::<PodTemplate>(&mut SchemaGenerator::default()))
}

fn resource<T: JsonSchema + Serialize + DeserializeOwned>(kind: Kind, generator: &mut SchemaGenerator) -> Section {
    section::<T>(kind.plural(), kind.into(), generator)
}

fn section<T: JsonSchema + Serialize + DeserializeOwned>(
    key: &'static str,
    kind: ObjectKind,
    generator: &mut SchemaGenerator,
) -> Section {
    Section { key, kind, record: body(&shape_of::<T>(generator)), complete: complete::<T> }
}

fn complete<T: Serialize + DeserializeOwned>(spec: Value) -> serde_json::Result<Value> {
    api::json::to_value(api::json::from_value::<T>(spec)?)
}

fn complete_volume(mut spec: Value) -> serde_json::Result<Value> {
    spec["name"] = json!("");
    let mut spec = complete::<NewVolume>(spec)?;
    if let Some(fields) = spec.as_object_mut() {
        fields.remove("name");
    }
    Ok(spec)
}

/// Returns the record of an object's body: its spec with a flat pod, and its metadata.
fn body(spec: &Shape) -> Record {
    let mut record = if let Shape::Record(record) = spec.unnamed() { record.clone() } else { Record::default() };
    if let Some(index) = record.fields.iter().position(|field| field.key == "template") {
        let template = record.fields.remove(index);
        record = with_pod(record, &template.shape);
    }
    for field in record.fields.iter_mut().filter(|field| field.key == "labels") {
        field.key = "pod_labels".to_owned();
    }
    let metadata = [
        ("labels", LABELS, "Short values by which the object is selected. Changing them restarts nothing."),
        ("annotations", ANNOTATIONS, "Notes for users and programs, which Roost does not interpret."),
    ];
    record.fields.extend(metadata.map(|(key, place, about)| {
        let field = Field::new(key, Shape::Map { has_names: false, value: Box::new(Shape::Text) }, about);
        Field { path: vec![place.to_owned()], default: Some(json!({})), ..field }
    }));
    record
}

/// Adds the keys of a pod and of its only container. In the JSON, that container is at `template.main` until `pods` moves it.
fn with_pod(mut record: Record, pod: &Shape) -> Record {
    let optional = |field: &Field, parents: &[&str]| Field { required: false, ..field.clone().below(parents) };
    for field in pod.fields() {
        record.fields.push(optional(field, &["template"]));
        if let ("containers", Shape::List(container)) = (field.key.as_str(), &field.shape) {
            // The only container needs no name, and has no other container to wait for.
            let own = container.fields().iter().filter(|field| !matches!(field.key.as_str(), "name" | "after"));
            record.fields.extend(own.map(|field| optional(field, &["template", "main"])));
        }
    }
    record.one_of(&["image", "containers"])
}
