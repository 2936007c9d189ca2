//! Calls providers for what a fleet's stored state asks for. Each call is a task of its own, so a slow one delays nothing else.

use super::{Fleets, SYSTEM, changes, object, tracker::Call};
use crate::infrastructure::provider::{Caller, Failure, within};
use api::{
    ClusterState, Name, Span,
    cluster::{event::EventReason, server::Liveness},
    resource::fleet::{
        CLUSTER_LABEL, FLEET_LABEL, FleetState, Machine, Phase,
        protocol::{CreateRequest, ProviderMachine, USER_DATA},
    },
};
use cluster::{Transaction, clock};
use plan::fleets::Listing;
use std::{collections::BTreeSet, sync::Arc};

/// The deadline of `list`.
const LIST_TIMEOUT: Span = Span::seconds(60);
/// The deadline of `delete`, and the shortest one of `create`.
const CHANGE_TIMEOUT: Span = Span::seconds(5 * 60);
/// The shortest lifetime of a machine's join token.
const TOKEN_LIFETIME: Span = Span::seconds(15 * 60);
/// The longest time between two lists of a provider's machines. A changing fleet asks twice in each boot time.
const LIST_PERIOD: Span = Span::seconds(60);

type Outcome = Result<(), Failure>;

/// The machine that a task works on.
struct Subject {
    fleets: Fleets,
    caller: Caller,
    name: Name,
}

impl Subject {
    /// Returns the fleet and the machine as they are stored, if the machine is in this phase.
    fn in_phase(&self, state: &ClusterState, phase: Phase) -> Option<(Arc<FleetState>, Machine)> {
        let fleet = state.fleets.get(&self.caller.name)?;
        let machine = fleet.machines.get(&self.name).filter(|machine| machine.phase == phase)?;
        Some((Arc::clone(fleet), machine.clone()))
    }
}

impl Fleets {
    /// Starts the calls that a fleet needs and that are not in progress.
    pub(super) fn start_calls(&self, name: &Name) {
        let state = self.cluster.state();
        let Some(fleet) = state.fleets.get(name).filter(|fleet| !fleet.spec.paused) else { return };
        if self.tracker.listed_at(name).is_none_or(|at| clock::now().since(at) >= list_period(&state, name, fleet)) {
            let (own, caller) = (self.clone(), self.caller(name, &fleet.spec));
            self.start(name, Call::List, async move { own.refresh_listing(&caller).await });
        }
        for (server, machine) in &fleet.machines {
            let call = Call::Machine(server.clone());
            let needs_install = !fleet.offer.can(USER_DATA) && !state.servers.contains_key(server);
            let task = || Subject { fleets: self.clone(), caller: self.caller(name, &fleet.spec), name: server.clone() };
            match machine.phase {
                Phase::Requested => self.start(name, call, create(task())),
                Phase::Booting if needs_install => self.start(name, call, install(task())),
                Phase::Deleting => self.start(name, call, destroy(task())),
                Phase::Booting | Phase::Running | Phase::Draining => {}
            }
        }
    }

    /// Runs a call as a task, unless it is in progress or has failed a moment ago. The first of a series of failures is an event.
    fn start(&self, name: &Name, call: Call, work: impl Future<Output = Outcome> + Send + 'static) {
        if !self.tracker.is_due(name, &call) {
            return;
        }
        self.tracker.begin(name, call.clone());
        let (own, name) = (self.clone(), name.clone());
        self.scope.critical_job("call of a provider", async move {
            let failure = Box::pin(work).await.err();
            let is_first = own.tracker.end(&name, call, failure.as_ref());
            if let Some(failure) = failure.filter(|failure| is_first && failure.retry_after.is_none()) {
                own.cluster.record(&SYSTEM, object(&name), EventReason::Failed, failure.message);
            }
        });
    }

    async fn list(&self, caller: &Caller) -> Result<Vec<ProviderMachine>, Failure> {
        let (mut all, mut seen) = (within(LIST_TIMEOUT, "list", self.providers.list(caller)).await?, BTreeSet::new());
        all.retain(|machine| seen.insert(machine.id.clone()));
        Ok(all)
    }

    async fn delete(&self, caller: &Caller, id: &str) -> Outcome {
        within(CHANGE_TIMEOUT, &format!("delete {id}"), self.providers.delete(caller, id)).await
    }

