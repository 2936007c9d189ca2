//! The view of the cluster state that request handlers receive.
//!
//! The view holds the whole state privately, because the reason why an instance waits can depend on other projects. Its methods
//! return only objects in the caller's scope, whatever name they are given. Creating a view copies and filters nothing.

use crate::{
    managed::sites,
    monitoring::explain::Explainer,
    state::{
        resources::{self, ResourceId},
        updates::{Interest, Updates},
        view::{self, Listed},
    },
    workloads::containers::{ContainerRef, Selection, find_view},
};
use admit::Actor;
use api::{
    ClusterState, Name, Result, Target,
    object::site::SiteView,
    resource::{Kind, Record, RecordView},
    spec::JobSpec,
    view::{
        ContainerDetail, ContainerView, InstanceState, JobView, ServerView,
        overview::{Overview, OverviewQuery},
    },
};
use cluster::Cluster;
use std::{sync::Arc, time::Duration};

/// One caller's handle for reading the cluster. Cheap to clone.
#[derive(Clone)]
pub struct ScopedCluster {
    cluster: Cluster,
    actor: Arc<Actor>,
}

impl ScopedCluster {
    pub fn new(cluster: &Cluster, actor: Actor) -> Self {
        Self { cluster: cluster.clone(), actor: Arc::new(actor) }
    }

    /// Returns the caller's view of the current state.
    pub fn view(&self) -> ScopedState {
        ScopedState { state: self.cluster.state(), actor: Arc::clone(&self.actor) }
    }

    /// Returns what responses may show to the caller.
    pub fn reader(&self) -> api::reader::Reader {
        self.actor.reader()
    }

    /// Subscribes to changes.
    pub fn updates(&self) -> ScopedUpdates {
        ScopedUpdates { updates: Updates::new(&self.cluster), actor: Arc::clone(&self.actor) }
    }

    /// Waits until a manager that has just started has its servers' reports.
    pub async fn wait_for_reports(&self) {
        self.cluster.wait_for_reports().await;
    }
}

/// One caller's subscription. Its methods are those of [`Updates`].
pub struct ScopedUpdates {
    updates: Updates,
    actor: Arc<Actor>,
}

impl ScopedUpdates {
    pub fn read(&mut self) -> ScopedState {
        ScopedState { state: self.updates.read().state, actor: Arc::clone(&self.actor) }
    }

    pub async fn pause(&self, shortest: Duration) {
        self.updates.pause(shortest).await;
    }

    pub async fn changed(&mut self, interest: &Interest) -> Option<()> {
        self.updates.changed(interest).await
    }
}

/// One caller's view of the cluster state at one revision.
pub struct ScopedState {
    state: ClusterState,
    actor: Arc<Actor>,
}

impl ScopedState {
    /// Returns the state if the object of this name is in the caller's scope.
    fn state_of(&self, name: &Name) -> Option<&ClusterState> {
        self.actor.scope.contains(name.as_str()).then_some(&self.state)
    }

    pub fn jobs(&self) -> impl Iterator<Item = &JobSpec> {
        self.actor.scope.entries(&self.state.jobs).map(|(_, job)| job.as_ref())
    }

    pub fn job(&self, name: &Name, listed: Listed) -> Option<JobView> {
        view::job_with(self.state_of(name)?, name, listed)
    }

    /// Counts the instances of these jobs, including those of a deleted job that are still being removed.
    pub fn instance_count(&self, jobs: &[Name]) -> usize {
        jobs.iter().filter_map(|job| self.state_of(job)?.job_plans.get(job)).map(|plan| plan.placements.len()).sum()
    }

    pub fn containers(&self, selection: &Selection) -> Vec<ContainerRef> {
        let mut all = selection.list(&self.state);
        all.retain(|one| self.state_of(one.workload()).is_some());
        all
    }

    pub fn container(&self, one: &ContainerRef) -> Option<ContainerView> {
        one.view(self.state_of(one.workload())?)
    }

    pub fn container_detail(&self, one: &ContainerRef) -> Option<ContainerDetail> {
        view::detail(&self.state, self.container(one)?)
    }

    pub fn container_instance(&self, one: &ContainerRef) -> Option<api::InstanceId> {
        one.instance(self.state_of(one.workload())?)
    }

    pub fn container_state(&self, one: &ContainerRef) -> Option<InstanceState> {
        one.state(self.state_of(one.workload())?)
    }

    pub fn container_server(&self, one: &ContainerRef) -> Option<Name> {
        one.server(self.state_of(one.workload())?)
    }

    pub fn find_container(&self, target: &Target) -> Option<ContainerView> {
        find_view(self.state_of(&target.name)?, target).ok()
    }

    /// Returns the resources of one kind with their names, including the built-in ones and those shared with the project.
    pub fn resources(&self, kind: Kind) -> Vec<(String, ResourceRef)> {
        resources::all(&self.state, kind, self.actor.scope)
            .into_iter()
            .map(|(name, record)| (name, ResourceRef(record)))
            .collect()
    }

    pub fn resource(&self, one: &ResourceRef) -> RecordView {
        resources::view_in(&self.state, &one.0, self.actor.scope)
    }

    pub fn find_resource(&self, id: &ResourceId) -> Option<RecordView> {
        let one = match self.state_of(&id.name) {
            Some(state) => ResourceRef(Arc::clone(state.records.get(id.kind, &id.name)?)),
            None => self.resources(id.kind).into_iter().find(|(name, _)| name == id.name.as_str())?.1,
        };
        Some(self.resource(&one))
    }

    /// Returns the host name and the web server of each site.
    pub fn sites(&self) -> Vec<(String, Name)> {
        sites::all(&self.state, self.actor.scope)
    }

    pub fn site(&self, host: &str, webserver: &Name) -> Option<SiteView> {
        sites::view(&self.state, self.actor.scope, host, webserver)
    }

    pub fn servers(&self) -> Vec<ServerView> {
        self.state.servers.keys().filter_map(|name| self.server(name).ok()).collect()
    }

    pub fn server(&self, name: &Name) -> Result<ServerView> {
        let spec = crate::infrastructure::servers::find(&self.state, name)?;
        Ok(self.actor.redact_server(&self.state, view::server(&self.state, &spec)))
    }

    pub fn overview(&self, explainer: &Explainer, query: &OverviewQuery) -> Overview {
        crate::monitoring::overview::summarise(&self.state, explainer, &self.actor, query)
    }
}

/// A resource that the caller may see. The record is private, because a shared web server has the sites of several projects.
pub struct ResourceRef(Arc<Record>);

#[cfg(test)]
mod tests {
    use super::*;
    use api::project::{ProjectId, ProjectScope};

    #[tokio::test]
    async fn a_name_or_a_selection_does_not_reach_another_project() {
        let (cluster, web) = (cluster::sample::cluster().await, "web".parse::<Name>().unwrap());
        for project in [ProjectId::DEFAULT, ProjectId::of("0p000001--")] {
            let mut actor = Actor::ROOT;
            actor.scope = ProjectScope::One(project);
            let view = ScopedCluster::new(&cluster, actor).view();
            let found = [
                view.jobs().next().is_some(),
                view.job(&web, Listed::ALL).is_some(),
                view.instance_count(std::slice::from_ref(&web)) > 0,
                !view.containers(&Selection::all(ProjectScope::All)).is_empty(),
                view.find_container(&"c1".parse().unwrap()).is_some(),
            ];
            assert_eq!(found, [project.is_default(); 5]);
        }
    }
}
