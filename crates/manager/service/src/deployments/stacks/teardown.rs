//! Plans the request of a `compose down`, and starts the one operation that carries all of it out.

use super::{
    Stacks,
    change::{Change, Owner, Purpose},
    compose::{
        Members,
        down::{self, Decision, Inventory, Run},
    },
    generated,
    history::stack_ref,
    names, power,
    procedure::Step,
    progress::Data,
    removal::Teardown,
    requests::{check_idle, plan_of},
};
use crate::{state::view, workloads::containers};
use admit::{Actor, Verb};
use api::{
    ClusterState, Error, Name, Result, Span, Target,
    project::ProjectScope,
    stack::{PowerAction, StackDownPlan, StackDownRequest, StackPlan, StackRequest, services::service_of_run},
    view::{InstanceState, VolumeView},
};
use cluster::{CachedState, Transaction};
use operation::Start;

/// A request, with what has been decided about it.
struct Decided<'a> {
    name: &'a Name,
    request: &'a StackDownRequest,
    decision: Decision,
    /// The revision that the decision is based on, or `None` if the stack does not exist.
    revision: Option<u32>,
    /// Whether the stack loses an object, or is deleted.
    affects_stack: bool,
}

impl<'a> Decided<'a> {
    fn new(cached: &CachedState, actor: &Actor, name: &'a Name, request: &'a StackDownRequest) -> Result<Self> {
        // A stack's token may see neither volumes nor the containers of runs.
        let (volumes, runs) = if actor.stack().is_none() {
            (admit::volume::views_in(&cached.state, ProjectScope::One(name.project())), runs_of(&cached.state, name))
        } else {
            (Vec::new(), Vec::new())
        };
        let members = Members::of(&cached.state, name);
        let generated = members.objects.iter().filter(|object| generated::is_generated(&cached.state, object)).cloned().collect();
        let (keys, count) = (names::own_names(cached, name, &members.objects).keys, members.objects.len());
        let decision = down::decide(request, &Inventory { stack: name, members, generated, keys, volumes, runs })?;
        let revision = cached.stacks.get(name).map(|stack| stack.revision);
        let affects_stack = revision.is_some() && (decision.deletes_stack || decision.keep.len() < count);
        Ok(Self { name, request, decision, revision, affects_stack })
    }

    /// Limits a stack's token to the plans that an apply would show it too. It may neither delete its stack nor list volumes.
    fn check_token(&self, actor: &Actor, dry_run: bool) -> Result<()> {
        let deletes = self.request.remove_volumes || self.affects_stack && self.decision.deletes_stack;
        if actor.stack().is_none() || dry_run && !deletes {
            return Ok(());
        }
        Err(Error::not_allowed(format!("the token of stack {} may not run compose down", self.name.local())))
    }

    /// Returns the steps and the description of the operation, or `None` if there is nothing to do.
    fn work(&self, changes_stack: bool) -> Option<(Vec<Step>, String)> {
        let name = self.name;
        match (changes_stack, self.decision.deletes_stack) {
            (true, true) => Some((vec![Step::Delete, Step::CleanUp], format!("delete stack {name}"))),
            (true, false) => Some((vec![Step::Commit, Step::Wait, Step::CleanUp], format!("remove services of stack {name}"))),
            _ if !self.decision.volumes.is_empty() => Some((vec![Step::CleanUp], format!("delete volumes of stack {name}"))),
            _ if self.decision.runs.is_empty() && self.decision.run_volumes.is_empty() => None,
            _ => Some((vec![Step::CleanUp], format!("remove runs of stack {name}"))),
        }
    }

    fn teardown(&self) -> Teardown {
        let Self { request, decision, .. } = self;
        let with_server = |volume: &VolumeView| (volume.name.clone(), volume.server.clone());
        Teardown {
            remove_data: request.remove_volumes,
            spared: decision.orphans.clone(),
            grace: request.grace,
            runs: decision.runs.clone(),
            volumes: decision.volumes.iter().map(with_server).collect(),
            run_volumes: decision.run_volumes.iter().map(with_server).collect(),
        }
    }
}

/// Returns the containers of a stack's runs.
fn runs_of(state: &ClusterState, stack: &Name) -> Vec<Run> {
    let mut runs = Vec::new();
    for (name, spec) in stack.project().entries(&state.containers) {
        if service_of_run(stack, &spec.template.labels).is_some() {
            let now = view::container(state, spec).state;
            let has_ended = matches!(now, InstanceState::Exited | InstanceState::Failed | InstanceState::Stopped);
            runs.push(Run { name: name.clone(), has_ended });
        }
    }
    runs
}

