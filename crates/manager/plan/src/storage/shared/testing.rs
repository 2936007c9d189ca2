//! A cluster with one pool, for the unit tests of the modules that read pools.

use api::{
    ClusterState, Name, Timestamp,
    cluster::server::{Liveness, ServerFacts},
    resource::{Kind, Pool, Record},
    trash::{Definition, DefinitionKey, DeletedPool},
};
use serde_json::{Value, json};
use std::{collections::BTreeSet, sync::Arc};

/// The time of the pool's last change.
pub const CHANGED: u64 = 100;
/// The ports of the parts on s1, s2 and s3.
pub const PORTS: [u16; 3] = [7500, 7501, 7502];

pub fn name(text: &str) -> Name {
    text.parse().unwrap()
}

/// Builds the live servers s1 to s3, and the pool `tank` of this `kind` with two replicas. Each server's report is given by its
/// differences to one in which nothing is wrong. A MooseFS pool has its master on s1.
pub fn cluster(kind: &str, differences: [Value; 3]) -> (ClusterState, Record) {
    let (mut state, mut parts) = (ClusterState::default(), Vec::new());
    for (index, difference) in differences.iter().enumerate() {
        let (server, port) = (name(&format!("s{}", index + 1)), PORTS[index]);
        let spec = json!({
            "name": server, "number": index + 1, "address": format!("192.0.2.{}", index + 1), "manager": index == 0,
            "subnet": format!("10.0.{index}.0/24"), "key_fingerprint": "00", "facts": ServerFacts::default(), "joined": 1,
        });
        state.servers.insert(server.clone(), Arc::new(api::json::from_value(spec).unwrap()));
        state.liveness.insert(server.clone(), Liveness::Alive);
        let mut own = json!({"changed": CHANGED, "parts": [{"port": port}], "mount": {"ready": {"size": 1, "used_percent": 0}}});
        own.as_object_mut().unwrap().extend(difference.as_object().unwrap().clone());
        let report = json!({"server": server, "generation": 1, "instances": {}, "shared": {"tank": own}});
        state.record_report(Arc::new(api::json::from_value(report).unwrap()));
        parts.push(json!({"server": server, "path": "/srv/tank", "port": port}));
    }
    let master = (kind == "moosefs").then(|| json!({"part": PORTS[0], "loggers": 7503, "chunks": 7504, "clients": 7505}));
    let pool: Pool = api::json::from_value(json!({"type": kind, "replicas": 2, "parts": parts, "master": master})).unwrap();
    let record = Record {
        name: name("tank"),
        generation: 1,
        created: Timestamp(1),
        changed: Timestamp(CHANGED),
        image_changed: None,
        spec: pool.into(),
        history: Vec::new(),
    };
    state.records.insert(Arc::new(record.clone()));
    (state, record)
}

/// Replaces a pool's record with an entry of the trash, which has the volume `data`.
pub fn move_to_trash(state: &mut ClusterState, record: &Record) -> DeletedPool {
    let volumes = vec![Definition { name: "data".to_owned(), ..Definition::default() }];
    let deleted = DeletedPool { record: record.clone(), volumes, entries: BTreeSet::new() };
    let definition = Definition { pool: Some(Box::new(deleted.clone())), ..Definition::default() };
    state.trash.insert(DefinitionKey::Entry("0123456789ab").key(), Arc::new(definition));
    state.records.remove(Kind::Pool, &record.name);
    deleted
}
