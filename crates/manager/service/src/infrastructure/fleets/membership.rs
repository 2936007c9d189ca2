//! What is special when a fleet's machine joins the cluster, or when a user removes its server.

use super::changes;
use api::{ClusterState, Error, Name, Result, cluster::server::INBOUND_LABEL, resource::fleet::FLEET_LABEL, view::JoinRequest};
use cluster::{Transaction, token_record};
use plan::fleets::owner_of;

/// Returns a join request with the name and the labels that its machine's fleet has chosen. A machine is recognised by its token,
/// or by its name if it is installed over SSH. With a token `for_workers`, a server cannot choose labels, because they attract
/// instances and their secrets.
pub fn complete_request(state: &ClusterState, request: &JoinRequest, for_workers: bool) -> Result<JoinRequest> {
    let hash = token_record::hash(&request.secret);
    let mut machines = state.fleets.values().flat_map(|fleet| &fleet.machines);
    let by_token = machines.find(|(_, machine)| machine.tokens.contains(&hash)).map(|(name, _)| name);
    let mut request = JoinRequest { name: by_token.unwrap_or(&request.name).clone(), ..request.clone() };
    request.labels.retain(|label, _| !for_workers || label == INBOUND_LABEL);
    let Some((owner, machine)) = owner_of(state, request.name.as_str()) else { return Ok(request) };
    let has_workers = state.fleets.get(owner).is_some_and(|fleet| fleet.spec.worker);
    let is_name_enough = machine.tokens.is_empty() && (has_workers || !for_workers);
    if !machine.phase.is_pending() || by_token.is_none() && !is_name_enough {
        let error = Error::conflict(format!("the name {} belongs to a machine of fleet {owner}", request.name));
        return Err(error.hint("join under another name: --name"));
    }
    request.worker |= has_workers;
    request.labels.extend(state.fleets.get(owner).into_iter().flat_map(|fleet| fleet.spec.server_labels.clone()));
    request.labels.insert(FLEET_LABEL.to_owned(), owner.to_string());
    Ok(request)
}

/// Records that a server joins, if it is a fleet's machine. Returns the number of a deleted machine for it to reuse, if there is
/// one. Otherwise the server gets the number `next`.
pub fn stage_join(txn: &mut Transaction, name: &Name, next: u16) -> Result<Option<u16>> {
    let (state, mut reused) = (txn.state(), None);
    let Some((owner, _)) = owner_of(&state, name.as_str()) else { return Ok(None) };
    changes::edit(txn, owner, |_, fleet| {
        reused = fleet.free_numbers.pop_first();
        if let Some(machine) = fleet.machines.get_mut(name) {
            machine.number = Some(reused.unwrap_or(next));
        }
        Ok(())
    })?;
    Ok(reused)
}

/// Checks a user's removal of a fleet's server, which deletes the machine with all its data, and adds a warning about that.
pub fn stage_user_removal(txn: &mut Transaction, name: &Name, force: bool) -> Result<()> {
    let state = txn.state();
    let Some((owner, _)) = owner_of(&state, name.as_str()) else { return Ok(()) };
    if let Some(data) = plan::fleets::data_on(&state, name).filter(|_| !force) {
        let error = Error::conflict(format!("fleet {owner} would delete the machine of server {name}, and {data}"));
        return Err(error.hint("move that data to another server first, or repeat with --force"));
    }
    txn.warn(format!("fleet {owner} deletes the machine of {name}"));
    Ok(())
}
