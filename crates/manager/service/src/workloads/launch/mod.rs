//! Launches: creates or upgrades a workload, after fetching its images if the cluster lacks them.
//!
//! A launch that has nothing to fetch is an ordinary change. Only a fetch starts an operation.

mod image_options;
mod procedure;
#[cfg(test)]
mod tests;

use crate::{
    images::Images,
    workloads::{containers::Containers, jobs::Jobs},
};
use admit::Actor;
use api::{
    ClusterState, Error, Name, Reason, Result,
    object::{ObjectKind, ObjectRef},
    view::{BootstrapRequest, ChangeSummary, LaunchRequest, LaunchResponse, LaunchWorkload, PullPolicy},
};
use cluster::Cluster;
use operation::{Operations, Start};
use procedure::{Data, Fetch, Step};

/// The service for launches, and the procedure of the `launch` operation. Cheap to clone.
#[derive(Clone)]
pub struct Launch {
    pub(crate) cluster: Cluster,
    pub(crate) operations: Operations,
    pub(crate) images: Images,
    pub(crate) containers: Containers,
    pub(crate) jobs: Jobs,
}

impl Launch {
    /// Makes the requested change if no image has to be fetched. Otherwise starts the operation that fetches the images and then
    /// makes the change.
    pub async fn launch(&self, actor: &Actor, mut request: LaunchRequest) -> Result<LaunchResponse> {
        if request.publish_exposed.is_some() && !matches!(request.workload, LaunchWorkload::Container(_)) {
            return Err(Error::usage("publish_exposed is for a container: list a job's ports in its template"));
        }
        let login = request.login.take();
        let mut fetches = fetches(&self.cluster.state(), &request);
        // The change is tried first, so that an invalid request is rejected before a long fetch where that is possible.
        if fetches.iter().all(|fetch| fetch.missing.is_some()) {
            match (self.apply(actor, &request).await, fetches.first_mut()) {
                (Err(error), Some(first)) if error.reason == Some(Reason::NoImage) => first.missing = Some(error),
                (applied, _) => return applied,
            }
        }
        let (target, name, action) = describe(&request.workload)?;
        let fetching: Vec<_> = fetches.iter().map(|fetch| fetch.image.clone()).collect();
        let summary: Vec<_> = fetching.iter().map(|image| describe_fetch(image)).chain([action]).collect();
        let dry_run = request.workload.is_dry_run();
        let secret = login.filter(|_| !dry_run).map(|login| self.operations.seal(&login)).transpose()?;
        let started = self.cluster.transact(actor, dry_run, |txn| {
            txn.notes(summary.clone());
            let start = Start::<Self> {
                target: target.clone(),
                description: summary.join(", then "),
                steps: vec![Step::Fetch, Step::Apply],
                data: Data::new(request.clone(), fetches.clone()),
                secret: secret.clone(),
            };
            operation::start(txn, start).map(drop)
        });
        Ok(LaunchResponse { name, fetching, changed: started.await? })
    }

    /// Makes the requested change with the images that the cluster has.
    async fn apply(&self, actor: &Actor, request: &LaunchRequest) -> Result<LaunchResponse> {
        let made = |name, changed: ChangeSummary| LaunchResponse { name, fetching: Vec::new(), changed };
        match image_options::apply(&self.cluster.state(), request)? {
            LaunchWorkload::Container(one) => Ok(made(one.spec.name.clone(), self.containers.create(actor, &one).await?)),
            LaunchWorkload::Job(job) => self.jobs.create(actor, &job).await.map(|job| made(job.name, job.changed)),
            LaunchWorkload::Upgrade { job, request } => Ok(made(job.clone(), self.jobs.upgrade(actor, &job, *request).await?)),
        }
    }
}

/// Returns the images that the request's policy wants fetched, each once.
fn fetches(state: &ClusterState, request: &LaunchRequest) -> Vec<Fetch> {
    let mut all: Vec<Fetch> = Vec::new();
    for image in image_options::images(state, &request.workload) {
        let is_forced = request.pull == PullPolicy::Always && BootstrapRequest::for_image(image).is_none();
        let missing = admit::image::find(state, image).err().filter(|error| !is_forced && error.reason == Some(Reason::NoImage));
        let is_wanted = is_forced || (missing.is_some() && request.pull != PullPolicy::Never);
        if is_wanted && all.iter().all(|fetch| fetch.image != image) {
            all.push(Fetch { image: image.to_owned(), missing });
        }
    }
    all
}

/// Returns the object that a launch works on, its name, and a description of the change.
fn describe(workload: &LaunchWorkload) -> Result<(ObjectRef, Name, String)> {
    let (kind, name, action) = match workload {
        LaunchWorkload::Container(one) => {
            (ObjectKind::Container, one.spec.name.clone(), format!("create container {}", one.spec.name))
        }
        LaunchWorkload::Job(job) => {
            (ObjectKind::Job, admit::job::name_of(job)?, format!("create a job of {} instances", job.count))
        }
        LaunchWorkload::Upgrade { job, .. } => (ObjectKind::Job, job.clone(), format!("upgrade job {job}")),
    };
    Ok((ObjectRef::new(kind, &name), name, action))
}

fn describe_fetch(image: &str) -> String {
    match BootstrapRequest::for_image(image) {
        Some(_) => format!("build image {image} from packages"),
        None => format!("pull image {image}"),
    }
}
