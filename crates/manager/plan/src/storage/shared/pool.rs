//! Validates changes to storage pools: adding parts, replacing a part, and promoting a new master. A part is one directory of the
//! pool: a GlusterFS brick, or the disk of a MooseFS chunk server.

use super::health::part_report;
use crate::{
    network::published_ports::{ports_in_use, ports_taken},
    workload::PortScope,
};
use api::{
    ClusterState, Error, Name, Result,
    cluster::server::Liveness,
    resource::{
        Pool,
        pool::{Master, PORTS, Part, PoolType, Promotion},
    },
    spec::{Protocol, PublishedPort},
};

pub const fn tcp_port(port: u16) -> PublishedPort {
    PublishedPort { host: port, container: port, count: 1, protocol: Protocol::Tcp, address: None }
}

/// Returns an allocator of ports that no pool, container or host program uses. Those of the pools in the trash come last.
fn free_ports(state: &ClusterState) -> impl FnMut() -> Result<u16> {
    let taken: Vec<_> = super::sources(state).flat_map(|(_, source)| source.ports()).collect();
    let deleted = super::deleted_pools(state).filter_map(|(_, _, pool)| pool.record.spec.storage_source());
    let kept: Vec<_> = deleted.flat_map(|source| source.ports()).collect();
    let (last, first): (Vec<u16>, Vec<u16>) = PORTS.filter(|port| !taken.contains(port)).partition(|port| kept.contains(port));
    let mut ports = first.into_iter().chain(last);
    move || {
        let asker = Name::parse("pool", "roost-pool")?;
        let is_free = |port: &u16| {
            let wanted = [tcp_port(*port)];
            ports_in_use(state, &wanted, PortScope::Everywhere).is_empty()
                && ports_taken(state, &wanted, &asker, PortScope::Everywhere).is_empty()
        };
        ports
            .find(is_free)
            .ok_or_else(|| Error::conflict(format!("no port from {} to {} is free for the pool", PORTS.start, PORTS.end - 1)))
    }
}

pub fn add(state: &ClusterState, mut spec: Pool) -> Result<Pool> {
    let mut next = free_ports(state);
    for part in &mut spec.parts {
        (part.port, part.replacement) = (next()?, false);
    }
    spec.master = match (spec.kind, spec.parts.first()) {
        (PoolType::Moosefs, Some(first)) => {
            Some(Master { part: first.port, loggers: next()?, chunks: next()?, clients: next()? })
        }
        _ => None,
    };
    Ok(spec)
}

/// Validates a change to a pool, which may either append parts (storage directories) or replace exactly one. New parts are given
/// ports.
pub fn change(state: &ClusterState, name: &Name, mut spec: Pool, before: &Pool) -> Result<Pool> {
    if (spec.kind, spec.replicas) != (before.kind, before.replicas) || spec.parts.len() < before.parts.len() {
        return Err(Error::usage(format!("pool {name} cannot shrink, or change its type or replicas")));
    }
    let fresh: Vec<_> = (0..spec.parts.len()).filter(|index| spec.parts.get(*index) != before.parts.get(*index)).collect();
    let mut next = free_ports(state);
    for &index in &fresh {
        let replacement = index < before.parts.len();
        if replacement && fresh.len() > 1 {
            return Err(Error::usage(format!("pool {name} can replace only one part at a time")));
        } else if let Some(old) = before.parts.get(index).filter(|old| before.master_part() == Some(*old)) {
            return Err(Error::conflict(format!("{old} has the master of pool {name}"))
                .hint(format!("if it is gone, or its disk has failed: roost pool promote {name}")));
        }
        (spec.parts[index].port, spec.parts[index].replacement) = (next()?, replacement);
    }
    Ok(Pool { master: before.master, ..spec })
}