    async fn refresh_listing(&self, caller: &Caller) -> Outcome {
        let asked = clock::now();
        let machines = self.list(caller).await?;
        self.tracker.set_listing(&caller.name, &caller.spec.provider, Listing { asked, machines });
        Ok(())
    }

    /// Starts to delete a machine that has no record.
    pub(super) fn start_stray_deletion(&self, name: &Name, fleet: &FleetState, machine: ProviderMachine, why: String) {
        let (own, caller) = (self.clone(), self.caller(name, &fleet.spec));
        self.start(name, Call::Stray(machine.id.clone()), async move {
            own.delete(&caller, &machine.id).await?;
            own.tracker.forget_machines(&caller.name, |listed| listed.id == machine.id);
            let message =
                api::error::sanitise_message(format!("deleted the machine {} (id {}): {why}", machine.name, machine.id));
            own.cluster.record(&SYSTEM, object(&caller.name), EventReason::FleetShrinking, message);
            Ok(())
        });
    }

    async fn commit(&self, stage: impl FnMut(&mut Transaction) -> api::Result<()> + Send) -> Outcome {
        self.cluster.transact(&SYSTEM, false, stage).await.map(drop).map_err(|error| Failure::new(error.message))
    }
}

/// Returns the time between two lists of a provider's machines.
fn list_period(state: &ClusterState, name: &Name, fleet: &FleetState) -> Span {
    let is_settled =
        |(name, machine): (&Name, &Machine)| machine.phase == Phase::Running && state.liveness(name) != Liveness::Lost;
    let is_quiet =
        fleet.machines.iter().all(is_settled) && fleet.watch_until <= clock::now() && !plan::fleets::is_deleted(state, name);
    Span(if is_quiet { fleet.pace().0 * 5 } else { fleet.pace().0 / 2 }).min(LIST_PERIOD)
}

/// Asks the provider for a machine. After a manager's crash it asks again with a new token, and the earlier token stays valid,
/// because the machine may exist with it.
async fn create(subject: Subject) -> Outcome {
    let Subject { fleets, caller, name } = &subject;
    let Some((fleet, machine)) = subject.in_phase(&fleets.cluster.state(), Phase::Requested) else { return Ok(()) };
    let (join_timeout, mut is_wanted) = (fleet.join_timeout(&machine.kind), false);
    let token =
        fleet.offer.can(USER_DATA).then(|| fleets.tokens.for_first_boot(TOKEN_LIFETIME.max(join_timeout), fleet.spec.worker));
    let token = token.transpose().map_err(|error| Failure::new(error.message))?;
    let announced = fleets.commit(|txn| {
        is_wanted = subject.in_phase(&txn.state(), Phase::Requested).is_some();
        changes::edit(txn, &caller.name, |txn, fleet| {
            fleet.watch_until = fleet.watch_until.max(txn.now().after(join_timeout));
            let Some((machine, token)) = fleet.machines.get_mut(name).zip(token.as_ref()).filter(|_| is_wanted) else {
                return Ok(());
            };
            machine.tokens.push(token.hash.clone());
            token.stage(txn)
        })
    });
    announced.await?;
    if !is_wanted {
        return Ok(());
    }
    let request = CreateRequest {
        cluster: caller.cluster.clone(),
        name: name.clone(),
        kind: machine.kind,
        user_data: token.as_ref().map(|token| token.user_data.clone()),
        labels: [(CLUSTER_LABEL.to_owned(), caller.cluster.clone()), (FLEET_LABEL.to_owned(), caller.name.to_string())].into(),
        ssh_keys: caller.spec.ssh_keys.clone(),
        network: caller.spec.network.clone(),
    };
    let answer = Box::pin(async {
        let created = fleets.providers.create(caller, &request).await.and_then(|created| check_created(&fleet, name, created));
        // A provider may quote its input in an error.
        let hide = |text: String| token.iter().fold(text, |text, token| token.hide_in(&text));
        created.map_err(|failure| Failure { message: hide(failure.message), retry_after: failure.retry_after })
    });
    let created = within(CHANGE_TIMEOUT.max(join_timeout), "create", answer).await;
    fleets.commit(|txn| stage_created(txn, &subject, &created)).await
}

