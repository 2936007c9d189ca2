//! Tracks the instances that affinity and spread rules can select. Only projects that have such a rule are tracked.

use crate::workload::template::template_of;
use api::{
    ClusterState, Name,
    plan::Placement,
    project::ProjectId,
    spec::{JobSpec, PodTemplate},
};
use std::collections::BTreeMap;

/// The instances of one revision of a job.
pub(crate) struct Revision<'a> {
    pub spec: &'a JobSpec,
    pub template: &'a PodTemplate,
    /// The slot of each instance, and the position of its server.
    pub instances: Vec<(u32, usize)>,
}

/// The instances that should run, by project, job and revision.
#[derive(Default)]
pub(crate) struct Neighbours<'a>(BTreeMap<ProjectId, BTreeMap<(&'a Name, u32), Revision<'a>>>);

impl<'a> Neighbours<'a> {
    /// Starts to track a project.
    pub fn track(&mut self, project: ProjectId) {
        self.0.entry(project).or_default();
    }

    /// Records a job's instance, if its project is tracked.
    pub fn add(&mut self, state: &'a ClusterState, job: &Name, placement: &Placement, server: usize) {
        if let Some(project) = self.0.get_mut(&job.project())
            && let Some(spec) = state.jobs.get(job)
            && let Some(template) = template_of(spec, placement.revision)
        {
            let empty = Revision { spec, template, instances: Vec::new() };
            project.entry((&spec.name, placement.revision)).or_insert(empty).instances.push((placement.slot, server));
        }
    }

    pub fn in_project(&self, project: ProjectId) -> impl Iterator<Item = &Revision<'a>> {
        self.0.get(&project).into_iter().flat_map(BTreeMap::values)
    }
}
