//! Selects containers and instances for a list, without visiting the others.

use crate::state::view;
use api::{
    ClusterState, Name,
    collections::Order as _,
    plan::{JobPlan, Owner, Placement},
    project::{ObjectNames as _, ProjectScope},
    view::{ContainerView, InstanceState},
};
use std::{borrow::Cow, collections::BTreeSet};

/// Identifies a container or instance, so that it can be listed without building its view.
pub enum ContainerRef {
    /// A container that belongs to no job. It may have been deleted, and still be on its server.
    Standalone(Name),
    /// An instance of a job, with its slot and its index in the placements of the job's plan.
    Instance(Name, u32, usize),
}

impl ContainerRef {
    /// Returns the name of the standalone container or of the job.
    pub const fn workload(&self) -> &Name {
        let (Self::Standalone(name) | Self::Instance(name, ..)) = self;
        name
    }

    /// Builds the view, or returns `None` if the container or instance is not in the cluster state.
    pub fn view(&self, state: &ClusterState) -> Option<ContainerView> {
        match self {
            Self::Standalone(name) => view::standalone(state, name),
            Self::Instance(job, ..) => view::of_placement(state, Owner::Job(job), self.job_placement(state)?),
        }
    }

    /// Returns the name that the view has.
    pub fn name(&self) -> Cow<'_, str> {
        match self {
            Self::Standalone(name) => name.as_str().into(),
            Self::Instance(job, slot, _) => format!("{job}/{slot}").into(),
        }
    }

    /// Returns the state of the view's diagnosis.
    pub fn state(&self, state: &ClusterState) -> Option<InstanceState> {
        let Self::Instance(job, _, at) = self else { return Some(self.view(state)?.diagnosed().state) };
        let plan = state.job_plans.get(job)?;
        let placement = plan.placements.get(*at)?;
        let own = plan::diagnosis::of_instance(state, plan, placement, cluster::clock::now()).diagnosis;
        Some(plan::diagnosis::listed::instance(state, Owner::Job(job), placement, own).state)
    }

    /// Returns the server that the view has.
    pub fn server(&self, state: &ClusterState) -> Option<Name> {
        self.job_placement(state).map(|one| one.server.clone()).or_else(|| self.view(state)?.server)
    }

    /// Returns the instance id that the view has.
    pub fn instance(&self, state: &ClusterState) -> Option<api::InstanceId> {
        match self {
            Self::Standalone(name) => Some(state.container_plans.get(name)?.placement.as_ref()?.id),
            Self::Instance(..) => Some(self.job_placement(state)?.id),
        }
    }

    fn job_placement<'a>(&self, state: &'a ClusterState) -> Option<&'a Placement> {
        let Self::Instance(job, _, at) = self else { return None };
        state.job_plans.get(job)?.placements.get(*at)
    }
}

/// The containers and instances that a list is about.
pub struct Selection {
    /// The projects that are listed if `workloads` is absent.
    pub scope: ProjectScope,
    /// Only these standalone containers, and the instances of these jobs.
    pub workloads: Option<BTreeSet<Name>>,
    /// Whether instances are left out.
    pub standalone: bool,
    /// Only the instances on this server. The caller filters the standalone containers, which may have no placement yet.
    pub server: Option<Name>,
}

impl Selection {
    /// Selects everything in a scope.
    pub fn all(scope: ProjectScope) -> Self {
        Self::of(scope, None, None)
    }

    /// Selects the workloads in a list that is separated by commas, or all. An invalid name selects nothing, like an unknown one.
    pub fn of(scope: ProjectScope, names: Option<&str>, server: Option<Name>) -> Self {
        let workloads =
            names.map(|names| names.split(',').filter_map(|name| name.parse::<Name>().ok()?.qualified(scope).ok()).collect());
        Self { scope, workloads, standalone: false, server }
    }