fn check_created(fleet: &FleetState, name: &Name, created: ProviderMachine) -> Result<ProviderMachine, Failure> {
    if created.id.is_empty() || created.name != name.as_str() {
        return Err(Failure::new("the answer lacks an id, or has another name than the request"));
    }
    if created.addresses.is_empty() && !fleet.offer.can(USER_DATA) {
        return Err(Failure::new("the answer has no address, which a provider without user_data must give for SSH"));
    }
    Ok(created)
}

/// Stages the result of `create`. The machine may have joined meanwhile, even if the call has failed.
fn stage_created(txn: &mut Transaction, subject: &Subject, created: &Result<ProviderMachine, Failure>) -> api::Result<()> {
    let (Subject { caller, name, .. }, state) = (subject, txn.state());
    if let Err(failure) = created
        && subject.in_phase(&state, Phase::Requested).is_some()
        && !state.servers.contains_key(name)
    {
        return changes::stage_failure(txn, &caller.name, name, failure);
    }
    changes::edit(txn, &caller.name, |txn, fleet| {
        let Some(machine) = fleet.machines.get_mut(name) else { return Ok(()) };
        if let Ok(created) = created {
            (machine.id, machine.addresses) = (Some(created.id.clone()), created.addresses.clone());
        }
        if machine.phase == Phase::Requested {
            (machine.phase, machine.since) = (Phase::Booting, txn.now());
        }
        Ok(())
    })
}

/// Makes one attempt to install Roost on a machine over SSH. The attempt ends if the machine is given up.
async fn install(subject: Subject) -> Outcome {
    let Subject { fleets, caller, name } = &subject;
    let Some((fleet, machine)) = subject.in_phase(&fleets.cluster.state(), Phase::Booting) else { return Ok(()) };
    let address = machine.addresses.first().map_or("", String::as_str);
    let is_wanted =
        |state: &ClusterState| plan::fleets::owner_of(state, name.as_str()).is_some_and(|(_, own)| own.phase != Phase::Deleting);
    let installed = tokio::select! {
        biased;
        () = fleets.cluster.wait_for(|cached| (!is_wanted(&cached.state)).then_some(())) => Ok(()),
        installed = within(fleet.join_timeout(&machine.kind), "install", fleets.providers.install(caller, name, address)) => installed,
    };
    let failure = match installed {
        Err(failure) if failure.retry_after.is_none() => failure,
        other => return other,
    };
    let given_up = fleets.commit(|txn| {
        let state = txn.state();
        // A machine that has joined in spite of the failure is judged by its deadline.
        let is_hopeless = subject.in_phase(&state, Phase::Booting).is_some() && !state.servers.contains_key(name);
        if is_hopeless { changes::stage_failure(txn, &caller.name, name, &failure) } else { Ok(()) }
    });
    given_up.await
}

/// Deletes every machine of one name, and removes the record once the provider lists none.
async fn destroy(subject: Subject) -> Outcome {
    let Subject { fleets, caller, name } = &subject;
    let Some((fleet, machine)) = subject.in_phase(&fleets.cluster.state(), Phase::Deleting) else { return Ok(()) };
    let listed = fleets.list(caller).await?;
    let named = listed.iter().filter(|listed| listed.name == name.as_str()).map(|listed| &listed.id);
    // A list may lag behind a creation. An id that it has under another name has been reused, and is left alone.
    let unlisted = machine.id.iter().filter(|id| listed.iter().all(|listed| listed.id != **id));
    let ids: Vec<String> = named.chain(unlisted).cloned().collect();
    for id in &ids {
        // The machine may have been released while the provider answered.
        if subject.in_phase(&fleets.cluster.state(), Phase::Deleting).is_none() {
            return Ok(());
        }
        fleets.delete(caller, id).await?;
    }
    let has_it = |all: &[ProviderMachine]| all.iter().any(|listed| listed.name == name.as_str());
    if has_it(&listed) && has_it(&fleets.list(caller).await?) {
        let pause = Span(fleet.pace().0 / 10);
        return Err(Failure { message: "the provider still lists the machine".to_owned(), retry_after: Some(pause) });
    }
    fleets.tracker.forget_machines(&caller.name, |listed| listed.name == name.as_str());
    let removed = fleets.commit(|txn| {
        changes::edit(txn, &caller.name, |_, fleet| {
            fleet.free_numbers.extend(fleet.machines.remove(name).and_then(|machine| machine.number));
            Ok(())
        })
    });
    removed.await
}
