//! Gives a stack's new volumes their servers before the commit, and refuses a change whose jobs could not reach their data.

use super::{
    Stacks,
    change::{Change, Owner, Purpose, Ready},
    export,
    item::{Item, ItemSpec},
};
use admit::{Actor, Trial, access::Caller};
use api::{
    ClusterState, Name, Result, Timestamp,
    collections::Order as _,
    object::ObjectKind,
    stack::names::PROJECT_LABEL,
    volume::{Volume, request::NewVolume},
};
use cluster::clock;
use plan::storage::locality::{
    initial_homes,
    new_volumes::{Sharers, data_servers, sharers},
};
use std::{collections::BTreeMap, sync::Arc};

/// The maximum number of servers that are tried for one set of volumes. Each attempt runs the planner.
const ATTEMPTS_MAX: usize = 8;

/// Returns the name of a job with volumes, if it is new, has a volume without a server, or gets other volumes or constraints.
fn affected_job(state: &ClusterState, item: &Item) -> Option<Name> {
    let ItemSpec::Job(name, job) = &item.spec else { return None };
    job.template.volumes().next()?;
    let is_unbound = |name: &str| state.volumes.get(name).is_some_and(|one| one.holder.is_none() && !one.capabilities().shared);
    let old = state.jobs.get(name).map(|old| plan::effective_definition(state, old));
    let is_same = old.is_some_and(|old| old.placement == job.placement && old.template.volumes().eq(job.template.volumes()));
    (!is_same || job.template.volumes().any(is_unbound)).then(|| name.clone())
}

/// The choice of servers for the volumes of one change.
struct Choice<'a> {
    /// The state with the change staged.
    state: &'a ClusterState,
    /// The servers that can take new data, best first.
    candidates: Vec<&'a Name>,
    chosen: BTreeMap<String, Name>,
    now: Timestamp,
}

impl<'a> Choice<'a> {
    /// Prefers the servers that have volumes of the stack, then those with its other data, and then the caller's own, which
    /// would have the stack's directories.
    fn new(state: &'a ClusterState, stack: &Name, here: Option<&Name>) -> Self {
        let (mut with_volumes, mut with_data) = (Vec::<&Name>::new(), Vec::<Name>::new());
        for object in export::members(state, stack) {
            let name = object.name.as_str();
            if object.kind == ObjectKind::Volume {
                with_volumes.extend(state.volumes.get(name).and_then(|volume| volume.holder.as_ref()));
            } else if let Some(job) = state.jobs.get(name).filter(|job| object.kind == ObjectKind::Job && job.count == 1) {
                with_data.extend(data_servers(state, job).into_keys().cloned());
                with_data.extend(initial_homes(state, job, None).unwrap_or_default().into_iter().map(|home| home.server));
            }
        }
        let mut candidates = plan::storage::volume::copy_servers(state, &Volume::default());
        candidates.retain(|name| state.servers.get(*name).is_some_and(|server| server.is_schedulable()));
        let here = here.filter(|here| state.servers.get(*here).is_some_and(|server| server.takes_workloads()));
        candidates.order_by_key(|name| (!with_volumes.contains(name), !with_data.contains(*name), here != Some(*name)));
        Self { state, candidates, chosen: BTreeMap::new(), now: clock::now() }
    }

