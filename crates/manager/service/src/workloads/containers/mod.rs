//! Standalone containers: their creation, their removal and their changes. Published ports and network attachments also apply to
//! whole jobs.

mod changes;
mod lookup;
mod network;
mod selection;

pub use lookup::{find_standalone, find_view, whole_job};
pub use network::StaticAddress;
pub use selection::{ContainerRef, Selection};

use crate::{infrastructure::agents::Agents, state::view};
use admit::Actor;
use api::{
    ClusterState, Error, Kind, Result, Span, Target,
    object::{MetadataPatch, ObjectKind, ObjectRef},
    path,
    report::Phase,
    spec::ContainerSpec,
    view::{ChangeSummary, ContainerDetail, ContainerRequest, ContainerView},
};
use cluster::{Cluster, Transaction};
use plan::storage::locality::warnings;
use std::time::Duration;

/// The signal of a forced removal. It is also the default of a request to send a signal, as in `docker kill`.
pub const SIGKILL: i32 = 9;
/// How long a forced removal waits for the agent of a quiet server to confirm that the signal was sent.
const KILL_TIMEOUT: Span = Span::seconds(2);
/// The delay before the signal is sent again.
const KILL_RETRY_DELAY: Duration = Duration::from_millis(20);

/// The service for standalone containers. Cheap to clone.
#[derive(Clone)]
pub struct Containers {
    cluster: Cluster,
    agents: Agents,
}

/// Validates a new container against the staged state, stages it, and adds it to the transaction's trial placement. Returns its
/// spec with the defaults filled in. Call [`Containers::prepare_create`] before the transaction.
pub fn stage_create(txn: &mut Transaction, requested: &ContainerSpec) -> Result<ContainerSpec> {
    let state = txn.state();
    let here = txn.actor().server(&state);
    let mut requested = requested.clone();
    let template = std::sync::Arc::make_mut(&mut requested.template);
    txn.actor().confine_sockets(template);
    let ignored = txn.actor().settle_unconfined(&state, template, None);
    let spec = admit::container::prepare_near(&state, &requested, here.as_ref(), txn.now())?;
    txn.note(format!("make container {}", spec.name));
    txn.notes(warnings::create_container(&state, &spec));
    txn.notes(ignored);
    txn.put(&spec)?;
    txn.require_placement(&spec.name);
    Ok(spec)
}

fn stage_request(txn: &mut Transaction, request: &ContainerRequest) -> Result<()> {
    let spec = stage_create(txn, &request.spec)?;
    if request.annotations.is_empty() {
        return Ok(());
    }
    let annotations = request.annotations.iter().map(|(key, value)| (key.clone(), Some(value.clone()))).collect();
    let patch = MetadataPatch { annotations, ..MetadataPatch::default() };
    crate::state::objects::edit::stage_patch(txn, &ObjectRef::new(ObjectKind::Container, &spec.name), &patch)
}

/// Stages the removal of a standalone container. Without `force`, a running one is refused.
pub fn stage_remove(txn: &mut Transaction, target: &Target, force: bool) -> Result<()> {
    let cached = txn.cached();
    let spec = find_standalone(&cached, target)?;
    if !force && find_view(&cached.state, target).is_ok_and(|view| view.phase == Some(Phase::Running)) {
        return Err(
            Error::conflict(format!("container {target} is running")).hint(format!("stop it first, or: roost rm -f {target}"))
        );
    }
    txn.note(format!("remove container {target}"));
    txn.notes(warnings::remove_container(&cached.state, &spec));
    txn.remove(&spec)
}

impl Containers {
    pub fn new(cluster: &Cluster, agents: &Agents) -> Self {
        Self { cluster: cluster.clone(), agents: agents.clone() }
    }

    /// Returns the view of a container or of a job's instance.
    pub async fn show(&self, target: &Target) -> Result<ContainerView> {
        self.cluster.wait_for_reports().await;
        find_view(&self.cluster.state(), target)
    }

    /// Returns a container with its template.
    pub async fn detail(&self, target: &Target) -> Result<ContainerDetail> {
        self.cluster.wait_for_reports().await;
        let state = self.cluster.state();
        let detail = view::detail(&state, find_view(&state, target)?);
        detail.ok_or_else(|| Error::not_found(format!("container {target} is being removed")))
    }

    /// Creates a container, and waits until the planner has processed it.
    pub async fn create(&self, actor: &Actor, request: &ContainerRequest) -> Result<ChangeSummary> {
        self.prepare_create(&request.spec).await;
        let changed = self.cluster.transact(actor, request.dry_run, |txn| stage_request(txn, request)).await?;
        if !request.dry_run {
            self.cluster.wait_until_planned(&request.spec.name).await;
        }
        Ok(changed)
    }

    /// Brings the soft state that [`stage_create`] reads up to date, and waits briefly for the container's name to become free.
    pub async fn prepare_create(&self, spec: &ContainerSpec) {
        self.agents.refresh_ports(&spec.template.publish, spec.server.as_ref()).await;
        self.cluster.wait_until_name_free(&spec.name).await;
        // The locations of the container's volumes come from the servers' reports.
        if spec.template.volumes().next().is_some() {
            self.cluster.wait_for_reports().await;
        }
    }

    /// Removes a container. A running one is rejected, unless `force` is set, which kills it.
    pub async fn remove(&self, actor: &Actor, target: &Target, force: bool, dry_run: bool) -> Result<ChangeSummary> {
        let before = find_view(&self.cluster.state(), target).ok();
        let was_reported = before.as_ref().is_some_and(|view| is_reported(&self.cluster.state(), view));
        let changed = self.cluster.transact(actor, dry_run, |txn| stage_remove(txn, target, force)).await?;
        if let Some(view) = before.filter(|_| force && !dry_run) {
            // If the agent has removed the pod before the signal arrives, it waits for the pod to appear.
            let gone = self.cluster.wait_for(|cached| (was_reported && !is_reported(&cached.state, &view)).then_some(()));
            tokio::select! {
                () = self.kill(&view) => {}
                () = gone => {}
            }
        }
        Ok(changed)
    }

    /// Sends SIGKILL for a forced removal, so that the user does not wait for a program that ignores the stop signal. If the
    /// agent is unreachable now, it stops the container with the usual grace period once it learns of the removal.
    async fn kill(&self, view: &ContainerView) {
        let (Some(id), Some(server)) = (view.id, view.server.as_ref()) else { return };
        let Ok(client) = self.agents.of(&self.cluster.state(), server) else { return };
        let limit = self.agents.timeout_for(server, KILL_TIMEOUT);
        let (client, signal) = (client.with_timeout(limit), format!("{}/{id}/signal/{SIGKILL}", path::INSTANCES));
        let killed = async {
            // A container that is still starting cannot receive the signal yet.
            while let Err(error) = client.post::<(), serde::de::IgnoredAny>(&signal, &()).await {
                if error.kind != Kind::Conflict {
                    return tracing::debug!(%server, %id, %error, "kill");
                }
                tokio::time::sleep(KILL_RETRY_DELAY).await;
            }
        };
        let _ = tokio::time::timeout(limit, killed).await;
    }
}

/// Whether the latest report of a container's server lists its instance.
fn is_reported(state: &ClusterState, view: &ContainerView) -> bool {
    let report = view.server.as_ref().and_then(|server| state.reports.get(server));
    report.zip(view.id).is_some_and(|(report, id)| report.instances.contains_key(&id))
}
