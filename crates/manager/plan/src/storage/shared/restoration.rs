//! Decides whether a pool can return from the trash. It needs its former name, ports and directories, because the markers in its
//! parts name them.

use super::{check_paths_disjoint, find, pool::tcp_port, sources};
use crate::{
    network::published_ports::{ports_in_use, ports_taken},
    workload::PortScope,
};
use api::{
    ClusterState, Error, Name, Result, Timestamp, resource::Record, spec::PublishedPort, trash::DeletedPool,
    volume::shared_storage::Source,
};

/// Returns the next version of a deleted pool, unless another object has taken something that the pool or its volumes need.
pub fn restored(state: &ClusterState, deleted: &DeletedPool, now: Timestamp) -> Result<Record> {
    let (old, name) = (&deleted.record, &deleted.record.name);
    if let Some(other) = find(state, name) {
        let kind = other.spec.kind();
        return Err(Error::conflict(format!("{} {name} exists already, and a pool returns only under its name", kind.as_str()))
            .hint(format!("see: {}", kind.command("show", name))));
    }
    for port in ports_of(old) {
        if let Some((other, _)) = sources(state).find(|(_, source)| source.ports().contains(&port.host)) {
            return Err(Error::conflict(format!("pool {name} needs port {}, which pool {} has", port.host, other.name)));
        }
        check_port(old, port, ports_taken(state, &[port], &Name::parse("pool", "roost-pool")?, PortScope::Everywhere))?;
    }
    old.spec.storage_source().iter().try_for_each(|source| check_paths_disjoint(state, name, source))?;
    deleted.volumes.iter().try_for_each(|volume| check_volume_name(state, name, &volume.name))?;
    Ok(Record { generation: old.generation + 1, changed: now.max(Timestamp(old.changed.0 + 1)), ..old.clone() })
}

/// Returns the ports that a pool listens on.
pub fn ports_of(record: &Record) -> Vec<PublishedPort> {
    record.spec.storage_source().iter().flat_map(Source::ports).map(tcp_port).collect()
}

/// Fails if a server's own program has a port of a deleted pool. The reports' ports must be fresh, because those of the last
/// periodic scan may still be the pool's daemons.
pub fn check_host_ports(state: &ClusterState, record: &Record) -> Result<()> {
    ports_of(record)
        .into_iter()
        .try_for_each(|port| check_port(record, port, ports_in_use(state, &[port], PortScope::Everywhere)))
}

fn check_port(record: &Record, port: PublishedPort, conflicts: Vec<String>) -> Result<()> {
    let Some(conflict) = conflicts.into_iter().next() else { return Ok(()) };
    Err(Error::conflict(format!("pool {} needs port {}, which is no longer free", record.name, port.host)).detail(conflict))
}

fn check_volume_name(state: &ClusterState, pool: &Name, volume: &str) -> Result<()> {
    // A server that has missed the deletion still reports its link to the pool's own volume.
    let mut current = state.reports.values().filter(|report| !report.shared.contains_key(pool));
    if state.volumes.contains_key(volume) || current.any(|report| report.usage.volumes.contains(volume)) {
        return Err(Error::conflict(format!("pool {pool} has a volume {volume}, and another volume has that name now"))
            .hint(format!("see: roost volume show {volume}")));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::storage::shared::testing::{CHANGED, PORTS, cluster, move_to_trash, name};
    use api::volume::Volume;
    use serde_json::{Value, json};
    use std::sync::Arc;

    fn deleted_pool() -> (ClusterState, DeletedPool) {
        let (mut state, record) = cluster("moosefs", [json!({}), json!({}), json!({})]);
        let deleted = move_to_trash(&mut state, &record);
        (state, deleted)
    }

    fn report(state: &mut ClusterState, fields: Value) {
        let mut all = json!({"server": "s2", "generation": 2, "instances": {}});
        all.as_object_mut().unwrap().extend(fields.as_object().unwrap().clone());
        state.record_report(Arc::new(api::json::from_value(all).unwrap()));
    }

    #[test]
    fn a_pool_returns_unchanged_as_a_newer_version_even_if_the_clock_has_gone_back() {
        let (state, deleted) = deleted_pool();
        for (now, changed) in [(5, CHANGED + 1), (900, 900)] {
            let expected = Record { generation: 2, changed: Timestamp(changed), ..deleted.record.clone() };
            assert_eq!(restored(&state, &deleted, Timestamp(now)).unwrap(), expected);
        }
    }

    #[test]
    fn another_pool_keeps_its_name_port_and_directory() {
        let refusal = |other: &str, path: &str, port: u16| {
            let (mut state, deleted) = deleted_pool();
            let pool = json!({"type": "gluster", "replicas": 3, "parts": [{"server": "s2", "path": path, "port": port}]});
            let spec = api::json::from_value::<api::resource::Pool>(pool).unwrap().into();
            state.records.insert(Arc::new(Record { name: name(other), spec, ..deleted.record.clone() }));
            restored(&state, &deleted, Timestamp(900)).err().map(|error| error.message).unwrap_or_default()
        };
        assert_eq!(refusal("other", "/srv/other", 7600), "");
        assert!(refusal("tank", "/srv/other", 7600).starts_with("pool tank exists already"));
        assert_eq!(refusal("other", "/srv/other", 7505), "pool tank needs port 7505, which pool other has");
        assert_eq!(refusal("other", "/srv", 7600), "s2:/srv/tank overlaps /srv, which belongs to other");
    }

    #[test]
    fn a_program_keeps_its_port() {
        let (mut state, deleted) = deleted_pool();
        assert_eq!(check_host_ports(&state, &deleted.record), Ok(()));
        report(&mut state, json!({"ports": [{"port": PORTS[1], "protocol": "tcp", "program": "sshd"}]}));
        let error = check_host_ports(&state, &deleted.record).unwrap_err();
        assert!(error.message.contains("7501") && error.details[0].contains("sshd"), "{error:?}");
    }

    #[test]
    fn another_volume_keeps_its_name_but_a_link_to_the_pool_does_not() {
        let (mut state, deleted) = deleted_pool();
        let is_refused = |state: &ClusterState| restored(state, &deleted, Timestamp(900)).is_err();
        for (server, expected) in [("s1", false), ("s2", true)] {
            report(&mut state, json!({}));
            let mut own = api::report::Report::clone(state.reports.get(&name(server)).unwrap());
            own.usage.volumes.insert("data".to_owned());
            state.record_report(Arc::new(own));
            assert_eq!(is_refused(&state), expected, "{server}");
        }
        report(&mut state, json!({}));
        assert!(!is_refused(&state));
        state.volumes.insert("data".to_owned(), Arc::new(Volume::default()));
        assert!(is_refused(&state));
    }
}
