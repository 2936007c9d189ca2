//! The section for DNS records, which it passes to the server's DNS server. While the name table is partial, it reports the
//! names that the DNS server needs.

use crate::{
    engine::{
        context::AgentContext,
        section::{Change, Progress, Section, Status, Task},
        state::State,
    },
    network::isolation,
    pod::Pod,
};
use driver::{NameDemand, name_demand::EXPIRY_PERIOD};
use model::{
    assignment::{Assignment, NameTable, sections::NAMES},
    report::Report,
};
use serde_json::Value;
use std::{
    sync::{Arc, OnceLock},
    time::Duration,
};
use tokio::time::{Instant, sleep, sleep_until};

/// The minimum interval between reports that new keys cause, so that a client's queries cannot flood the manager.
const REQUEST_INTERVAL: Duration = Duration::from_millis(50);

#[derive(Default)]
pub struct Names {
    /// The DNS server's demand, once the section has started.
    demand: OnceLock<Arc<NameDemand>>,
}

impl Section for Names {
    fn name(&self) -> &'static str {
        NAMES
    }

    fn start(&self, ctx: &Arc<AgentContext>) -> Vec<Task> {
        self.demand.get_or_init(|| Arc::clone(&ctx.drivers.name_demand));
        vec![Task::new("names on demand", follow_demand(Arc::clone(ctx)))]
    }

    fn changed(&self, ctx: &AgentContext, state: &mut State, change: Change<'_>) {
        if change.current.names.covered.is_none() {
            ctx.drivers.name_demand.clear();
        } else if change.previous.is_none() {
            ctx.drivers.name_demand.restore(&change.current.names);
        }
        let pods = &state.pods;
        state.stack_members.update(change.previous, change.current, |id| pods.get(&id).is_some_and(Pod::is_up));
        publish(ctx, state);
    }

    fn depends_on_pods(&self, state: &State, assignment: &Assignment) -> bool {
        // With a partial table, the DNS server learns a client's networks from the pods.
        let table = &assignment.names;
        !state.stack_members.is_empty()
            || !table.stacks.is_empty()
            || (table.covered.is_some() && !table.networks.is_empty())
            || !assignment.network.projects.is_empty()
    }

    fn clear(&self, assignment: &mut Assignment) {
        assignment.names = Arc::default();
    }

    fn report(&self, state: &State, _now: Instant, _report: &mut Report) -> Status {
        let is_partial = state.assignment.as_ref().is_some_and(|assignment| assignment.names.covered.is_some());
        let keys = self.demand.get().filter(|_| is_partial).map(|demand| demand.keys()).filter(|keys| !keys.is_empty());
        // The records are published before the state is unlocked, so they are never behind the assignment.
        Status { progress: Progress::Applied, observed: keys.map_or(Value::Null, Value::from) }
    }
}

/// Causes a report whenever the demand changes, and lets unused keys expire.
fn follow_demand(ctx: Arc<AgentContext>) -> impl Future<Output = Result<(), String>> {
    let mut changes = ctx.drivers.name_demand.changed.listen();
    async move {
        let mut expiry = base::env::timer() + EXPIRY_PERIOD;
        loop {
            tokio::select! {
                biased;
                () = sleep_until(expiry) => {
                    ctx.drivers.name_demand.expire();
                    expiry += EXPIRY_PERIOD;
                }
                Ok(()) = changes.changed() => {
                    ctx.dirty.wake();
                    sleep(REQUEST_INTERVAL).await;
                }
            }
        }
    }
}

/// Gives the DNS server the assignment's records, with this server's pods in stacks and without the backends removed during an
/// outage or behind a broken path. The caller holds the state lock, so older records cannot overwrite newer ones, and no pod
/// starts before its records are served. That is cheap, because the callback visits only the names that have changed.
pub fn publish(ctx: &AgentContext, state: &State) {
    let Some(assignment) = &state.assignment else { return };
    let clients = isolation::dns_clients(assignment, &state.project_pods(assignment));
    let is_plain = state.stack_members.is_empty() && clients.is_none() && state.avoided.is_empty();
    let mut names = match (state.withheld.is_empty(), is_plain) {
        (true, true) => return (ctx.drivers.names)(assignment),
        (true, false) => NameTable::clone(&assignment.names),
        (false, _) => state.withheld.filter_names(&assignment.names),
    };
    state.avoided.filter_names(assignment, &mut names);
    names.clients = clients;
    state.stack_members.add_to(&mut names);
    (ctx.drivers.names)(&Assignment { names: Arc::new(names), ..Assignment::clone(assignment) });
}
