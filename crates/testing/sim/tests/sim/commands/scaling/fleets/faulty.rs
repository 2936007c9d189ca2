//! Seeded runs of a fleet with a faulty provider and a manager that keeps crashing.
//!
//! At every moment the fleet stays within its maximum, and no server with a lone container is deleted. Once the faults end, it has
//! exactly the servers that it needs, the cloud has no other machine, and deleting the fleet leaves none.

use api::{
    Error, Result,
    cluster::{server::ServerSpec, store_key},
    path,
    resource::fleet::{FleetState, Phase},
};
use http::Method;
use serde_json::{Value, json};
use sim::{
    Cluster, IMAGE, KillPoint,
    cluster::CloudFaults,
    os::{self, choose},
};
use std::{
    collections::BTreeSet,
    num::NonZero,
    ops::Range,
    sync::{
        Mutex,
        atomic::{AtomicU64, Ordering},
    },
};

const FLEET: &str = "/v1/fleets/burst";
const FLEET_KEY: &str = "fleet/burst";
/// The number of instances that `s1` has room for. A machine of the fleet has room for one.
const ON_S1: u64 = 2;

fn require(holds: bool, what: impl FnOnce() -> String) -> Result<()> {
    if holds { Ok(()) } else { Err(Error::failed(what())) }
}

fn pick_faults() -> CloudFaults {
    let some = |most: u64| choose(|random| if random.chance(60) { random.within(10..=most) } else { 0 });
    CloudFaults {
        slow: some(80),
        out_of_quota: some(60),
        never_joins: some(40),
        duplicates: some(50),
        crashes: some(50),
        fails: some(60),
        ..CloudFaults::default()
    }
}

/// Crashes the manager now, at one of its next commits, or not at all. Returns whether it is broken.
fn break_manager(cluster: &Cluster) -> bool {
    let commit = choose(|random| random.within(1..=6));
    match choose(|random| random.within(0..=4)) {
        0 => cluster.manager.crash(),
        1 => cluster.store.kill_manager_at(commit, KillPoint::Before),
        2 => cluster.store.kill_manager_at(commit, KillPoint::After),
        _ => return false,
    }
    true
}

/// Sends a request until the manager accepts it.
async fn insist(cluster: &Cluster, method: Method, path: &str, body: Value) -> Result<Value> {
    cluster.wait_until(async || cluster.send(method.clone(), path, body.clone()).await).await
}

fn template(cores: u32) -> Value {
    json!({ "containers": [{ "name": "main", "image": { "name": IMAGE }, "limits": { "cpu": cores * 1000 } }] })
}

/// Starts a lone container on one of the fleet's servers, and returns that server's name.
async fn pin_a_server(cluster: &Cluster) -> Option<String> {
    let fleet: FleetState = cluster.store.get(FLEET_KEY)?;
    let (server, _) = fleet.machines.iter().find(|(_, machine)| machine.phase == Phase::Running)?;
    let spec = json!({ "name": "lone", "server": server, "template": template(1), "power": "on", "created": 0 });
    // The manager may die after the commit, so the store tells whether the container exists.
    let _ = cluster.send(Method::POST, path::CONTAINERS, json!({ "spec": spec })).await;
    cluster.store.get::<Value>("container/lone").map(|_| server.to_string())
}

/// Checks that the fleet's records, the cluster's servers and the cloud's machines are the same `size` machines.
async fn check_size(cluster: &Cluster, size: u64, instances: u64) -> Result<()> {
    let fleet: FleetState = cluster.store.get(FLEET_KEY).ok_or_else(|| Error::failed("the fleet has no state"))?;
    let machines = cluster.cloud.machines();
    require(fleet.machines.len() as u64 == size && machines.len() as u64 == size, || {
        format!("the cloud has {} machines and the fleet needs {size}: {fleet:?}", machines.len())
    })?;
    require(fleet.machines.values().all(|machine| machine.phase == Phase::Running), || format!("{fleet:?}"))?;
    let servers = cluster.store.keys(store_key::SERVERS).into_iter().filter_map(|key| cluster.store.get::<ServerSpec>(&key));
    let joined: BTreeSet<_> =
        servers.filter(|one| !one.manager).map(|one| (one.name.to_string(), one.address.to_string())).collect();
    let listed = machines.iter().map(|machine| (machine.listed.name.clone(), machine.listed.addresses[0].clone())).collect();
    require(joined == listed, || format!("the servers are {joined:?}, and the machines are {listed:?}"))?;
    let job = cluster.get("/v1/jobs/web").await?;
    require(job["healthy"] == instances, || format!("the job needs {instances} instances: {job}"))
}