    fn with(&self, groups: &[&Sharers<'_>], server: &Name) -> BTreeMap<String, Name> {
        let mut all = self.chosen.clone();
        all.extend(groups.iter().flat_map(|group| &group.volumes).map(|name| ((*name).to_owned(), server.clone())));
        all
    }

    /// Whether the users of all chosen volumes can be placed if these groups go to a server.
    fn fits(&self, groups: &[&Sharers<'_>], server: &Name) -> bool {
        let (mut state, mut trial) = (self.state.clone(), Trial::default());
        for (name, server) in self.with(groups, server) {
            plan::storage::volume::mounting(self.state, &name).for_each(|(user, _)| trial.add(user.name()));
            if let Some(volume) = state.volumes.get_mut(&name) {
                Arc::make_mut(volume).holder = Some(server);
            }
        }
        trial.run(&state, self.now).is_ok()
    }

    fn take(&mut self, groups: &[&Sharers<'_>], server: &Name) {
        self.chosen = self.with(groups, server);
        self.candidates.order_by_key(|name| *name != server);
    }

    /// Puts the groups on the best server that can run them all. Returns whether there is one.
    fn place(&mut self, groups: &[&Sharers<'_>]) -> bool {
        let allowed = self.candidates.iter().copied().filter(|name| groups.iter().all(|group| group.allow(self.state, name)));
        let found = allowed.take(ATTEMPTS_MAX).find(|name| self.fits(groups, name));
        found.inspect(|server| self.take(groups, server)).is_some()
    }

    /// Returns the server of each new volume of these jobs. The volumes of a Compose project stay together if they can, because a
    /// later service may mount several. A volume that is left out goes to its first instance.
    fn decide(mut self, jobs: &[Name]) -> Result<BTreeMap<String, Name>> {
        let all = sharers(self.state, jobs);
        let mut free = Vec::new();
        for group in all.iter().filter(|group| !group.volumes.is_empty()) {
            match group.required_server(self.state)?.cloned().or_else(|| earlier_server(self.state, group)) {
                Some(server) => self.take(&[group], &server),
                None if group.jobs.iter().any(|job| job.template.labels.contains_key(PROJECT_LABEL)) => free.push(group),
                None => {}
            }
        }
        if !free.is_empty() && !self.place(&free) && free.len() > 1 {
            for group in free {
                self.place(&[group]);
            }
        }
        Ok(self.chosen)
    }
}

/// Returns the server on which a job that is created again has left data, or on which an instance has the files for a volume.
fn earlier_server(state: &ClusterState, group: &Sharers<'_>) -> Option<Name> {
    let homes = group.jobs.iter().flat_map(|job| initial_homes(state, job, None).unwrap_or_default());
    let donors = group.volumes.iter().filter_map(|name| plan::storage::volume::handover::server_for(state, name).cloned());
    homes.map(|home| home.server).chain(donors).find(|server| group.allow(state, server))
}

impl Stacks {
    /// Checks that the jobs of a prepared change can reach their data, and creates their new volumes on suitable servers.
    pub(super) async fn place_volumes(&self, actor: &Actor, change: &mut Change<'_>, dry_run: bool) -> Result<()> {
        let before = self.cluster.state();
        let Owner::Stack(stack) = change.owner else { return Ok(()) };
        let jobs: Vec<Name> = change.items.iter().filter_map(|one| affected_job(&before, &one.item)).collect();
        if jobs.is_empty() || before.servers.len() < 2 || change.purpose == Purpose::Rollback {
            return Ok(());
        }
        let tried = self.cluster.transact_with(actor, true, |txn| {
            self.stage_items(txn, change)?;
            let state = txn.state();
            for group in sharers(&state, &jobs) {
                group.required_server(&state)?;
            }
            Ok(state)
        });
        let state = tried.await?.0;
        let here: Option<&Name> = match &actor.caller {
            Caller::Root => Some(self.cluster.server()),
            Caller::Server(server) => Some(server),
            _ => None,
        };
        let mut chosen = Choice::new(&state, stack, here).decide(&jobs)?;
        for one in &mut change.items {
            let (ItemSpec::Volume(declared), Ready::Volume(Some(_))) = (&one.item.spec, &one.ready) else { continue };
            let Some(server) = chosen.remove(&declared.name) else { continue };
            let placed = NewVolume { server: Some(server), ..NewVolume::clone(declared) };
            let record = self.volumes.prepare_declared(&placed, dry_run).await.map_err(|error| one.item.error(error))?;
            one.ready = Ready::Volume(record.map(Box::new));
        }
        for (name, server) in chosen {
            if let Some(volume) = before.volumes.get(&name).filter(|_| !dry_run) {
                self.volumes.bind(volume, &server).await?;
            }
        }
        Ok(())
    }
}
