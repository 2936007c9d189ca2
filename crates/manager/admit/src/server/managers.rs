//! Checks promotions and demotions of servers.

use crate::container::{check_server_alive, no_server};
use api::{
    ClusterState, Error, Name, Reason, Result, Span,
    cluster::managers::{MAX_MEMBERS, MemberRole, Membership, etcd_version, host::HostCheck},
    view::{ChangeWarning, SummaryLine},
};
use plan::managers::{Observed, requested};

/// A disk that flushes more slowly than this delays every change noticeably.
const SLOW_FLUSH: Span = Span::millis(10);
/// A disk that flushes more slowly than this makes etcd miss heartbeats and hold elections.
const MAX_FLUSH: Span = Span::millis(100);

/// Returns the membership in which a server has this role.
pub fn promote(state: &ClusterState, leader: &Name, name: &Name, role: MemberRole) -> Result<Membership> {
    let spec = state.servers.get(name).ok_or_else(|| no_server(state, name))?;
    if spec.worker {
        return Err(Error::conflict(format!("server {name} is a worker, so it cannot be a {role}"))
            .hint(format!("if you trust it with the whole cluster: roost server set {name} --rights admin")));
    }
    let mut fresh = Membership { members: requested(state, leader), failure: None, ..Membership::clone(&state.membership) };
    if fresh.members.insert(name.clone(), role) == Some(role) {
        return Ok(Membership::clone(&state.membership));
    }
    check_server_alive(state, name)?;
    // A leader whose successor has failed must be able to stay. Any other server's member may be in the middle of its removal.
    let stays = name == leader && role == MemberRole::Manager && fresh.retiring.remove(name);
    if fresh.retiring.contains(name) {
        return Err(Error::conflict(format!("server {name} is still being demoted")).hint("see: roost cluster status"));
    }
    if spec.manager && !stays {
        return Err(
            Error::conflict(format!("server {name} is a manager")).hint(format!("demote it first: roost server demote {name}"))
        );
    }
    if !spec.accepts_inbound() {
        return Err(Error::conflict(format!("server {name} accepts no inbound connections, which a {role} needs")));
    }
    if fresh.members.len() > MAX_MEMBERS {
        return Err(Error::conflict(format!("a cluster can have at most {MAX_MEMBERS} managers and witnesses")));
    }
    if managers(&fresh) < 2 {
        return Err(Error::conflict("a witness needs two managers").hint("add the second first: roost server promote <server>"));
    }
    Ok(fresh)
}

/// Returns the membership without a server.
pub fn demote(state: &ClusterState, observed: &Observed, name: &Name) -> Result<Membership> {
    state.servers.get(name).ok_or_else(|| no_server(state, name))?;
    let mut fresh =
        Membership { members: requested(state, &observed.own), failure: None, ..Membership::clone(&state.membership) };
    if fresh.members.remove(name).is_none() {
        return Ok(Membership::clone(&state.membership));
    }
    if managers(&fresh) == 0 {
        return Err(Error::conflict(format!("server {name} is the only manager"))
            .hint("add another first: roost server promote <server>"));
    }
    if managers(&fresh) == 1 && fresh.members.len() > 1 {
        return Err(Error::conflict("a witness needs two managers").hint("demote the witness first, or promote another manager"));
    }
    if !observed.could_continue_with(state, &fresh.members) {
        return Err(Error::conflict(format!("without {name}, too few members work for a quorum"))
            .hint("demote those that do not answer first, see: roost cluster status"));
    }
    fresh.retiring.insert(name.clone());
    Ok(fresh)
}

fn managers(membership: &Membership) -> usize {
    membership.members.values().filter(|role| **role == MemberRole::Manager).count()
}

/// Returns the warning for a number of members that survives no more losses than a smaller one would.
pub fn size_warning(membership: &Membership) -> Option<SummaryLine> {
    let message = api::cluster::managers::size_warning(membership.members.len())?;
    Some(SummaryLine::Warning(ChangeWarning { message, reason: Some(Reason::MemberCount) }))
}