/// Removes those of the containers that still exist. Their servers stop them with their own grace periods.
fn stage_run_removals(txn: &mut Transaction, runs: &[Name]) -> Result<()> {
    for name in runs {
        if txn.state().containers.contains_key(name) {
            containers::stage_remove(txn, &Target { server: None, name: name.clone(), slot: None }, true)?;
        }
    }
    Ok(())
}

/// Stops jobs if the request has its own grace period, and returns those that this changes.
fn stage_stops(txn: &mut Transaction, jobs: &[Name], grace: Option<Span>) -> Result<Vec<Name>> {
    let mut stopped = Vec::new();
    for job in jobs {
        if grace.is_some() && power::stage(txn, job, PowerAction::Stop, grace)? {
            stopped.push(job.clone());
        }
    }
    Ok(stopped)
}

impl Stacks {
    /// Removes services of a Compose project, and its stack once that has no others. The stack need not exist, because its volumes
    /// outlive it.
    pub async fn down(&self, actor: &Actor, name: &Name, request: &StackDownRequest, dry_run: bool) -> Result<StackDownPlan> {
        actor.may(Verb::Deploy)?;
        power::check_grace(request.grace)?;
        self.cluster.wait_for_reports().await;
        self.cluster.wait_for_liveness().await;
        let mut decided = Decided::new(&self.cluster.cached(), actor, name, request)?;
        decided.check_token(actor, dry_run)?;
        decided.decision.volumes.retain(|volume| dry_run || !down::goes_with_job(volume));
        let decision = &decided.decision;
        let volumes = decision.volumes.iter().chain(decision.run_volumes.iter().filter(|_| dry_run));
        let volumes: Vec<String> = volumes.map(|volume| volume.name.clone()).collect();
        let mut plan = StackDownPlan {
            exists: decided.revision.is_some(),
            deletes_stack: decided.affects_stack && decision.deletes_stack,
            change: if decided.affects_stack { Some(Box::pin(self.try_removal(actor, &decided)).await?) } else { None },
            runs: decision.runs.clone(),
            volumes,
            kept_services: decision.kept_services.clone(),
            kept_volumes: decision.kept_volumes.clone(),
            ..StackDownPlan::default()
        };
        let change = plan.change.as_mut().filter(|change| !change.unchanged);
        let Some((steps, description)) = decided.work(change.is_some()).filter(|_| !dry_run) else { return Ok(plan) };
        let secret = self.operations.seal(&StackRequest { keep: decision.keep.clone(), ..StackRequest::default() })?;
        let started = self.cluster.transact_with(actor, false, |txn| {
            check_idle(&txn.cached(), name, Some(decided.revision.unwrap_or(0)))?;
            stage_run_removals(txn, &decision.runs)?;
            let stopped = stage_stops(txn, &decision.jobs, request.grace)?;
            let data = Data { teardown: decided.teardown(), ..Data::new(name) };
            let (target, description, secret) = (stack_ref(name), description.clone(), Some(secret.clone()));
            let id = operation::start(txn, Start::<Self> { target, description, steps: steps.clone(), data, secret })?;
            Ok((id, stopped))
        });
        let (id, stopped) = started.await?.0;
        if let Some(change) = change {
            change.operation = Some(id.clone());
        }
        Ok(StackDownPlan { stopped, operation: Some(id), ..plan })
    }

    /// Returns the plan for the objects that a stack loses, and changes nothing.
    async fn try_removal(&self, actor: &Actor, decided: &Decided<'_>) -> Result<StackPlan> {
        let (name, decision, revision) = (decided.name, &decided.decision, decided.revision.unwrap_or(0));
        let (keep, remove_data) = (decision.keep.clone(), decided.request.remove_volumes);
        let request = StackRequest { keep, remove_data, ..StackRequest::default() };
        let change = Change { spared: &decision.orphans, ..Change::new(Owner::Stack(name), &request, Purpose::Apply) };
        let tried = self.resources.manifests.with_webhooks(|| {
            self.cluster.transact_with(actor, true, |txn| {
                stage_run_removals(txn, &decision.runs)?;
                self.stage(txn, &change)
            })
        });
        let staged = tried.await?.0;
        let unchanged = !decision.deletes_stack && revision > 0 && staged.is_empty();
        Ok(StackPlan { unchanged, ..plan_of(name, revision, &staged) })
    }
}
