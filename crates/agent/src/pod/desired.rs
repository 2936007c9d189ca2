//! What the control plane says of one pod. Pure.

use api::{
    assignment::{PodAssignment, ProjectedContent},
    primitives::quantity::Span,
    spec::{ContainerKind, ContainerTemplate, PodTemplate, Restart},
};
use std::collections::BTreeMap;

/// What the control plane says of a pod.
#[derive(Clone, Copy)]
pub struct Desired<'a> {
    /// Its line in the assignment.
    pub pod: &'a PodAssignment,
    /// Its template.
    pub template: &'a PodTemplate,
    /// What files are made of.
    pub file_sources: &'a BTreeMap<String, ProjectedContent>,
}

impl Desired<'_> {
    /// An instance of a job.
    pub fn is_job(&self) -> bool {
        is_job(&self.pod.display)
    }

    /// Time that its stop may take.
    pub fn grace(&self) -> Span {
        self.pod.grace.unwrap_or(self.template.stop_grace)
    }

    /// What is done when its program ends by itself.
    pub fn restart(&self) -> Restart {
        self.template.containers.first().map_or(Restart::No, |first| first.restart)
    }
}

/// Whether this is the name of a job's instance: by the slash, which container names cannot have.
pub fn is_job(display: &str) -> bool {
    display.contains('/')
}

/// Returns whether a container is a system container in a user namespace, which is the default for system containers.
pub fn is_unprivileged_system(template: &ContainerTemplate) -> bool {
    let is_privileged = template.system.privileged || template.rights.privileged;
    template.kind == ContainerKind::System && (template.user_namespace || !is_privileged)
}
