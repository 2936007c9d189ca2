//! Reads the names and versions of a stored CustomResourceDefinition.

use std::sync::Arc;

use serde_json::Value;

use crate::resource::{CustomKind, Kind, Resource};

/// A valid CustomResourceDefinition. It is cheap to make and to clone.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Definition {
    pub document: Arc<Value>,
    names: &'static CustomKind,
}

impl Definition {
    /// Wraps a stored document. Its names are interned, so the document must not come straight from a request.
    pub fn new(document: Arc<Value>) -> Option<Self> {
        let spec = &document["spec"];
        let storage = spec["versions"].as_array()?.iter().find(|version| version["storage"] == true)?;
        let api_version = format!("{}/{}", spec["group"].as_str()?, storage["name"].as_str()?);
        let (name, kind) = (document["metadata"]["name"].as_str()?, spec["names"]["kind"].as_str()?);
        let names = CustomKind::intern(name, kind, &api_version, spec["scope"] == "Namespaced");
        Some(Self { document, names })
    }

    /// Returns the name, such as `widgets.example.com`.
    pub const fn name(&self) -> &'static str {
        self.kind().record_key()
    }

    pub const fn kind(&self) -> Kind {
        Kind::Custom(self.names)
    }

    pub fn group(&self) -> &'static str {
        self.name().split_once('.').map_or("", |(_, group)| group)
    }

    pub fn spec(&self) -> &Value {
        &self.document["spec"]
    }

    /// Whether the definition has been deleted, and waits for its objects to go.
    pub fn is_terminating(&self) -> bool {
        !self.document["metadata"]["deletionTimestamp"].is_null()
    }

    /// Whether the versions differ in more than their names. Roost calls no webhook to convert them.
    pub fn needs_conversion(&self) -> bool {
        self.spec()["conversion"]["strategy"] == "Webhook"
    }

    /// Returns the served versions.
    pub fn resources(&self) -> impl Iterator<Item = &'static Resource> {
        let served = self.versions().filter(|one| one["served"] == true && (one["storage"] == true || !self.needs_conversion()));
        served.filter_map(|one| Some(self.names.resource(&format!("{}/{}", self.group(), one["name"].as_str()?))))
    }

    /// Returns the served version with a name such as `v1`.
    pub fn resource(&self, version: &str) -> Option<&'static Resource> {
        self.resources().find(|one| one.version() == version)
    }

    /// Returns a resource's entry in `spec.versions`, or null.
    pub fn version(&self, resource: &Resource) -> &Value {
        self.versions().find(|one| one["name"] == resource.version()).unwrap_or(&Value::Null)
    }

    /// Returns the OpenAPI schema of a version.
    pub fn schema(&self, resource: &Resource) -> &Value {
        &self.version(resource)["schema"]["openAPIV3Schema"]
    }

    /// Returns the settings of the subresource `status` or `scale`, if the version has it.
    pub fn subresource(&self, resource: &Resource, name: &str) -> Option<&Value> {
        self.version(resource)["subresources"].get(name).filter(|settings| settings.is_object())
    }

    /// Returns the fields that selectors may use in any version, such as `spec.colour`.
    pub fn selectable_fields(&self) -> impl Iterator<Item = &str> {
        let fields = self.versions().filter_map(|one| one["selectableFields"].as_array()).flatten();
        fields.filter_map(|field| field["jsonPath"].as_str()?.strip_prefix('.'))
    }

    fn versions(&self) -> impl Iterator<Item = &Value> {
        self.spec()["versions"].as_array().into_iter().flatten()
    }
}
