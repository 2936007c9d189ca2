//! The pod template that is being compiled, and where its warnings go.

use std::collections::BTreeMap;

use api::spec::{BundleRef, Restart};
use api::{Name, project::LocalName};
use kubeobject::{Failure, Kind};
use serde_json::Value;

use crate::compile::output::{Compiled, Input};
use crate::compile::read::{items, text, text_map};
use crate::names;

/// The bytes that a pod's mounts and variables may repeat from elsewhere in its document. Without a limit, a small document could
/// compile to gigabytes.
const COPIED_MAX: usize = 4 << 20;

pub(super) struct Pod<'a> {
    pub input: Input<'a>,
    pub metadata: &'a Value,
    pub spec: &'a Value,
    pub hash: String,
    /// The labels of every instance.
    pub labels: BTreeMap<String, String>,
    pub compiled: &'a mut Compiled,
    copied: usize,
}

impl<'a> Pod<'a> {
    pub fn new(input: Input<'a>, compiled: &'a mut Compiled) -> Self {
        let template = input.kind.pod_template().and_then(|pointer| input.document.pointer(pointer)).unwrap_or(&Value::Null);
        let (metadata, hash) = (&template["metadata"], names::template_hash(template));
        let mut labels = text_map(&metadata["labels"]);
        labels.insert(names::HASH_LABEL.to_owned(), hash.clone());
        Self { input, metadata, spec: &template["spec"], hash, labels, compiled, copied: 0 }
    }

    /// Returns the containers, followed by the init containers.
    pub fn containers(&self) -> Vec<&'a Value> {
        items(&self.spec["containers"]).chain(items(&self.spec["initContainers"])).collect()
    }

    pub fn restart(&self) -> Restart {
        match (self.input.kind, text(&self.spec["restartPolicy"])) {
            (_, "OnFailure") => Restart::OnFailure,
            (Kind::Job | Kind::CronJob, _) | (_, "Never") => Restart::No,
            _ => Restart::Always,
        }
    }

    /// Adds a warning about a field of the pod's spec.
    pub fn warn(&mut self, field: &str, message: &str) {
        let warning = format!("{}: {message}", self.path(field));
        self.compiled.warnings.push(warning);
    }

    /// Returns the failure for a field of the pod's spec.
    pub fn refuse(&self, field: &str, message: impl Into<String>) -> Failure {
        self.input.refuse(self.path(field), message)
    }

    /// Counts bytes against [`COPIED_MAX`].
    pub fn count_copy(&mut self, bytes: usize) -> Result<(), Failure> {
        self.copied = self.copied.saturating_add(bytes);
        if self.copied > COPIED_MAX {
            return Err(self.refuse("containers", "the mounts and variables of a pod may have at most 4 MiB together"));
        }
        Ok(())
    }

    /// Returns the local name of an object that the pod refers to.
    pub fn object(&self, name: &Value) -> Result<Name, Failure> {
        names::object(text(name)).map(LocalName::into_unqualified).map_err(|error| self.refuse("containers", error.to_string()))
    }

    /// Returns the bundle that a reference to a ConfigMap or else one to a Secret names, and that reference.
    pub fn bundle<'v>(&self, config: &'v Value, secret: &'v Value) -> Result<Option<(BundleRef, &'v Value)>, Failure> {
        Ok(if config.is_object() {
            Some((BundleRef::Config(self.object(&config["name"])?), config))
        } else if secret.is_object() {
            Some((BundleRef::Secret(self.object(secret.get("secretName").unwrap_or(&secret["name"]))?), secret))
        } else {
            None
        })
    }

    fn path(&self, field: &str) -> String {
        let template = self.input.kind.pod_template().unwrap_or_default().split('/').skip(1);
        template.chain(["spec", field]).collect::<Vec<_>>().join(".")
    }
}