/// Checks the servers that are about to run etcd, and returns notes for the user. `running` has the versions of the present
/// members. If there are none, the first server founds the store.
pub fn preflight(checks: &[(Name, HostCheck)], running: &[String]) -> Result<Vec<SummaryLine>> {
    let mut notes = Vec::new();
    let mut oldest = running.iter().min_by_key(|version| etcd_version::numbers(version));
    for (name, HostCheck { etcd_version: installed, flush_time }) in checks {
        let disk = format!("the disk of {name} takes {} ms to flush a write", flush_time.0);
        if *flush_time > MAX_FLUSH {
            return Err(Error::conflict(format!("{disk}, and the store allows {} ms", MAX_FLUSH.0))
                .hint("repeat the command when the disk is less busy, or use a faster one"));
        }
        notes.extend((*flush_time > SLOW_FLUSH).then(|| SummaryLine::warning(format!("{disk}, which slows every change"))));
        let Some(version) = installed else {
            notes.push(format!("install etcd on {name}").into());
            continue;
        };
        notes.extend(check_version(name, version, oldest.get_or_insert(version))?);
    }
    Ok(notes)
}

/// Checks that an etcd can join a store whose oldest member has version `oldest`. Returns a warning if they differ in their series.
fn check_version(name: &Name, version: &str, oldest: &str) -> Result<Option<SummaryLine>> {
    let found = format!("server {name} has etcd {version}, and another member has version {oldest}");
    if etcd_version::is_older_series(version, oldest) {
        return Err(Error::conflict(found).hint(format!(
            "etcd cannot join a newer store: upgrade the system on {name}, or put a newer etcd at /usr/lib/roost/etcd there"
        )));
    }
    if let Some(step) = etcd_version::required_step(oldest, version) {
        return Err(Error::conflict(found).hint(format!("upgrade etcd on all members to {step} first")));
    }
    let advice = "replace or upgrade the older members too, because an older etcd cannot join again once they have all left";
    Ok(etcd_version::is_older_series(oldest, version).then(|| SummaryLine::warning(format!("{found}; {advice}"))))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check_beside(running: &[&str], version: &str, millis: u64) -> std::result::Result<Vec<String>, String> {
        let check = HostCheck { etcd_version: Some(version.to_owned()), flush_time: Span::millis(millis) };
        let running: Vec<_> = running.iter().map(ToString::to_string).collect();
        let lines = preflight(&[("s2".parse().unwrap(), check)], &running).map_err(|error| error.message)?;
        Ok(lines.iter().map(ToString::to_string).collect())
    }

    #[test]
    fn a_new_member_may_be_one_minor_version_ahead_of_the_oldest() {
        assert!(check_beside(&["3.4.23"], "3.5.16", 1).unwrap()[0].starts_with("warning: server s2 has etcd 3.5.16"));
        assert_eq!(check_beside(&["3.5.16", "3.4.23"], "3.4.23", 1), Ok(vec![]));
        assert!(check_beside(&["3.5.26"], "3.6.5", 1).is_ok());
        assert!(check_beside(&["3.5.26", "3.5.16"], "3.6.5", 1).is_err() && check_beside(&["3.4.23"], "3.6.5", 1).is_err());
    }

    #[test]
    fn the_preflight_refuses_an_older_minor_version_and_a_slow_disk() {
        let check = |version: &str, millis| check_beside(&["3.5.16"], version, millis);
        assert_eq!(check("3.5.9", 10), Ok(vec![]));
        assert!(check("3.5.16", 11).unwrap()[0].starts_with("warning: the disk of s2 takes 11 ms"));
        assert!(check("3.5.16", 101).unwrap_err().ends_with("the store allows 100 ms"));
        assert_eq!(check("3.4.23", 1).unwrap_err(), "server s2 has etcd 3.4.23, and another member has version 3.5.16");
    }
}
