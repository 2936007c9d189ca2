//! The steps of the `launch` operation.
//!
//! Nothing has to be undone. A fetched image stays in the cluster, and a fetch that has begun runs to its end after a
//! cancellation, so that the next attempt finds the image. The change itself is a single commit.

use super::{Launch, image_options};
use crate::{
    images::follow_fetch,
    workloads::{containers, jobs},
};
use api::{
    Error, Result,
    image::{ImageRecord, registry::external::registry_of_image},
    operation::{OperationKind, OperationResult},
    project::local_name,
    view::{BootstrapRequest, LaunchRequest, LaunchResult, LaunchWorkload, Login, PullRequest},
};
use cluster::{CachedState, Transaction};
use operation::{Context, Procedure};
use serde::{Deserialize, Serialize};

#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Step {
    /// Pulls the images, or builds them from packages.
    Fetch,
    /// Creates or upgrades the workload.
    Apply,
}

/// An image that has to be fetched.
#[derive(Clone, Serialize, Deserialize)]
pub struct Fetch {
    pub image: String,
    /// The error that the absence of the image causes. It is `None` if the image is pulled even though the cluster may have it.
    pub missing: Option<Error>,
}

#[derive(Serialize, Deserialize)]
pub struct Data {
    /// The request without its login, which is the operation's secret.
    request: LaunchRequest,
    fetches: Vec<Fetch>,
    /// What has been done. Its images are those of the first entries of `fetches`.
    result: LaunchResult,
    /// The summary of the change, followed by its warnings.
    summary: Vec<String>,
}

impl Data {
    pub fn new(request: LaunchRequest, fetches: Vec<Fetch>) -> Self {
        Self { request, fetches, result: LaunchResult::default(), summary: Vec::new() }
    }
}

impl Procedure for Launch {
    const KIND: OperationKind = OperationKind::Launch;
    type Step = Step;
    type Data = Data;

    async fn run(&self, step: Step, ctx: &Context<Data>) -> Result<()> {
        let data = ctx.data()?;
        match step {
            Step::Fetch => {
                for (index, fetch) in data.fetches.iter().enumerate().skip(data.result.images.len()) {
                    let image = self.fetch(ctx, &data.request.workload, fetch).await?;
                    let record = |data: &mut Data| {
                        data.result.images.truncate(index);
                        data.result.images.push(image.clone());
                    };
                    ctx.update(record).await?;
                }
                Ok(())
            }
            Step::Apply if data.result.applied => Ok(()),
            Step::Apply => self.commit(ctx, &data.request).await,
        }
    }

    fn is_irreversible(step: Step) -> bool {
        step == Step::Apply
    }

    fn result(data: &Data) -> OperationResult {
        let mut lines = data.summary.iter().cloned();
        let summary = lines.next().into_iter().collect();
        OperationResult { summary, warnings: lines.collect(), value: api::json::to_value(&data.result).ok() }
    }
}

impl Launch {
    /// Brings one image into the cluster. A base system is built from packages, on the container's server if it names one.
    async fn fetch(
        &self,
        ctx: &Context<Data>,
        workload: &LaunchWorkload,
        Fetch { image, missing }: &Fetch,
    ) -> Result<ImageRecord> {
        let arrived = admit::image::find(&self.cluster.state(), image).ok().filter(|_| missing.is_some()).cloned();
        if let Some(record) = arrived {
            return Ok(record);
        }
        if let Some(request) = BootstrapRequest::for_image(image) {
            let server = if let LaunchWorkload::Container(container) = workload { container.spec.server.clone() } else { None };
            let lines = self.images.stream_bootstrap(ctx.actor(), BootstrapRequest { server, ..request }).await?;
            return follow_fetch(ctx, lines).await;
        }
        // The login must not be sent to the registries of a pod's other containers.
        let is_own = workload
            .images()
            .first()
            .is_some_and(|first| registry_of_image(local_name(first)) == registry_of_image(local_name(image)));
        let request = PullRequest { login: ctx.secret::<Login>()?.filter(|_| is_own), ..PullRequest::new(image) };
        let pulled = async { follow_fetch(ctx, self.images.stream_pull(ctx.actor(), request).await?).await };
        pulled.await.map_err(|why| match missing {
            Some(missing) => Error { details: vec![format!("and it cannot be pulled: {}", why.message)], ..missing.clone() },
            None => why,
        })
    }

    /// Makes the change, and records in the same commit that it was made.
    async fn commit(&self, ctx: &Context<Data>, request: &LaunchRequest) -> Result<()> {
        let workload = image_options::apply(&self.cluster.state(), request)?;
        let _blocker = match &workload {
            LaunchWorkload::Container(container) => {
                self.containers.prepare_create(&container.spec).await;
                None
            }
            LaunchWorkload::Job(job) => Some(self.jobs.prepare_create(job).await),
            LaunchWorkload::Upgrade { .. } => Some(self.images.block_pruning().await),
        };
        ctx.transact(|txn, data| stage_change(txn, data, ctx.id())).await?;
        if let LaunchWorkload::Container(container) = &workload {
            self.cluster.wait_until_planned(&container.spec.name).await;
        }
        Ok(())
    }
}

fn stage_change(txn: &mut Transaction, data: &mut Data, id: &str) -> Result<()> {
    if data.result.applied {
        return Ok(());
    }
    match image_options::apply(&txn.state(), &data.request)? {
        LaunchWorkload::Container(container) => drop(containers::stage_create(txn, &container.spec)?),
        LaunchWorkload::Job(job) => drop(jobs::stage_create(txn, &job)?),
        LaunchWorkload::Upgrade { job, request } => {
            check_same_target(&txn.cached(), id)?;
            data.result.rollout = Some(jobs::stage_upgrade(txn, &job, &request)?);
        }
    }
    (data.result.applied, data.summary) = (true, txn.summary().iter().map(ToString::to_string).collect());
    Ok(())
}

/// Fails if the target of the operation `id` has been deleted during the fetch, even if another object now has its name.
fn check_same_target(cached: &CachedState, id: &str) -> Result<()> {
    let Some(target) = cached.operations.get(id).map(|operation| &operation.view.target) else { return Ok(()) };
    if target.uid.is_some() && target.uid != cached.state.metadata_of(target).map(|metadata| metadata.uid) {
        return Err(Error::conflict(format!("{target} was deleted meanwhile")));
    }
    Ok(())
}
