//! Checks a new or changed fleet with its provider, and stores the provider's offer together with the fleet.

use super::Fleets;
use crate::infrastructure::provider::within;
use api::{
    ClusterState, Error, Name, Result, Span,
    cluster::store_key,
    resource::{
        Spec,
        fleet::{
            Fleet, FleetState,
            protocol::{Offer, PRIVATE_NETWORK},
        },
    },
};
use cluster::Transaction;

/// The deadline of `describe`, for which a user waits.
const DESCRIBE_TIMEOUT: Span = Span::seconds(20);
/// The most kinds that an offer may have, because the offer is stored and each kind may cost a run of the planner.
const KINDS_MAX: usize = 500;

/// A fleet whose provider has answered.
pub struct Checked {
    spec: Fleet,
    offer: Offer,
    /// Why the provider's earlier offer is kept.
    warning: Option<String>,
}

impl Fleets {
    /// Asks the provider of a fleet what it offers. Returns `None` for any other kind of resource.
    ///
    /// An existing fleet can be changed while its provider fails, so that it can always be paused or made smaller.
    pub async fn check(&self, name: &Name, spec: &Spec) -> Result<Option<Checked>> {
        let Spec::Fleet(spec) = spec else { return Ok(None) };
        plan::fleets::machine_name(name, [0; 3])
            .map_err(|_| Error::usage(format!("the name {name} is too long for a fleet: use at most 56 characters")))?;
        let (state, caller) = (self.cluster.state(), self.caller(name, spec));
        let known = state.fleets.get(name).filter(|known| known.spec.provider == spec.provider);
        let (offer, warning) = match (within(DESCRIBE_TIMEOUT, "describe", self.providers.describe(&caller)).await, known) {
            (Ok(offer), Some(known)) => keep_listed_kinds(offer, known, spec),
            (Ok(offer), None) => (offer, None),
            (Err(failure), Some(known)) => {
                (known.offer.clone(), Some(format!("the provider {} fails: {}", spec.provider, failure.message)))
            }
            (Err(failure), None) => {
                return Err(Error::failed(format!("the provider {} cannot be used: {}", spec.provider, failure.message)));
            }
        };
        check_offer(&state, spec, &offer)?;
        Ok(Some(Checked { spec: spec.clone(), offer, warning }))
    }
}

/// Refuses the deletion of a paused fleet that has machines, because they would keep running. Otherwise warns that they are deleted.
pub fn check_deletion(txn: &mut Transaction, name: &Name) -> Result<()> {
    let state = txn.state();
    let Some(fleet) = state.fleets.get(name).filter(|fleet| !fleet.machines.is_empty()) else { return Ok(()) };
    if fleet.spec.paused {
        let error = Error::conflict(format!("fleet {name} is paused, and would not delete its machines"));
        let keep = format!("to keep them: roost fleet delete {name} --keep-servers");
        return Err(error.hint(format!("{keep}; to delete them, first run: roost fleet set {name} --resume")));
    }
    txn.warn(format!("the machines of fleet {name} are deleted once they are not needed; see: roost fleet show {name}"));
    Ok(())
}

/// Keeps the kinds that a fleet already lists and that its provider has stopped offering, and returns a warning if there are any.
/// A kind may be sold out only for a while, and the fleet must still accept changes.
fn keep_listed_kinds(mut offer: Offer, known: &FleetState, spec: &Fleet) -> (Offer, Option<String>) {
    let mut missing = known.offer.kinds.clone();
    missing.retain(|old| known.spec.kinds.contains(&old.kind) && spec.kinds.contains(&old.kind));
    missing.retain(|old| offer.kinds.iter().all(|new| new.kind != old.kind));
    let names = missing.iter().map(|old| old.kind.as_str()).collect::<Vec<_>>().join(", ");
    let warning = (!missing.is_empty()).then(|| format!("the provider {} does not offer {names} now", spec.provider));
    offer.kinds.extend(missing);
    (offer, warning)
}

fn check_offer(state: &ClusterState, spec: &Fleet, offer: &Offer) -> Result<()> {
    let provider = &spec.provider;
    if offer.kinds.len() > KINDS_MAX {
        return Err(Error::failed(format!("the provider {provider} offers more than {KINDS_MAX} kinds")));
    }
    if spec.network.is_some() && !offer.can(PRIVATE_NETWORK) {
        return Err(Error::usage(format!("the provider {provider} cannot attach machines to a private network")));
    }
    let usable = offer.kinds.iter().filter(|kind| plan::fleets::runs_manager_binary(state, kind));
    let usable: Vec<&str> = usable.map(|kind| kind.kind.as_str()).collect();
    let Some(kind) = spec.kinds.iter().find(|kind| !usable.contains(&kind.as_str())) else {
        let none = || Error::usage(format!("the provider {provider} offers no kind with the manager's architecture"));
        return usable.first().map(drop).ok_or_else(none);
    };
    let error = match offer.kinds.iter().any(|offered| offered.kind == *kind) {
        true => format!("the kind {kind} has another architecture than the manager, whose binary new servers run"),
        false => format!("the provider {provider} has no kind {kind}"),
    };
    Err(Error::usage(error).hint(api::error::sanitise_message(format!("use one of: {}", usable.join(", ")))))
}

impl Checked {
    /// Stages the fleet's state. A deleted fleet of the same name that still has machines passes them on.
    pub fn stage(&self, txn: &mut Transaction, name: &Name) -> Result<()> {
        let (Self { spec, offer, warning }, state) = (self, txn.state());
        for (other, fleet) in state.fleets.iter().filter(|(other, _)| *other != name) {
            if let Some(machine) = spec.machines.iter().find(|machine| fleet.spec.machines.contains(machine)) {
                return Err(Error::conflict(format!("the machine {machine} belongs to fleet {other}")));
            }
        }
        let fresh = FleetState::new(spec.clone(), offer.clone());
        let fleet = match state.fleets.get(name) {
            // A change may be the repair of what has failed, so every kind is tried again at once.
            Some(known) if known.spec.provider == spec.provider => {
                FleetState { spec: fresh.spec, offer: fresh.offer, failures: fresh.failures, ..FleetState::clone(known) }
            }
            Some(known) if !known.machines.is_empty() => {
                let error = format!("fleet {name} still has machines of the provider {}", known.spec.provider);
                return Err(Error::conflict(error).hint("add a second fleet for the other provider, and then delete this one"));
            }
            _ => fresh,
        };
        warning.iter().for_each(|warning| txn.warn(warning));
        txn.put_at(store_key::for_name(store_key::FLEETS, name), &fleet)
    }
}
