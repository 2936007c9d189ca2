//! The desired state of one pod, as a view into the assignment.

use model::{
    assignment::{PodAssignment, ProjectedContent},
    primitives::quantity::Span,
    spec::{ContainerKind, ContainerTemplate, PodTemplate, Restart},
};
use std::collections::BTreeMap;

/// The desired state of a pod, borrowed from the assignment.
#[derive(Clone, Copy)]
pub struct Desired<'a> {
    /// The pod's entry in the assignment.
    pub pod: &'a PodAssignment,
    pub template: &'a PodTemplate,
    /// The contents of the configs and secrets from which projected files are written.
    pub file_sources: &'a BTreeMap<String, ProjectedContent>,
}

impl Desired<'_> {
    /// Whether the pod is an instance of a job.
    pub fn is_job(&self) -> bool {
        is_job(&self.pod.display)
    }

    /// Returns the grace period for stopping the pod.
    pub fn grace(&self) -> Span {
        self.pod.grace.unwrap_or_else(|| self.template.grace())
    }

    /// Returns the grace period for a stop that no command has asked for, as at a shutdown of the server. The assignment keeps the
    /// time of the last stop or restart, which must not cut a system's later shutdowns short.
    pub fn standing_grace(&self) -> Span {
        if self.template.boots_system() { self.template.grace() } else { self.grace() }
    }

    /// Returns the pod's restart policy, which is that of its first container.
    pub fn restart(&self) -> Restart {
        self.template.containers.first().map_or(Restart::No, |first| first.restart)
    }
}

/// Whether a display name belongs to a job's instance. Those names contain a slash, which container names cannot.
pub fn is_job(display: &str) -> bool {
    display.contains('/')
}

/// Returns the name of the container or job in a display name such as `web/3`.
pub fn workload(display: &str) -> &str {
    display.split_once('/').map_or(display, |(job, _)| job)
}

/// Returns the slot in a display name such as `web/3`. A standalone container counts as slot 1.
pub fn slot(display: &str) -> u32 {
    display.split_once('/').and_then(|(_, slot)| slot.parse().ok()).unwrap_or(1)
}

/// Returns whether a container is a system container in a user namespace, which is the default for system containers.
pub fn is_unprivileged_system(template: &ContainerTemplate) -> bool {
    let is_privileged = template.system.privileged || template.rights.privileged;
    template.kind == ContainerKind::System && (template.user_namespace || !is_privileged)
}