/// Returns the MooseFS pool with its master moved to the metalogger that has the newest metadata.
///
/// If the old master's agent has stopped it, and a metalogger has all its changes, its server keeps its parts. Otherwise they are
/// removed from the pool, because they may have chunks whose ids the new master will reuse.
pub fn promote(state: &ClusterState, name: &Name, pool: &Pool, request: &Promotion) -> Result<Pool> {
    let Some((master, old)) = pool.master.zip(pool.master_part()) else {
        return Err(Error::usage(format!("pool {name} has no master: only moosefs pools have one")));
    };
    let (server, seen) = (&old.server, |part: &Part| part_report(state, name, &part.server, part.port));
    if seen(old).fault.is_none() {
        return Err(Error::conflict(format!("the master of pool {name} is running on {server}")));
    }
    let stopped_at = seen(old).orphaned.filter(|version| *version > 0);
    let loses_nothing = stopped_at.is_some() && pool.parts.iter().any(|part| part != old && seen(part).orphaned >= stopped_at);
    if !loses_nothing && request.stopped.as_ref() != Some(server) {
        let forced = format!("roost pool promote {name} --i-have-stopped {server}");
        return Err(match stopped_at {
            Some(_) => Error::conflict(format!("no metalogger has all changes of the master on {server}"))
                .hint(format!("if the master has just stopped, try again in ten seconds; to lose those changes: {forced}")),
            None => {
                Error::conflict(format!("the master on {server} may only be cut off, and what it still writes would be lost"))
                    .hint(format!("turn the server off, then: {forced}"))
            }
        });
    }
    let parts: Vec<_> = pool.parts.iter().filter(|part| loses_nothing || part.server != *server).cloned().collect();
    for part in &parts {
        if state.liveness(&part.server) != Liveness::Alive {
            return Err(Error::conflict(format!("{part} does not answer, and may still follow the old master"))
                .hint("start its server, or delete that server and replace the part"));
        } else if seen(part).orphaned.is_none() && seen(part).fault.is_none() {
            return Err(Error::conflict(format!("{part} still reaches the master on {server}"))
                .hint("if the master has just stopped, try again in ten seconds"));
        }
    }
    let newest =
        parts.iter().rev().filter(|part| *part != old && seen(part).orphaned > Some(0)).max_by_key(|part| seen(part).orphaned);
    let part = newest.ok_or_else(|| Error::conflict(format!("no metalogger of pool {name} has a copy of the metadata")))?.port;
    Ok(Pool { parts, master: Some(Master { part, ..master }), ..*pool })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::storage::shared::testing;
    use serde_json::{Value, json};
    use std::sync::Arc;

    fn name(text: &str) -> Name {
        text.parse().unwrap()
    }

    /// Builds a pool on s0, s1 and s2, with each server's report about its part. A null report means that the server is lost.
    fn cluster_with_pool(kind: PoolType, reports: [Value; 3]) -> (ClusterState, Pool) {
        let (mut state, parts) = (ClusterState::default(), (0..3).map(|n| format!("s{n}:/srv/p").parse().unwrap()).collect());
        let pool = add(&state, Pool { kind, replicas: 2, parts, master: None }).unwrap();
        for (part, mut said) in pool.parts.iter().zip(reports) {
            state.liveness.insert(part.server.clone(), if said.is_null() { Liveness::Lost } else { Liveness::Alive });
            said["port"] = part.port.into();
            let report = json!({"server": part.server, "generation": 1, "instances": {}, "shared": {"p": {"parts": [said]}}});
            state.record_report(Arc::new(api::json::from_value(report).unwrap()));
        }
        (state, pool)
    }

    #[test]
    fn the_ports_of_a_pool_in_the_trash_are_given_away_last() {
        let (mut state, record) = testing::cluster("gluster", [json!({}), json!({}), json!({})]);
        testing::move_to_trash(&mut state, &record);
        let mut next = free_ports(&state);
        let all = Vec::from_iter(std::iter::from_fn(|| next().ok()));
        assert_eq!((all.len(), all[0]), (PORTS.len(), 7503));
        assert!(all.ends_with(&testing::PORTS));
    }

    #[test]
    fn the_newest_metalogger_is_promoted_once_all_have_lost_the_master() {
        let promoted = |reports| {
            let (state, pool) = cluster_with_pool(PoolType::Moosefs, reports);
            let next = promote(&state, &name("p"), &pool, &Promotion { stopped: Some(name("s0")) }).ok()?;
            Some((next.master_part()?.server.clone(), next.parts.len()))
        };
        let at = |version: u64| json!({"orphaned": version});
        assert_eq!(promoted([Value::Null, at(7), at(9)]), Some((name("s2"), 2)));
        assert_eq!(promoted([json!({}), at(7), at(9)]), None);
        assert_eq!(promoted([Value::Null, at(7), json!({})]), None);
        assert_eq!(promoted([Value::Null, at(7), Value::Null]), None);
        assert_eq!(promoted([Value::Null, at(0), at(0)]), None);
    }

    #[test]
    fn a_stopped_master_keeps_its_part_if_a_metalogger_has_all_its_changes() {
        let promoted = |own: u64, stopped: Option<&str>| {
            let reports = [json!({"fault": "stopped", "orphaned": own}), json!({"orphaned": 9}), json!({"orphaned": 7})];
            let (state, pool) = cluster_with_pool(PoolType::Moosefs, reports);
            let next = promote(&state, &name("p"), &pool, &Promotion { stopped: stopped.map(name) }).ok()?;
            Some((next.master_part()?.server.clone(), next.parts.len()))
        };
        assert_eq!([promoted(8, None), promoted(9, None)], [Some((name("s1"), 3)), Some((name("s1"), 3))]);
        assert_eq!([promoted(10, None), promoted(0, None)], [None, None]);
        assert_eq!(promoted(10, Some("s0")), Some((name("s1"), 2)));
    }
}