async fn run() -> Result<()> {
    let cluster = &Cluster::start(1).await?;
    let (min, max) = choose(|random| (random.within(0..=1), random.within(1..=3)));
    cluster.store.observe(Box::new(move |store, _| {
        if store.get::<FleetState>(FLEET_KEY).is_some_and(|fleet| fleet.machines.len() as u64 > max) {
            os::fail(format!("the fleet has more than {max} machines"));
        }
    }));
    let job = json!({ "base": IMAGE, "name": "web", "count": 1, "template": template(6) });
    cluster.send(Method::POST, path::JOBS, job).await?;
    cluster.cloud.faults.set(pick_faults());
    let fleet = json!({ "provider": "cloud", "kinds": ["small"], "min": min, "max": max, "up_after": 500, "down_after": 1500 });
    cluster.send(Method::PUT, FLEET, fleet).await?;
    let (mut count, mut pinned) = (0, None);
    for step in 0..3 {
        count = choose(|random| random.within(if step == 0 { ON_S1 + 1 } else { 0 }..=ON_S1 + max));
        insist(cluster, Method::POST, "/v1/jobs/web/scale", json!({ "count": count })).await?;
        for _ in 0..2 {
            break_manager(cluster);
            cluster.advance(choose(|random| random.millis(200..=4_000))).await;
        }
        if pinned.is_none() && choose(|random| random.chance(25)) {
            pinned = pin_a_server(cluster).await;
        }
    }
    cluster.store.cancel_kill();
    cluster.cloud.faults.set(CloudFaults::default());
    let size = count.saturating_sub(ON_S1).max(min).max(pinned.is_some().into());
    cluster.wait_until(async || check_size(cluster, size, count).await).await?;
    if let Some(server) = pinned {
        require(cluster.cloud.machines().iter().any(|machine| machine.listed.name == server), || format!("{server} is gone"))?;
        insist(cluster, Method::DELETE, "/v1/containers/lone?force=true", Value::Null).await?;
    }
    require(cluster.cloud.peak() as u64 <= max, || format!("the cloud had {} machines of {max}", cluster.cloud.peak()))?;
    delete_the_fleet(cluster).await
}

async fn delete_the_fleet(cluster: &Cluster) -> Result<()> {
    insist(cluster, Method::POST, "/v1/jobs/web/scale", json!({ "count": 1 })).await?;
    cluster.cloud.faults.set(CloudFaults { fails: choose(|random| random.within(0..=60)), ..CloudFaults::default() });
    cluster.send(Method::DELETE, FLEET, Value::Null).await?;
    let is_broken = break_manager(cluster);
    cluster.advance(choose(|random| random.millis(0..=5_000))).await;
    cluster.cloud.faults.set(CloudFaults::default());
    let is_forgotten = || cluster.store.keys(store_key::FLEETS).is_empty();
    cluster.wait_until(async || require(is_forgotten(), || "the fleet is not forgotten".to_owned())).await?;
    cluster.store.cancel_kill();
    require(cluster.cloud.machines().is_empty(), || "the deleted fleet has left a machine".to_owned())?;
    require(cluster.store.keys(store_key::TOKENS).is_empty(), || "a join token is left".to_owned())?;
    let events = insist(cluster, Method::GET, path::EVENTS, Value::Null).await?;
    // A manager that is killed loses its latest events. Any other must have recorded the fleet's end.
    let is_end = |event: &Value| event["noun"] == "fleet" && event["reason"] == "removed";
    let has_end = events.as_array().into_iter().flatten().any(is_end);
    let events = events.to_string();
    require(events.contains(r#""noun":"fleet""#) && (is_broken || has_end), || format!("events are missing: {events}"))?;
    require(!events.contains("roost-1-"), || format!("an event has a join token: {events}"))
}

/// Returns the seeds that `ROOST_FLEET_SEEDS` names, or else the default ones.
fn seeds() -> Range<u64> {
    let Ok(text) = std::env::var("ROOST_FLEET_SEEDS") else { return if lab::is_long() { 0..1_000 } else { 0..24 } };
    let (first, end) = text.split_once("..").unwrap();
    first.parse().unwrap()..end.parse().unwrap()
}

#[test]
fn a_faulty_provider_and_manager_crashes_break_no_limit_and_leave_no_orphan() {
    let (seeds, failed) = (seeds(), Mutex::new(Vec::new()));
    let next = AtomicU64::new(seeds.start);
    let work = || {
        while let Some(seed) = Some(next.fetch_add(1, Ordering::Relaxed)).filter(|seed| seeds.contains(seed)) {
            let (ended, trace) = os::simulate(seed, async || Box::pin(run()).await).unwrap();
            if let Some(why) = trace.failures.first().cloned().or(ended.err().map(|error| error.message)) {
                eprintln!("seed {seed}: {why}\n{}\n", trace.tail());
                failed.lock().unwrap().push(seed);
            }
        }
    };
    let threads = if lab::is_long() { std::thread::available_parallelism().map_or(1, NonZero::get) } else { 1 };
    std::thread::scope(|scope| (0..threads).for_each(|_| drop(scope.spawn(work))));
    assert_eq!(failed.into_inner().unwrap(), [0_u64; 0], "of the seeds {seeds:?}; repeat one with ROOST_FLEET_SEEDS=7..8");
}
