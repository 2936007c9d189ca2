//! Lists volumes, and shows one with the live state that its servers report.

use super::{Selector, Volumes, failover::failover_problems, volume_ref};
use api::{
    ClusterState, Name, Result, Target,
    collections::Order as _,
    problem::{Problem, ProblemCode},
    project::ProjectScope,
    view::{Explanation, ListedVolume, VolumeView},
    volume::request::{SnapshotOnServer, VolumeDetails},
};

impl Volumes {
    /// Returns every volume that has a record or that a server has reported.
    pub async fn list(&self, scope: ProjectScope) -> Vec<VolumeView> {
        admit::volume::views_in(&self.state_with_reports().await, scope)
    }

    /// Like [`Self::list`], for the volumes that nothing owns or retains.
    pub async fn list_unowned(&self, scope: ProjectScope) -> Vec<VolumeView> {
        self.cluster.wait_for_reports().await;
        crate::storage::inventory::unowned_volumes(&self.cluster.cached(), scope)
    }

    /// Adds to each volume of a list why it cannot be written. It asks no server.
    pub fn with_problems(&self, views: Vec<VolumeView>) -> Vec<ListedVolume> {
        let state = self.cluster.state();
        let listed = |view: VolumeView| {
            let problem = view.server.as_ref().and_then(|server| plan::diagnosis::unwritable_volume(&state, &view.name, server));
            ListedVolume { view, problem: problem.map(|problem| problem.to_string()) }
        };
        views.into_iter().map(listed).collect()
    }

    /// Returns a volume with its snapshots and problems.
    pub async fn show(&self, volume: &Selector) -> Result<VolumeDetails> {
        let (state, view) = self.find(volume).await?;
        Ok(self.details(&state, view).await)
    }

    /// Adds the problems of a container's or job's volumes to the output of `roost why`.
    pub fn add_problems(&self, state: &ClusterState, target: &Target, mut why: Explanation) -> Explanation {
        let job = state.jobs.get(&target.name).map(|job| &job.template);
        let template = job.or(state.containers.get(&target.name).map(|spec| &spec.template));
        for name in template.into_iter().flat_map(|template| template.volumes()) {
            let failing = self.tracker.errors(name).into_iter().map(|problem| (problem.to_string(), problem.remedy));
            let misplaced = admit::volume::moves::misplaced_data_error(state, name).map(|error| (error.message, error.hint));
            for (fact, fix) in failing.chain(misplaced) {
                why.facts.push(fact);
                why.fix = fix.or(why.fix);
            }
        }
        why
    }

    /// Finds a volume, and returns it with the state in which it was found.
    pub(super) async fn find(&self, volume: &Selector) -> Result<(ClusterState, VolumeView)> {
        let state = self.state_with_reports().await;
        admit::volume::find(&state, &volume.name, volume.server.as_ref()).map(|view| (state, view))
    }

    pub(super) async fn details(&self, state: &ClusterState, view: VolumeView) -> VolumeDetails {
        let (name, record) = (view.name.clone(), view.record.clone().unwrap_or_default());
        let mut problems = [self.tracker.errors(&name), failover_problems(state, &record)].concat();
        problems.extend(view.server.as_ref().and_then(|server| plan::diagnosis::unwritable_volume(state, &name, server)));
        let mut details = VolumeDetails {
            capabilities: record.capabilities(),
            path: None,
            free: None,
            ready: view.server.is_none(),
            snapshots: Vec::new(),
            progress: record.moving.as_ref().and_then(|_| self.tracker.with_entry(&name, |tracked| tracked.progress)),
            problems: Vec::new(),
            coded_problems: Vec::new(),
            instances: Some(plan::storage::volume::slots::instances(state, &name).map(|(_, one)| one.id).collect()),
            view,
        };
        for server in servers(state, &details.view) {
            let is_holder = details.view.server.as_ref() == Some(&server);
            let seen = match self.inspect(&server, &name).await {
                Ok(seen) => seen,
                Err(error) => {
                    let problem = Problem::new(ProblemCode::VolumeUnreachable).with_detail(error.message);
                    problems.extend(is_holder.then(|| problem.with_cause(state.outage(&server))));
                    continue;
                }
            };
            if is_holder {
                details.ready = details.view.record.is_none() || seen.held == Some(record.epoch);
                (details.path, details.free) = (Some(seen.path), seen.free);
            }
            let code = seen.problem_code.unwrap_or(ProblemCode::Unknown);
            problems.extend(seen.problem.map(|text| Problem::new(code).with_detail(text)));
            let snapshots = seen.snapshots.into_iter().map(|snapshot| SnapshotOnServer { snapshot, server: server.clone() });
            details.snapshots.extend(snapshots);
        }
        for problem in problems {
            details.problems.extend(std::iter::once(problem.to_string()).chain(problem.remedy.clone()));
            details.coded_problems.push(problem.with_object(volume_ref(&name)));
        }
        details.snapshots.order_by_key(|one| one.snapshot.taken);
        details
    }
}

/// Returns the servers that may have files of a volume. The server that currently holds the volume comes last.
pub(super) fn servers(state: &ClusterState, view: &VolumeView) -> Vec<Name> {
    let others = view.record.iter().flat_map(|record| record.servers()).filter(|server| Some(*server) != view.server.as_ref());
    others.chain(&view.server).filter(|server| state.servers.contains_key(*server)).cloned().collect()
}
