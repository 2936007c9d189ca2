//! Reduces a translation to some of its services.

use super::{Job, Translation, names::services_of};
use api::{
    Name,
    collections::CollectMap as _,
    object::{ObjectKind, ObjectRef},
    resource::Kind,
    stack::services::references,
};
use std::collections::{BTreeMap, BTreeSet};

impl Job {
    /// Whether the job has a container for this service.
    pub fn runs(&self, service: &str) -> bool {
        services_of(&self.definition.template).any(|own| own == service)
    }
}

impl Translation {
    /// Returns the jobs of these services, and optionally all jobs that they depend on.
    pub fn jobs_of(&self, services: &[String], with_dependencies: bool) -> BTreeSet<Name> {
        let by_name: BTreeMap<&Name, &Job> = self.jobs.iter().map(|job| (&job.name, job)).collect_map();
        let mut open: Vec<&Job> = self.jobs.iter().filter(|job| services.iter().any(|service| job.runs(service))).collect();
        let mut found = BTreeSet::new();
        while let Some(job) = open.pop() {
            if found.insert(job.name.clone()) && with_dependencies {
                open.extend(job.definition.template.after.iter().filter_map(|after| by_name.get(&after.name).copied()));
            }
        }
        found
    }

    /// Keeps only these jobs, their autoscalers, what they use, and the managed databases and fleets.
    pub fn retain(&mut self, jobs: &BTreeSet<Name>) {
        self.jobs.retain(|job| jobs.contains(&job.name));
        let mut used: BTreeSet<ObjectRef> = self.jobs.iter().flat_map(|job| references(&job.definition.template)).collect();
        used.extend(jobs.iter().map(|name| ObjectRef::new(Kind::Autoscaler, name)));
        let is_shared = |kind| matches!(kind, ObjectKind::Other(Kind::Db | Kind::Fleet));
        self.resources.retain(|object| is_shared(object.kind) || used.contains(&object.reference()));
        self.externals.retain(|external, _| used.contains(external));
        self.builds.retain(|build| self.jobs.iter().any(|job| job.runs(&build.service)));
    }
}
