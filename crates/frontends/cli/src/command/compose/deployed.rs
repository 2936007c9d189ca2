//! Finds the jobs of a project's services in the cluster.

use crate::command::job::whole_job;
use api::{
    Kind, Name, Result,
    object::{ObjectKind, ObjectRef},
    stack::{
        self, StackView,
        services::{no_service, service_names},
    },
    view::JobView,
};
use futures_util::future::join_all;
use std::collections::BTreeSet;
use wire::client::Client;

/// The number of jobs that are read at once.
const PARALLEL_READS: usize = 8;

/// A stack as the cluster has it.
pub struct Deployed {
    pub name: Name,
    /// Whether the stack exists.
    pub exists: bool,
    /// The revision that `objects` belong to. It is 0 if the stack does not exist.
    pub revision: u32,
    pub objects: BTreeSet<ObjectRef>,
    pub jobs: Vec<JobView>,
}

/// Returns the services of a job. A job that is not from a Compose file counts as a service of the same name.
pub fn services(job: &JobView) -> Vec<&str> {
    service_names(&job.spec)
}

impl Deployed {
    /// Fetches a stack. One that does not exist has no objects.
    pub async fn fetch(client: &Client, name: &Name) -> Result<Self> {
        Self::fetch_if(client, name, true).await
    }

    /// Like [`Self::fetch`], but `jobs` stays empty unless `reads_jobs` is set.
    pub async fn fetch_if(client: &Client, name: &Name, reads_jobs: bool) -> Result<Self> {
        let view: StackView = match client.get(&format!("{}/{name}", stack::PATH)).await {
            Err(error) if error.kind == Kind::NotFound => {
                return Ok(Self { name: name.clone(), exists: false, revision: 0, objects: BTreeSet::new(), jobs: Vec::new() });
            }
            found => found?,
        };
        let objects: BTreeSet<_> = view.objects.into_iter().map(|member| ObjectRef { uid: None, ..member.object }).collect();
        let mut stack = Self { name: name.clone(), exists: true, revision: view.stack.revision, objects, jobs: Vec::new() };
        let names = stack.job_names();
        if reads_jobs {
            // A stack's token may read its jobs, but may not list all.
            for part in names.chunks(PARALLEL_READS) {
                for job in join_all(part.iter().map(|name| whole_job(client, name))).await {
                    match job {
                        Err(error) if error.kind == Kind::NotFound => {}
                        job => stack.jobs.push(job?),
                    }
                }
            }
        }
        Ok(stack)
    }

    pub fn job_names(&self) -> Vec<Name> {
        self.objects.iter().filter(|object| object.kind == ObjectKind::Job).filter_map(ObjectRef::parsed_name).collect()
    }

    pub fn job(&self, name: &Name) -> Option<&JobView> {
        self.jobs.iter().find(|job| job.spec.name == *name)
    }

    /// Returns the job that runs a service.
    pub fn job_of(&self, service: &str) -> Result<&JobView> {
        let found = self.jobs.iter().find(|job| services(job).contains(&service));
        found.ok_or_else(|| no_service(&self.name, service, self.jobs.iter().flat_map(services)))
    }

    /// Returns the jobs of these services, or all jobs if none is named.
    pub fn select(&self, named: &[String]) -> Result<Vec<&JobView>> {
        named.iter().try_for_each(|service| self.job_of(service).map(drop))?;
        let is_named = |job: &&JobView| named.is_empty() || services(job).iter().any(|own| named.iter().any(|name| name == own));
        Ok(self.jobs.iter().filter(is_named).collect())
    }
}
