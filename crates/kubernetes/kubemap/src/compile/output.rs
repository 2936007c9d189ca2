//! The input and the result of compiling a manifest.

use api::Name;
use api::resource::Spec;
use api::spec::JobDefinition;
use api::volume::request::NewVolume;
use kubeobject::failure::Cause;
use kubeobject::{Failure, Kind};
use serde_json::Value;

/// A valid object with its defaults. A Secret has its data.
#[derive(Clone, Copy)]
pub struct Input<'a> {
    pub kind: Kind,
    pub name: &'a str,
    /// The namespace, which is empty for a kind without one.
    pub namespace: &'a str,
    pub document: &'a Value,
}

impl Input<'_> {
    /// Returns the failure for a field that is valid in Kubernetes, but that Roost cannot honour.
    pub fn refuse(&self, field: impl Into<String>, message: impl Into<String>) -> Failure {
        let cause = Cause { reason: "FieldValueNotSupported", field: field.into(), message: message.into() };
        Failure::invalid(self.kind, self.name, vec![cause])
    }
}

/// The objects that Roost runs for a manifest, with local names.
#[derive(Clone, Debug, Default)]
pub struct Compiled {
    pub job: Option<CompiledJob>,
    pub resources: Vec<(Name, Spec)>,
    pub volume: Option<NewVolume>,
    /// The manifests of the same namespace that must exist, and not be waiting, before these objects are stored.
    pub needs: Vec<(Kind, String)>,
    /// One sentence for each field that has no effect, or another effect than in Kubernetes.
    pub warnings: Vec<String>,
}

/// The job of a workload.
#[derive(Clone, Debug)]
pub struct CompiledJob {
    pub name: Name,
    pub definition: JobDefinition,
    /// Whether a new template is held back.
    pub is_paused: bool,
}
