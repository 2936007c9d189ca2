//! What the manager keeps about fleets in memory only: timers, the latest list of machines, and the calls in progress.

use crate::infrastructure::provider::Failure;
use api::{Name, Span, Timestamp, resource::fleet::FleetState};
use base::sync::IgnorePoison as _;
use cluster::clock;
use plan::fleets::{Decision, Listing, Memory};
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Mutex,
};

/// The pause after a call's first failure. It doubles with each further one.
const RETRY_MIN: Span = Span::seconds(1);
/// The longest pause before a failed call is repeated, unless the provider asks for more.
const RETRY_MAX: Span = Span::seconds(60);
/// The longest pause that a provider can ask for.
pub(super) const RETRY_AFTER_MAX: Span = Span::seconds(3_600);
/// The most calls for the machines of one fleet at a time. Each is a process on the manager.
const CALLS_MAX: usize = 20;

/// The subject of a call to a provider. Each subject has at most one call in progress.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Call {
    List,
    /// The creation, installation or deletion of a machine that has a record.
    Machine(Name),
    /// The deletion of the machine with this id, which has no record.
    Stray(String),
}

/// The consecutive failures of a call.
struct Retry {
    count: u32,
    at: Timestamp,
    error: String,
}

#[derive(Default)]
struct Tracked {
    /// The provider that `memory` and `retries` refer to.
    provider: String,
    memory: Memory,
    running: BTreeSet<Call>,
    retries: BTreeMap<Call, Retry>,
    /// When a machine was last confirmed as deleted. A list that was asked for earlier may still contain it.
    last_deletion: Timestamp,
    waiting: u32,
    is_short: bool,
}

/// The in-memory state of all fleets.
#[derive(Default)]
pub(super) struct Tracker(Mutex<BTreeMap<Name, Tracked>>);

impl Tracker {
    fn with<T>(&self, fleet: &Name, work: impl FnOnce(&mut Tracked) -> T) -> T {
        work(self.0.lock().ignore_poison().entry(fleet.clone()).or_default())
    }

    pub fn retain(&self, exists: impl Fn(&Name) -> bool) {
        self.0.lock().ignore_poison().retain(|name, _| exists(name));
    }

    /// Returns the memory for a fleet's next decision. It starts afresh with another provider, whose ids mean other machines.
    pub fn memory(&self, name: &Name, fleet: &FleetState) -> Memory {
        self.with(name, |tracked| {
            if tracked.provider != fleet.spec.provider {
                tracked.provider.clone_from(&fleet.spec.provider);
                tracked.memory = Memory { started: clock::now(), ..Memory::default() };
                tracked.retries.clear();
            }
            tracked.memory.clone()
        })
    }

    /// Keeps the timers of a decision. Returns whether the previous decision found a shortage.
    pub fn remember(&self, fleet: &Name, decision: &Decision) -> bool {
        self.with(fleet, |tracked| {
            (tracked.memory.timers, tracked.waiting) = (decision.timers.clone(), decision.waiting);
            std::mem::replace(&mut tracked.is_short, decision.shortage.is_some())
        })
    }

    /// Returns the number of instances without room, and whether the fleet lacks servers, as of the latest decision.
    pub fn shortage(&self, fleet: &Name) -> (u32, bool) {
        self.with(fleet, |tracked| (tracked.waiting, tracked.is_short))
    }

    /// Returns when the provider was asked for the list that is in use.
    pub fn listed_at(&self, fleet: &Name) -> Option<Timestamp> {
        self.with(fleet, |tracked| tracked.memory.listing.as_ref().map(|listing| listing.asked))
    }

    /// Keeps a provider's list, unless it is out of date already.
    pub fn set_listing(&self, fleet: &Name, provider: &str, listing: Listing) {
        self.with(fleet, |tracked| {
            if tracked.provider == provider && listing.asked > tracked.last_deletion {
                let is_listed = |id: &String| listing.machines.iter().any(|machine| machine.id == *id);
                tracked.retries.retain(|call, _| !matches!(call, Call::Stray(id) if !is_listed(id)));
                tracked.memory.listing = Some(listing);
            }
        });
    }

    /// Takes deleted machines out of the list that is in use.
    pub fn forget_machines(&self, fleet: &Name, is_deleted: impl Fn(&api::resource::fleet::protocol::ProviderMachine) -> bool) {
        self.with(fleet, |tracked| {
            tracked.last_deletion = clock::now();
            tracked.memory.listing.iter_mut().for_each(|listing| listing.machines.retain(|machine| !is_deleted(machine)));
        });
    }

    /// Whether a call may start now.
    pub fn is_due(&self, fleet: &Name, call: &Call) -> bool {
        self.with(fleet, |tracked| {
            let has_room = *call == Call::List || tracked.running.len() < CALLS_MAX;
            has_room && !tracked.running.contains(call) && tracked.retries.get(call).is_none_or(|retry| retry.at <= clock::now())
        })
    }

    pub fn begin(&self, fleet: &Name, call: Call) {
        self.with(fleet, |tracked| tracked.running.insert(call));
    }

    /// Records the end of a call. Returns whether it is the first of a series of failures.
    pub fn end(&self, fleet: &Name, call: Call, failure: Option<&Failure>) -> bool {
        self.with(fleet, |tracked| {
            tracked.running.remove(&call);
            let count = tracked.retries.remove(&call).map_or(0, |retry| retry.count);
            let Some(failure) = failure else { return false };
            let doubled = Span(RETRY_MIN.0 << count.min(16)).min(RETRY_MAX);
            let at = clock::now().after(failure.retry_after.map_or(doubled, |asked| asked.clamp(RETRY_MIN, RETRY_AFTER_MAX)));
            tracked.retries.insert(call, Retry { count: count.saturating_add(1), at, error: failure.message.clone() });
            count == 0
        })
    }

    /// Returns why the latest attempt at a call failed.
    pub fn error(&self, fleet: &Name, call: &Call) -> Option<String> {
        self.with(fleet, |tracked| tracked.retries.get(call).map(|retry| retry.error.clone()))
    }

    /// Returns a failure that belongs to none of the fleet's own machines.
    pub fn fleet_error(&self, fleet: &Name) -> Option<String> {
        self.with(fleet, |tracked| {
            let mut others = tracked.retries.iter().filter(|(call, _)| !matches!(call, Call::Machine(_)));
            others.next().map(|(_, retry)| retry.error.clone())
        })
    }
}
