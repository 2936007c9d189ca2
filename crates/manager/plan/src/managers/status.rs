//! Describes the members for `roost cluster status`.

use super::{Observed, ObservedStore, next_step, requested};
use api::{
    ClusterState, Name,
    cluster::managers::{
        MemberRole, size_warning,
        status::{ClusterStatus, MemberState, MemberView, StoreKind},
    },
};

/// Returns the state of the control plane.
pub fn status(state: &ClusterState, observed: &Observed) -> ClusterStatus {
    let requested = requested(state, &observed.own);
    let leaving = state.membership.retiring.iter().filter(|name| observed.member_of(state, name).is_some());
    let view = |name: &Name| {
        let spec = state.servers.get(name)?;
        let role = if spec.manager { MemberRole::Manager } else { MemberRole::Witness };
        let votes = match observed.store {
            ObservedStore::Replicated(_) => Some(observed.member_of(state, name).is_some_and(|member| !member.is_learner)),
            _ => observed.health(name).map(|health| !health.is_learner),
        };
        let state = if requested.contains_key(name) { member_state(state, observed, name, role) } else { MemberState::Leaving };
        Some(MemberView {
            server: name.clone(),
            address: spec.address,
            role,
            state,
            votes,
            store: observed.health(name).cloned(),
        })
    };
    let members: Vec<_> = requested.keys().chain(leaving).filter_map(view).collect();
    let spare = observed.spare_voters(observed.members().iter().filter(|member| !member.is_learner)).unwrap_or(0);
    let successors = requested.keys().filter(|name| **name != observed.own && observed.can_lead(state, name)).count();
    let warnings = members.iter().filter_map(|member| fault_warning(observed, member).or_else(|| size_or_alarm_warning(member)));
    ClusterStatus {
        rotation: None,
        leader: (observed.store != ObservedStore::ReadOnly).then(|| observed.own.clone()),
        store: if observed.store == ObservedStore::Embedded { StoreKind::Embedded } else { StoreKind::Etcd },
        tolerated_failures: u32::try_from(spare.min(successors)).unwrap_or(0),
        pending: next_step(state, observed).map(|step| step.to_string()),
        failure: state.membership.failure.clone(),
        warnings: size_warning(requested.len()).into_iter().chain(warnings).collect(),
        members,
    }
}

fn member_state(state: &ClusterState, observed: &Observed, name: &Name, role: MemberRole) -> MemberState {
    let runs = role == MemberRole::Witness || observed.serving.contains(name);
    if observed.store == ObservedStore::ReadOnly {
        return if runs && observed.hosts.contains_key(name) { MemberState::NoQuorum } else { MemberState::Unreachable };
    }
    match observed.member_of(state, name).filter(|member| member.name.is_some()) {
        _ if *name == observed.own => MemberState::Leader,
        None => MemberState::Joining,
        Some(_) if !runs || observed.health(name).is_none() => MemberState::Unreachable,
        Some(member) if !observed.is_healthy(member) => MemberState::NoQuorum,
        Some(member) if !member.is_learner => MemberState::Follower,
        Some(_) if state.membership.members.len() == 2 => MemberState::Standby,
        Some(_) => MemberState::Joining,
    }
}

/// Returns why a member does not work.
fn fault_warning(observed: &Observed, member: &MemberView) -> Option<String> {
    let (name, logs) = (&member.server, format!("{}/log", api::path::STATE_DIR));
    let Some(host) = observed.hosts.get(name) else {
        return (member.state == MemberState::Unreachable).then(|| format!("{name} does not answer"));
    };
    if let Some(fault) = host.as_ref().and_then(|host| host.fault.as_ref()) {
        return Some(fault.describe(name));
    }
    let is_cut_off = member.store.as_ref().is_none_or(|store| !store.has_quorum);
    Some(match member.state {
        MemberState::Unreachable | MemberState::NoQuorum if host.is_none() => format!("{name} has no copy of the store"),
        MemberState::Unreachable if member.store.is_none() => {
            format!("the store on {name} does not answer; see {logs}/store.log there")
        }
        MemberState::Unreachable => format!("the manager on {name} does not answer; see {logs}/manager.log there"),
        MemberState::NoQuorum if is_cut_off => {
            format!("the store on {name} does not reach a majority of the members on port {}", api::path::STORE_PORT)
        }
        _ => return None,
    })
}

fn size_or_alarm_warning(member: &MemberView) -> Option<String> {
    let name = &member.server;
    let store = member.store.as_ref()?;
    if store.alarms.iter().any(|alarm| alarm == "CORRUPT") {
        return Some(format!("the store on {name} reports damaged data"));
    }
    let is_large = !store.alarms.is_empty() || store.size.0 > store.quota.0 / 2;
    is_large.then(|| format!("the store on {name} takes {} of {}: roost cluster repair", store.size, store.quota))
}
