//! A test fixture for this crate and those above it: a small cluster with objects of the main kinds, in a store in memory.

#![allow(clippy::unwrap_used, reason = "a test fixture")]

use crate::{Cluster, Config, cache::CachedState};
use admit::Actor;
use api::{
    Name,
    cluster::{event::EventReason, store_key},
    object::{ObjectKind, ObjectRef},
};
use base::supervise::Scope;
use serde_json::{Value, json};
use std::sync::Arc;
use store::{Commit, Store, Write, memory::Memory};
use wire::encryption::SealKey;

fn name(text: &str) -> Name {
    Name::parse("test", text).unwrap()
}

/// Returns a pod template with most optional fields set.
pub fn template() -> Value {
    json!({
        "containers": [
            {
                "name": "main",
                "image": {"name": "web", "digest": "sha256:00"},
                "kind": "app",
                "entrypoint": ["/bin/web"],
                "command": ["--port", "80"],
                "env": {"MODE": "fast"},
                "user": "www",
                "workdir": "/srv",
                "mounts": [{"source": "/data", "target": "/srv/data", "read_only": true}],
                "limits": {"memory": 67_108_864, "cpu": 500, "pids": 100},
                "health": {"probe": {"http": {"port": 80, "path": "/", "host": "web"}}, "interval": 5000, "retries": 3},
                "restart": "on_failure",
                "read_only": true,
            },
            {"name": "side", "image": {"name": "web"}, "health": {"probe": {"tcp": 81}}},
            {"name": "third", "image": {"name": "web"}, "health": {"probe": {"command": ["true"]}}},
        ],
        "publish": [{"host": 80, "container": 8080, "protocol": "udp"}],
        "labels": {"team": "a"},
    })
}

fn server(number: u16) -> Value {
    json!({
        "name": format!("s{number}"),
        "number": number,
        "address": if number == 1 { "192.0.2.1".to_owned() } else { format!("2001:db8::{number}") },
        "subnet": format!("10.0.{number}.0/24"),
        "manager": number == 1,
        "labels": {"disk": "ssd"},
        "key_fingerprint": "00",
        "facts": {
            "cpu": 2000, "memory": 1 << 30, "arch": "x86_64", "kernel": "6.12", "os": "Debian", "cgroups": "v2", "version": "0.1.0",
            "features": ["overlay", "projects", "policies", "extended pods"],
        },
        "joined": 1000,
    })
}

fn placement(id: u64, slot: u32, at: &str, revision: u32) -> Value {
    json!({
        "id": format!("{id:x}"), "slot": slot, "server": "s1", "address": at, "revision": revision, "wanted": "run",
        "placed": 1000, "reason": "the only one that fits",
    })
}

/// Returns the record of an installed app.
pub fn app() -> Value {
    json!({
        "name": "blog", "app": "wordpress", "generation": 3, "url": "blog.example", "got": 10,
        "parts": [{
            "container": "blog-db", "app": "mariadb", "packages": true, "server": "s1",
            "volumes": {"blog-db.var.lib.mysql": "/var/lib/mysql"},
            "settings": {"MARIADB_DATABASE": "blog"}, "secrets": {"MARIADB_PASSWORD": "hidden"},
        }],
    })
}