    /// Returns the selected placements.
    pub(crate) fn placements<'a>(&'a self, state: &'a ClusterState) -> impl Iterator<Item = (Owner<'a>, &'a Placement)> {
        let jobs = self.jobs(state).into_iter().map(|(name, _)| Owner::Job(name));
        let owners = jobs.chain(self.containers(state).into_iter().map(Owner::Container));
        owners
            .flat_map(|owner| state.placements_of(owner).iter().map(move |one| (owner, one)))
            .filter(|(_, one)| self.is_on_server(one))
    }

    fn is_on_server(&self, placement: &Placement) -> bool {
        self.server.as_ref().is_none_or(|server| placement.server == *server)
    }

    /// Returns the selection in order: standalone containers first, then each job's instances by slot.
    pub fn list(&self, state: &ClusterState) -> Vec<ContainerRef> {
        let lone = self.containers(state).into_iter().cloned().map(ContainerRef::Standalone);
        let instances = self.jobs(state).into_iter().flat_map(|(job, plan)| {
            let mut own: Vec<_> = plan.placements.iter().enumerate().filter(|(_, one)| self.is_on_server(one)).collect();
            own.order_by_key(|(_, one)| (one.slot, one.id));
            own.into_iter().map(move |(at, one)| ContainerRef::Instance(job.clone(), one.slot, at))
        });
        lone.chain(instances).collect()
    }

    fn containers<'a>(&'a self, state: &'a ClusterState) -> BTreeSet<&'a Name> {
        let exists = |name: &&Name| {
            state.containers.contains_key(*name) || state.container_plans.get(*name).is_some_and(|plan| plan.placement.is_some())
        };
        match &self.workloads {
            Some(names) => names.iter().filter(exists).collect(),
            None => {
                let planned = self.scope.entries(&state.container_plans).map(|(name, _)| name).filter(exists);
                self.scope.entries(&state.containers).map(|(name, _)| name).chain(planned).collect()
            }
        }
    }

    fn jobs<'a>(&'a self, state: &'a ClusterState) -> Vec<(&'a Name, &'a JobPlan)> {
        match &self.workloads {
            _ if self.standalone => Vec::new(),
            Some(names) => names.iter().filter_map(|name| Some((name, state.job_plans.get(name)?.as_ref()))).collect(),
            None => self.scope.entries(&state.job_plans).map(|(name, plan)| (name, plan.as_ref())).collect(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::Arc;

    #[tokio::test]
    async fn a_reference_agrees_with_its_view() {
        let state = cluster::sample::cluster().await.state();
        let all = Selection::all(ProjectScope::All).list(&state);
        assert!(matches!(all[..], [ContainerRef::Standalone(_), .., ContainerRef::Instance(..)]));
        for one in all {
            let view = one.view(&state).unwrap();
            assert_eq!((&*one.name(), one.state(&state), one.server(&state)), (&*view.name, Some(view.state), view.server));
        }
    }

    #[tokio::test]
    async fn a_long_list_is_complete_and_its_parts_can_be_selected() {
        let (mut state, name) = (cluster::sample::cluster().await.state(), |text: &str| text.parse::<Name>().unwrap());
        let plan = Arc::make_mut(state.job_plans.get_mut("web").unwrap());
        let on = |slot: u32| Placement { slot, server: name(if slot == 7 { "s9" } else { "s1" }), ..plan.placements[0].clone() };
        plan.placements = (1..=50_001).map(on).collect();
        let names = |selection: Selection| selection.list(&state).iter().map(|one| one.name().into_owned()).collect::<Vec<_>>();
        assert!(names(Selection::all(ProjectScope::All)).contains(&"web/50001".to_owned()));
        let lone = names(Selection { standalone: true, ..Selection::all(ProjectScope::All) });
        assert!(lone.iter().all(|name| !name.contains('/')));
        let of =
            |text: &str| Selection { workloads: Some([name(text), name("unknown")].into()), ..Selection::all(ProjectScope::All) };
        assert_eq!(names(of(&lone[0])), lone[..1]);
        assert_eq!(names(Selection { server: Some(name("s9")), ..of("web") }), ["web/7"]);
    }
}
