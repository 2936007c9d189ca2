//! Finds the servers on which jobs can have both their existing data and their new volumes.
//!
//! A volume without a server would go to its first instance, even if another of its users is tied to a different server.

use crate::schedule::labels::is_allowed;
use api::{ClusterState, Error, Name, Result, spec::JobSpec};
use std::collections::{BTreeMap, BTreeSet};

/// Jobs that must run on one server, because they share volumes that have no server yet.
#[derive(Default)]
pub struct Sharers<'a> {
    pub jobs: Vec<&'a JobSpec>,
    /// Their volumes that have no server yet.
    pub volumes: BTreeSet<&'a str>,
}

/// Returns a job's registered local volumes, with their servers.
fn local_volumes<'a>(state: &'a ClusterState, job: &'a JobSpec) -> impl Iterator<Item = (&'a str, Option<&'a Name>)> {
    crate::storage::volume::local(state, &job.template)
        .filter_map(move |name| Some((name, state.volumes.get(name)?.holder.as_ref())))
}

/// Returns the servers that have data of a job, each with a description of that data.
pub fn data_servers<'a>(state: &'a ClusterState, job: &'a JobSpec) -> BTreeMap<&'a Name, String> {
    let mut found = BTreeMap::new();
    let homes = state.job_plans.get(&job.name).into_iter().flat_map(|plan| &plan.homes);
    for home in homes.filter(|home| home.slot <= job.count && home.since >= job.created) {
        found.insert(&home.server, format!("{}/{} has its data", job.name, home.slot));
    }
    for (volume, holder) in local_volumes(state, job) {
        found.extend(holder.map(|holder| (holder, format!("volume {volume} is"))));
    }
    found
}

/// Groups those of the jobs that mount registered local volumes.
pub fn sharers<'a>(state: &'a ClusterState, jobs: &[Name]) -> Vec<Sharers<'a>> {
    let mut all: Vec<Sharers<'a>> = Vec::new();
    for job in jobs.iter().filter_map(|name| state.jobs.get(name)) {
        if job.placement.global || local_volumes(state, job).next().is_none() {
            continue;
        }
        let volumes = local_volumes(state, job).filter(|(_, holder)| holder.is_none()).map(|(name, _)| name).collect();
        let mut own = Sharers { jobs: vec![job.as_ref()], volumes };
        let joined: Vec<_> = all.extract_if(.., |other| !other.volumes.is_disjoint(&own.volumes)).collect();
        for other in joined {
            own.jobs.extend(other.jobs);
            own.volumes.extend(other.volumes);
        }
        all.push(own);
    }
    all
}

impl<'a> Sharers<'a> {
    /// Whether the constraints of all the jobs allow a server.
    pub fn allow(&self, state: &ClusterState, server: &Name) -> bool {
        state.servers.get(server).is_some_and(|server| self.jobs.iter().all(|job| is_allowed(&job.placement, server)))
    }

    /// Returns the server that existing data ties the jobs to. Fails if there are several, or if the jobs may not run there.
    pub fn required_server(&self, state: &'a ClusterState) -> Result<Option<&'a Name>> {
        let mut places = BTreeMap::new();
        self.jobs.iter().for_each(|job| places.extend(data_servers(state, job)));
        let problem = match places.keys().next().copied() {
            Some(_) if places.len() > 1 => "no server has all of the data",
            Some(server) if !self.allow(state, server) => "the constraints exclude the server with the data",
            server => return Ok(server),
        };
        let jobs: Vec<&str> = self.jobs.iter().map(|job| job.name.as_str()).collect();
        let details = places.iter().map(|(server, what)| format!("{what} on {server}")).collect();
        let error = Error::not_placed(format!("cannot place {}: {problem}", jobs.join(" and ")));
        Err(Error { details, ..error }.hint("move the data first: roost volume move <volume> <server>"))
    }
}