/// Returns the contents of the sample cluster's store.
fn store_entries() -> Vec<(String, Value)> {
    let cluster =
        json!({"name": "home", "domain": "internal", "range": "10.0.0.0/16", "server_prefix": 24, "vni": 1, "created": 1});
    let image = json!({
        "name": "web:latest", "digest": "sha256:00", "size": 10, "created": 5,
        "config": {"command": ["/bin/web"], "labels": {"a": "b"}, "exposed": ["80/tcp"]},
    });
    let job = json!({
        "name": "web", "count": 3, "template": template(), "revision": 2, "created": 6,
        "history": [{"revision": 1, "template": template(), "until": 7}],
        "placement": {"strategy": "spread", "group": "g", "per_server": 1, "require": {"disk": "ssd"}, "avoid": ["c1"], "servers": ["s1"]},
        "update": {"interval": 1000, "parallel": 2},
    });
    let plan = json!({
        "placements": [placement(0xab, 1, "10.0.1.2", 2), placement(0xac, 2, "10.0.1.3", 1)],
        "waiting": [{"slot": 3, "reasons": ["1 server: full"]}],
        "rollout": {"to": 2, "from": 1, "state": "rolling_back", "started": 8, "last_batch": 9, "message": "not healthy in time"},
    });
    let lone =
        json!({"name": "c1", "template": template(), "power": "frozen", "created": 4, "server": "s1", "address": "10.0.1.4"});
    let waiting = json!({"name": "c2", "template": template(), "power": "off", "created": 4});
    vec![
        (store_key::CLUSTER.to_owned(), cluster),
        (format!("{}s1", store_key::SERVERS), server(1)),
        (format!("{}s2", store_key::SERVERS), server(2)),
        (format!("{}web:latest", store_key::IMAGES), image),
        (format!("{}web", store_key::JOBS), job),
        (format!("{}web", store_key::JOB_PLANS), plan),
        (format!("{}c1", store_key::CONTAINERS), lone),
        (format!("{}c1", store_key::CONTAINER_PLANS), json!({"placement": placement(0xad, 0, "10.0.1.4", 0)})),
        (format!("{}c2", store_key::CONTAINERS), waiting),
        (format!("{}c2", store_key::CONTAINER_PLANS), json!({"placement": null, "waiting": ["no server fits"]})),
        (format!("{}{}", store_key::TOKENS, "0f".repeat(32)), json!({"expires": 10, "uses_left": 2})),
        (format!("{}blog", store_key::APPS), app()),
        (store_key::NEXT_INSTANCE.to_owned(), json!(300)),
    ]
}

/// Returns the report of the agent of s1.
pub fn report() -> Value {
    json!({
        "server": "s1",
        "generation": 3,
        "instances": {
            "ab": {"phase": "running", "health": "healthy", "pid": 12, "started": 2000, "restarts": 1},
            "ac": {"phase": "failed", "health": "unhealthy", "message": "it ended", "last_lines": ["oh"], "exit_code": 137},
            "ad": {"phase": "frozen", "health": "starting"},
        },
        "images": ["sha256:00"],
        "usage": {"memory": 5, "cpu_milli": 6, "disk_free": 7},
        "problems": ["the disk is nearly full"],
    })
}

/// Returns a store with the sample cluster, in format 1.
pub async fn store() -> Arc<dyn Store> {
    let put = |(key, value): (String, Value)| Write::Put { key, value: value.to_string().into() };
    let store = Arc::new(Memory::default());
    store.commit(Commit { guards: Vec::new(), writes: store_entries().into_iter().map(put).collect() }).await.unwrap();
    store
}

/// Opens a store as the new leader s1, with the reports of both sample servers. Events stay in memory.
pub async fn open(store: Arc<dyn Store>, scope: &Scope) -> Cluster {
    let config = Config { server: name("s1"), keys: SealKey::random().into(), events: "none".into() };
    let cluster = Cluster::open(config, store, scope).await.unwrap();
    cluster.cache().update(add_reports);
    cluster.record(&Actor::ROOT, ObjectRef::new(ObjectKind::Server, "s1"), EventReason::Joined, "joined");
    cluster
}

/// Returns the sample cluster.
pub async fn cluster() -> Cluster {
    open(store().await, &Scope::new()).await
}

/// Adds the servers' reports and liveness, which are not in the store.
fn add_reports(cached: &mut CachedState) {
    let report: api::report::Report = api::json::from_value(report()).unwrap();
    let other = api::report::Report { server: name("s2"), instances: Default::default(), ..report.clone() };
    for report in [report, other] {
        cached.state.reports.insert(report.server.clone(), Arc::new(report));
    }
    for server in ["s1", "s2"] {
        cached.state.liveness.insert(name(server), api::cluster::server::Liveness::Alive);
    }
}
