//! Finds the jobs of a project's services in the cluster.

use api::{
    Error, Kind, Name, Result,
    object::{ObjectKind, ObjectRef},
    stack::{self, StackView},
    view::JobView,
};
use compose::translate::services_of;
use std::collections::BTreeSet;
use wire::client::Client;

/// A stack as the cluster has it.
pub struct Deployed {
    pub name: Name,
    /// Whether the stack exists.
    pub exists: bool,
    pub objects: BTreeSet<ObjectRef>,
    pub jobs: Vec<JobView>,
}

/// Returns the services of a job. A job that is not from a Compose file counts as a service of the same name.
pub fn services(job: &JobView) -> Vec<&str> {
    let own: Vec<&str> = services_of(&job.spec.template).collect();
    if own.is_empty() { vec![job.spec.name.as_str()] } else { own }
}

pub fn reference(job: &JobView) -> ObjectRef {
    ObjectRef::new(ObjectKind::Job, &job.spec.name)
}

impl Deployed {
    /// Fetches a stack. One that does not exist has no objects.
    pub async fn fetch(client: &Client, name: &Name) -> Result<Self> {
        Self::fetch_if(client, name, |_| true).await
    }

    /// Like [`Self::fetch`], but `jobs` stays empty unless one of the stack's jobs is needed. Fetching them takes the time to list
    /// every job of the cluster.
    pub async fn fetch_if(client: &Client, name: &Name, is_needed: impl Fn(&str) -> bool) -> Result<Self> {
        let view: StackView = match client.get(&format!("{}/{name}", stack::PATH)).await {
            Err(error) if error.kind == Kind::NotFound => {
                return Ok(Self { name: name.clone(), exists: false, objects: BTreeSet::new(), jobs: Vec::new() });
            }
            found => found?,
        };
        let objects: BTreeSet<_> = view.objects.into_iter().map(|member| ObjectRef { uid: None, ..member.object }).collect();
        let needs_jobs = objects.iter().any(|object| object.kind == ObjectKind::Job && is_needed(&object.name));
        let jobs = if needs_jobs {
            crate::command::job::whole_jobs(client, |job| objects.contains(&reference(job))).await?
        } else {
            Vec::new()
        };
        Ok(Self { name: name.clone(), exists: true, objects, jobs })
    }

    pub fn job(&self, name: &Name) -> Option<&JobView> {
        self.jobs.iter().find(|job| job.spec.name == *name)
    }

    /// Returns the job that runs a service.
    pub fn job_of(&self, service: &str) -> Result<&JobView> {
        self.jobs.iter().find(|job| services(job).contains(&service)).ok_or_else(|| {
            let missing = Error::not_found(format!("the stack {} runs no service {service}", self.name));
            missing.hint("create it with: roost compose up -d").suggest(service, self.jobs.iter().flat_map(services))
        })
    }

    /// Returns the jobs of these services, or all jobs if none is named.
    pub fn select(&self, named: &[String]) -> Result<Vec<&JobView>> {
        named.iter().try_for_each(|service| self.job_of(service).map(drop))?;
        let is_named = |job: &&JobView| named.is_empty() || services(job).iter().any(|own| named.iter().any(|name| name == own));
        Ok(self.jobs.iter().filter(is_named).collect())
    }
}
